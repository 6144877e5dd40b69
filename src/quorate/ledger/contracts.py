"""Contracts on the ledger: their heads, and the effects of settled calls.

A contract's *head* is the digest of its state, its version and its balance. The ledger does not store the state itself.
A call names the head that it runs on, and the ledger opens its escrow only if this is the current head. When the call
is settled, the head must still be the same; otherwise the call ends as a conflict. It then changes nothing, but its
members are paid. A call that changes nothing never conflicts.

If a contract reads the balance of another account, it gets the balance at the opening of the escrow.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

import msgspec

from quorate.crypto.digests import body_digest
from quorate.crypto.sealing import public_result_tag
from quorate.errors import PeerError
from quorate.language.host import DEPOSIT_ID
from quorate.ledger.account_history import build_movement, record_movement
from quorate.ledger.ballots import check_signatures, read_statement
from quorate.ledger.contract_panels import describe_panel
from quorate.ledger.payouts import Judgement
from quorate.ledger.rule import Done, Incoming, require_proof_method
from quorate.ledger.state import ContractRecord, Escrow, State, credit_account, replace, with_contract
from quorate.ledger.status_codes import Refusal, Status, refuse_if
from quorate.market.pricing import storage_price
from quorate.model.contracts.contract import ID_BYTES, Deployment
from quorate.model.contracts.contract_call import Balance, CallOutcome, ContractCall
from quorate.model.demands import Proof
from quorate.model.history.ledger_events import Deployed
from quorate.model.job import JobCore, demand_on_members
from quorate.model.network import Genesis
from quorate.model.runs.output import Output
from quorate.model.runs.trap import RunStatus
from quorate.model.serialization.codec import decode
from quorate.model.settlement import CallSettled, Payment
from quorate.model.transaction import ContractHead, Deploy, Head, Panel
from quorate.model.units import COHORT_MAX, Digest, MicroCredits, Millis, NodeId


def deploy_contract(state: State, call: Incoming[Deploy]) -> Done:
    """Register a contract with its declared first state, version 0 and no balance. Raises Refusal.

    The deployer pays for the storage, because the ledger keeps contracts in memory for ever.
    """
    signed = call.value.deployment
    deployment = read_statement(signed, {"deployment": Deployment})
    refuse_if(deployment.network != state.network, Status.OTHER_NETWORK)
    key = body_digest("deployment", signed.body)
    refuse_if(key in state.contracts, Status.ALREADY_DEPLOYED)
    refuse_if(key[:ID_BYTES] in state.ids, Status.ID_TAKEN)
    deployer = state.accounts.get(deployment.deployer)
    refuse_if(signed.signer != deployment.deployer, Status.NOT_AUTHORISED)
    if deployer is None:
        raise Refusal(Status.REQUESTER_UNREGISTERED)
    _check_proof(deployment.proof, state.genesis)
    check_signatures((signed,), call.verify)
    price = storage_price(state.genesis, size_bytes=len(signed.body))
    refuse_if(price > deployer.balance_micro, Status.BALANCE_TOO_LOW, f"{price} micro-credits for its place")
    state = credit_account(state, deployment.deployer, -price)
    state = record_movement(state, deployment.deployer, build_movement(state, -price, "storage", other=key))
    record = ContractRecord(
        deployment=deployment,
        state=deployment.contract.state,
        version=0,
        balance_micro=0,
        holders=(call.signer,),
        storage_micro=price,
    )
    state = replace(with_contract(state, key, record), ids=state.ids.put(key[:ID_BYTES], key))
    event = Deployed(
        network=state.network,
        contract=key,
        deployer=deployment.deployer,
        height=call.block.height,
        time_ms=Millis(call.block.time_ms),
    )
    return Done(state, (event,))


def _check_proof(proof: Proof, genesis: Genesis) -> None:
    """Raise Refusal if the proof method is too weak for contracts, or uses more replicas than are allowed."""
    method = require_proof_method(proof)
    if unfit := method.unfit_for_contracts():
        raise Refusal(Status.PROOF_TOO_WEAK, unfit)
    refuse_if(proof != method.agreed(genesis), Status.PROOF_TOO_WEAK, "it does not say how many must agree")
    refuse_if(proof.replicas > genesis.caps.replicas, Status.ABOVE_CAP, f"replicas {genesis.caps.replicas}")


def compute_epoch(state: State, time_ms: int) -> int:
    """Return the epoch of the Unix time `time_ms`. Contract calls see time only in these fixed-length periods."""
    return time_ms // state.genesis.epoch_ms


def get_balance(state: State, account: bytes) -> int | None:
    """Return the balance of the account or contract whose id begins with the 16 bytes `account`, or None."""
    key = state.ids.get(account)
    if key is None:
        return None
    holder = state.accounts.get(NodeId(key))
    return holder.balance_micro if holder else state.contracts[Digest(key)].balance_micro


def get_contract_head(state: State, time_ms: int, contract: Digest, accounts: Sequence[bytes]) -> ContractHead:
    """Return what a caller at `time_ms` needs to call `contract`: its head (state digest, version, balance and
    providers), the epoch, and the balances of `accounts`, which are 16-byte ids.

    The epoch follows from `time_ms` and not from the last block: an idle ledger produces no blocks, and a call with an
    old epoch would be refused.

    `time_ms` is in Unix milliseconds.
    """
    record = state.contracts.get(contract)
    now = max(time_ms, state.time_ms)
    head = _build_head(record, describe_panel(state, now, record)) if record else None
    amounts = {account: get_balance(state, account) for account in sorted(set(accounts))}
    return ContractHead(
        network=state.network,
        contract=contract,
        head=head,
        balances=tuple(
            Balance(account=account, amount_micro=MicroCredits(amount))
            for account, amount in amounts.items()
            if amount is not None
        ),
        epoch=compute_epoch(state, now),
        height=state.height,
    )


def _build_head(record: ContractRecord, panel: Panel) -> Head:
    """Return the contract's head. `panel` runs the contract, and the nodes in `holders` should have its state."""
    return Head(
        deployment=record.deployment,
        state=record.state,
        version=record.version,
        balance_micro=MicroCredits(record.balance_micro),
        holders=record.holders,
        panel=panel,
    )


