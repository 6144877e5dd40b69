"""Checks the receipt of a contract call: the members voted for its outcome, and the settlement applied this outcome as
the ledger should.

It cannot check whether another call was settled first, because a receipt has one job and not the contract's history.
"""

from __future__ import annotations

from typing import NamedTuple

from quorate.cohort.selection import panel_order
from quorate.crypto.sealing import public_result_tag
from quorate.ledger.contracts import changes_nothing, decode_successful_call
from quorate.model.agreement import PanelMembers
from quorate.model.contracts.contract import ID_BYTES
from quorate.model.contracts.contract_call import CallOutcome, ContractCall, ContractTransfer
from quorate.model.settlement import CallSettled, Payment, Settlement
from quorate.model.units import NodeId
from quorate.receipt.parsed_receipt import ParsedReceipt, require
from quorate.verify.methods import method_of

_STATE_DEPENDENT_RESULTS = ("conflict", "unpayable")
"""Results of a call that depend on other entries of the ledger, which a receipt does not show."""


def check_panel(parsed: ParsedReceipt, panel: PanelMembers) -> str:
    """Check that the providers of a contract call or a jury follow from the ledger's random beacon (part of step 6).

    `panel` is the ledger's record of that draw. Returns a summary sentence for the verification report, or raises
    StepFailed.

    The receipt cannot show that no other candidate ranked before them. For that, the reader trusts the ledger.
    """
    terms = parsed.agreement
    call = parsed.job.core.call
    dispute = parsed.job.core.disputes
    if dispute:
        require(terms.roster == dispute.agreement, "the agreement is not about the disputed job")
        require(len(dispute.members) < terms.proof.threshold, "the jury does not outnumber the disputed members")
        require(parsed.operators.keys().isdisjoint(dispute.members), "a member of the disputed job is on its jury")
    else:
        require(call is not None and terms.roster == call.contract, "the agreement is not about the called contract")
    require(
        (terms.rounds, terms.reserves) == (1, 0), "the agreement of a call must have one round and no reserve members"
    )
    members = {entry.provider for entry in panel.roster.entries}
    require(
        method_of(terms.proof).least <= len(members) <= terms.proof.replicas,
        f"the call has {len(members)} members, which its proof method does not allow",
    )
    require(members.isdisjoint(panel.passed_over), "a member is also listed as passed over")
    order = panel_order((*members, *panel.passed_over), panel.beacon)
    require(order[-1] in members, "the ledger's beacon does not select these members")
    require(panel.drawn_ms <= parsed.opened.time_ms, "the panel was drawn after the call")
    passed = f", {len(panel.passed_over)} unavailable ones passed over" if panel.passed_over else ""
    return f"{len(members)} members, drawn by the ledger from {panel.operators} operators{passed}"


class CallEffect(NamedTuple):
    """The outcome of a contract call according to its settlement, and the resulting payments.

    `refund_micro` is the part of the deposit that was returned, in micro-credits.
    """

    settled: CallSettled | None
    payments: tuple[Payment, ...]
    refund_micro: int


def check_call_effect(parsed: ParsedReceipt, settlement: Settlement) -> CallEffect:
    """Check how the ledger's settlement applied a contract call, as far as the call's receipt can show it.

    Returns the settled call with its deposit, transfers and refund; all are empty for a job that is not a call. Raises
    StepFailed.
    """
    call = parsed.job.core.effective_call
    settled = settlement.call
    if call is None:
        require(settled is None, "the settlement is for a contract call, but the job is not one")
        return CallEffect(settled=None, payments=(), refund_micro=0)
    if settled is None:
        require(False, "the settlement does not mention the contract call")
        return CallEffect(settled=None, payments=(), refund_micro=0)
    require(settled.contract == call.contract, "the settlement is for a call of another contract")
    allowed = _list_possible_results(parsed, call, settlement)
    require(settled.result in allowed, f"the call was settled as {settled.result}, not as {' or '.join(allowed)}")
    if settled.result == "conflict":
        head = (settled.state, settled.version)
        require(
            head != (call.state, call.version),
            "the settlement reports a conflict, but the call ran on the contract's latest state",
        )
    # The contract keeps the deposit only if the call was applied. Otherwise it goes back to the requester.
    if settled.result != "applied":
        return CallEffect(settled=settled, payments=(), refund_micro=call.deposit_micro)
    outcome = _decode_agreed_outcome(parsed)
    assert outcome is not None
    after = (outcome.state, call.version + 1)
    require((settled.state, settled.version) == after, "the contract's new state is not the one that the call produced")
    return CallEffect(settled=settled, payments=_check_call_payments(parsed, call, outcome, settlement), refund_micro=0)