def check_call(state: State, time_ms: int, core: JobCore) -> None:
    """Raise Refusal unless the job's contract call matches the ledger at `time_ms`: the program, function, state
    version and balances that it specifies. A job that calls no contract passes.

    `time_ms` is in Unix milliseconds.
    """
    call = core.call
    if call is None:
        return
    record = state.contracts.get(call.contract)
    if record is None:
        raise Refusal(Status.UNKNOWN_CONTRACT, call.contract.hex()[:16])
    refuse_if(core.proof != record.deployment.proof, Status.CALL_MISMATCH, "proof")
    demand = "buy" if core.buy else demand_on_members(core.regions, core.resources, core.demands)
    refuse_if(bool(demand), Status.CALL_DEMANDS, f"{demand}: the ledger draws who runs a call")
    contract = record.deployment.contract
    program = (core.program.kind, core.program.digest)
    refuse_if(program != (contract.kind, contract.program), Status.CALL_MISMATCH, "program")
    known = core.program.entry in {function.name for function in contract.functions}
    refuse_if(not known, Status.CALL_MISMATCH, "function")
    epoch = compute_epoch(state, time_ms)
    # The previous epoch is accepted too, because an epoch may end while the job is in transit.
    refuse_if(call.epoch not in (epoch, epoch - 1), Status.EPOCH_WRONG, str(epoch))
    refuse_if(call.engine != (record.panel.engine if record.panel else ""), Status.STATE_CONFLICT, "engine")
    refuse_if((call.state, call.version) != (record.state, record.version), Status.STATE_CONFLICT, "head")
    # The members compute with the balances that the caller supplies, so the ledger must confirm each of them.
    for balance in call.balances:
        paid_in = call.deposit_micro if balance.account == call.self_id else 0
        is_deposit = balance.account == DEPOSIT_ID and state.rules.shows_deposits
        actual_micro = 0 if is_deposit else get_balance(state, balance.account)
        refuse_if(
            actual_micro is None or actual_micro + paid_in != balance.amount_micro, Status.STATE_CONFLICT, "balance"
        )


class ContractEffect(NamedTuple):
    """The changes that a settlement makes to a contract. `refund_micro` of the deposit is paid back."""

    settled: CallSettled | None
    payments: tuple[Payment, ...]
    record: ContractRecord | None
    refund_micro: int


NO_CALL = ContractEffect(settled=None, payments=(), record=None, refund_micro=0)


def compute_call_effect(state: State, escrow: Escrow, ruling: Judgement, outputs: Sequence[bytes]) -> ContractEffect:
    """Return the new contract state and the payments that follow from the contract call in `escrow`. `ruling` is the
    verdict on the providers' votes. `outputs` are all posted outputs; at most one is the agreed one.

    Unless the call is applied, the contract stays as it is and the deposit is refunded.
    """
    call = escrow.call
    if call is None:
        return NO_CALL
    record = state.contracts[call.contract]
    output = find_agreed_output(ruling, outputs)
    outcome = decode_successful_call(output) if output else None
    if not ruling.paid:
        result = "void"
    elif not output:
        result = "unseen"
    elif outcome is None:
        result = "failed"
    elif changes_nothing(call, outcome):
        result = "read"
    elif (record.state, record.version) != (call.state, call.version):
        result = "conflict"
    elif not _is_payable(state, call, outcome):
        result = "unpayable"
    else:
        return _build_applied_effect(state, escrow, call, outcome, ruling)
    return ContractEffect(
        settled=_build_call_result(call, result, record), payments=(), record=None, refund_micro=call.deposit_micro
    )


def find_agreed_output(ruling: Judgement, outputs: Sequence[bytes]) -> bytes:
    """Return the element of `outputs` whose digest the members agreed on, or empty bytes if there is none."""
    vote = ruling.verdict.vote
    return next((data for data in outputs if vote and public_result_tag(data) == vote.tag), b"")


def decode_successful_call(output: bytes) -> CallOutcome | None:
    """Decode a job's `output` as the outcome of a contract call. Return None if it failed or is malformed."""
    try:
        ended = decode(output, Output)
        outcome = decode(ended.stdout, CallOutcome) if ended.status == RunStatus.SUCCESS else None
    except PeerError:
        return None
    return outcome if outcome and outcome.status == "ok" else None


def changes_nothing(call: ContractCall, outcome: CallOutcome) -> bool:
    """Return whether a contract call leaves the contract's state as it is and moves no money."""
    return outcome.state == call.state and not outcome.transfers and not call.deposit_micro


def _is_payable(state: State, call: ContractCall, outcome: CallOutcome) -> bool:
    """Return whether all recipients of the call's transfers exist, and the contract's balance covers them."""
    total = sum(transfer.amount_micro for transfer in outcome.transfers)
    known = all(transfer.to in state.ids for transfer in outcome.transfers)
    return known and total <= (call.balance(call.self_id) or 0)


def _build_applied_effect(
    state: State, escrow: Escrow, call: ContractCall, outcome: CallOutcome, ruling: Judgement
) -> ContractEffect:
    """Return what a successful contract call changes: the contract's next state and version, and the caller's deposit
    and the transfers as payments. `ruling` names the providers that agreed, and so have the new state.
    """
    record = state.contracts[call.contract]
    terms = escrow.terms
    account = NodeId(call.contract)
    payments = [
        Payment(
            source=account,
            account=NodeId(state.ids[transfer.to]),
            amount_micro=transfer.amount_micro,
            reason="transfer",
        )
        for transfer in outcome.transfers
        if transfer.amount_micro
    ]
    if call.deposit_micro:
        payments.insert(
            0,
            Payment(
                source=terms.agreement.requester, account=account, amount_micro=call.deposit_micro, reason="deposit"
            ),
        )
    agreed = ruling.verdict.rounds[-1].agreed
    after = msgspec.structs.replace(
        record,
        state=outcome.state,
        version=record.version + 1,
        holders=tuple(dict.fromkeys((terms.agreement.node, *agreed)))[:COHORT_MAX],
    )
    return ContractEffect(
        settled=_build_call_result(call, "applied", after), payments=tuple(payments), record=after, refund_micro=0
    )


def _build_call_result(call: ContractCall, result: str, head: ContractRecord) -> CallSettled:
    """Return a settlement's summary of a contract call. `result` is a word such as "applied" or "conflict", and `head`
    the contract after the call.
    """
    return CallSettled(contract=call.contract, result=result, state=head.state, version=head.version)  # type: ignore[arg-type]


def apply_call_effect(state: State, effect: ContractEffect) -> State:
    """Return the ledger state with the contract's new state, the caller's deposit and the transfers applied."""
    if effect.record is None or effect.settled is None:
        return state
    state = with_contract(state, effect.settled.contract, effect.record)
    for payment in effect.payments:
        # Only transfers are debited here. The deposit left the caller's balance when the escrow opened.
        if payment.reason == "transfer":
            state = _credit_account_or_contract(state, payment.source, -payment.amount_micro)
        state = _credit_account_or_contract(state, payment.account, payment.amount_micro)
    return state


def _credit_account_or_contract(state: State, key: bytes, amount_micro: int) -> State:
    """Add `amount_micro`, which may be negative, to the balance of an account or a contract."""
    if NodeId(key) in state.accounts:
        return credit_account(state, NodeId(key), amount_micro)
    record = state.contracts[Digest(key)]
    balance = record.balance_micro + amount_micro
    return with_contract(state, Digest(key), msgspec.structs.replace(record, balance_micro=balance))