def _list_possible_results(parsed: ParsedReceipt, call: ContractCall, settlement: Settlement) -> tuple[str, ...]:
    """Return the statuses that the ledger may have given this contract call. `CallSettled` explains each of them."""
    if not settlement.accepted:
        return ("void",)
    if settlement.cause != "settle" and not parsed.receipt.outcome:
        return ("unseen", "failed", "read", "conflict", "unpayable")
    outcome = _decode_agreed_outcome(parsed)
    if outcome is None:
        return ("failed", "unseen") if settlement.cause != "settle" else ("failed",)
    found = ("read",) if changes_nothing(call, outcome) else ("applied", *_STATE_DEPENDENT_RESULTS)
    return found if settlement.cause == "settle" else (*found, "unseen")


def _decode_agreed_outcome(parsed: ParsedReceipt) -> CallOutcome | None:
    """Return the outcome of the contract call that the providers agreed on, or None if it failed or is absent.

    Raises StepFailed if the receipt's outcome is not the one that they voted for.
    """
    check_outcome(parsed)
    return decode_successful_call(parsed.receipt.outcome) if parsed.receipt.outcome else None


def check_outcome(parsed: ParsedReceipt) -> None:
    """Raise StepFailed if the receipt has a contract call's outcome that its providers did not vote for."""
    vote = parsed.receipt.verdict.vote
    outcome = parsed.receipt.outcome
    if parsed.job.core.effective_call is None:
        require(not outcome, "the receipt has the outcome of a contract call, but the job is not one")
    elif outcome:
        require(vote is not None and public_result_tag(outcome) == vote.tag, "the outcome is not the one agreed on")


def _check_call_payments(
    parsed: ParsedReceipt, call: ContractCall, outcome: CallOutcome, settlement: Settlement
) -> tuple[Payment, ...]:
    """Check that a settlement pays exactly the contract call's deposit and the transfers in its outcome.

    Returns these payments, or raises StepFailed.
    """
    account = NodeId(call.contract)
    paid_in = tuple(payment for payment in settlement.payments if payment.reason == "deposit")
    expected = Payment(
        source=parsed.job.core.requester, account=account, amount_micro=call.deposit_micro, reason="deposit"
    )
    require(
        paid_in == ((expected,) if call.deposit_micro else ()),
        "the deposit differs from the one that the call specifies",
    )
    paid_out = tuple(payment for payment in settlement.payments if payment.reason == "transfer")
    wanted = tuple(transfer for transfer in outcome.transfers if transfer.amount_micro)
    named = len(paid_out) == len(wanted) and all(
        _is_payment_for(payment, transfer, account) for payment, transfer in zip(paid_out, wanted, strict=True)
    )
    require(named, "the transfers are not those of the outcome")
    return (*paid_in, *paid_out)


def _is_payment_for(payment: Payment, transfer: ContractTransfer, contract: NodeId) -> bool:
    """Return whether a ledger payment carries out the `transfer` that a contract requested.

    `contract` is the contract's account, which must be the payer. A contract names the payee by the first bytes of its
    id.
    """
    return (payment.source, payment.account[:ID_BYTES], payment.amount_micro) == (
        contract,
        transfer.to,
        transfer.amount_micro,
    )
