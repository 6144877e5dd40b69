"""Checks the receipt of a contract call: the members voted for its outcome, and the settlement applied this outcome as
the ledger should.

It cannot check whether another call was settled first, because a receipt has one job and not the contract's history.
"""

from __future__ import annotations

from typing import NamedTuple

from quorate.cohort.selection import panel_order
from quorate.crypto.sealing import public_result_tag
from quorate.ledger.contracts import changes_nothing, succeeded
from quorate.model.agreement import PanelMembers
from quorate.model.contract import ID_BYTES
from quorate.model.contract_call import CallOutcome, ContractCall, ContractTransfer
from quorate.model.settlement import CallSettled, Payment, Settlement
from quorate.model.units import NodeId
from quorate.receipt.parsed_receipt import ParsedReceipt, require
from quorate.verify.methods import method_of

NOT_OURS = ("conflict", "unpayable")
"""Ends that depend on other entries of the ledger."""


def check_panel(parsed: ParsedReceipt, panel: PanelMembers) -> str:
    """Checks that the ledger's beacon puts the members of the call in their places. It cannot check that nobody stood
    before them: that is the ledger's word."""
    terms, call, dispute = parsed.agreement, parsed.job.core.call, parsed.job.core.disputes
    if dispute:
        require(terms.roster == dispute.agreement, "the agreement is not about the disputed job")
        require(len(dispute.members) < terms.proof.threshold, "the jury does not outnumber the disputed members")
        require(parsed.operators.keys().isdisjoint(dispute.members), "a member judges itself")
    else:
        require(call is not None and terms.roster == call.contract, "the agreement is not about the called contract")
    require((terms.rounds, terms.reserves) == (1, 0), "a call has one round and no reserve")
    members = {entry.provider for entry in panel.roster.entries}
    require(
        method_of(terms.proof).least <= len(members) <= terms.proof.replicas,
        f"{len(members)} members run the call",
    )
    require(members.isdisjoint(panel.passed_over), "a member was passed over")
    order = panel_order((*members, *panel.passed_over), panel.beacon)
    require(order[-1] in members, "the beacon does not put the members where they are")
    require(panel.drawn_ms <= parsed.opened.time_ms, "the panel was drawn after the call")
    passed = f", {len(panel.passed_over)} that did not stand passed over" if panel.passed_over else ""
    return f"{len(members)} members, drawn by the ledger from {panel.operators} operators{passed}"


class CallEffect(NamedTuple):
    """What a settlement says about its call, and the payments that follow. `refund_micro` of the deposit was paid
    back."""

    settled: CallSettled | None
    payments: tuple[Payment, ...]
    refund_micro: int


def effect_of(parsed: ParsedReceipt, settlement: Settlement) -> CallEffect:
    """The effect of the call, checked as far as the receipt allows. Raises Fault."""
    call, settled = parsed.job.core.effective_call, settlement.call
    if call is None:
        require(settled is None, "the settlement is of a call, and the job is none")
        return CallEffect(None, (), 0)
    if settled is None:
        require(False, "the settlement says nothing of the call")
        return CallEffect(None, (), 0)
    require(settled.contract == call.contract, "the settlement is of a call of another contract")
    allowed = _possible(parsed, call, settlement)
    require(settled.result in allowed, f"the call was settled as {settled.result}, not as {' or '.join(allowed)}")
    if settled.result == "conflict":
        head = (settled.state, settled.version)
        require(head != (call.state, call.version), "the head is the one of the call, and there is no conflict")
    if settled.result != "applied":
        return CallEffect(settled, (), call.deposit_micro)
    outcome = _outcome(parsed)
    assert outcome is not None
    after = (outcome.state, call.version + 1)
    require((settled.state, settled.version) == after, "the head is not the one that the outcome leads to")
    return CallEffect(settled, _payments(parsed, call, outcome, settlement), 0)


def _possible(parsed: ParsedReceipt, call: ContractCall, settlement: Settlement) -> tuple[str, ...]:
    if not settlement.accepted:
        return ("void",)
    if settlement.cause != "settle" and not parsed.receipt.outcome:
        return ("unseen", "failed", "read", "conflict", "unpayable")
    outcome = _outcome(parsed)
    if outcome is None:
        return ("failed", "unseen") if settlement.cause != "settle" else ("failed",)
    found = ("read",) if changes_nothing(call, outcome) else ("applied", *NOT_OURS)
    return found if settlement.cause == "settle" else (*found, "unseen")


def _outcome(parsed: ParsedReceipt) -> CallOutcome | None:
    """The agreed outcome, if the call succeeded. Raises Fault if the receipt has another one."""
    check_outcome(parsed)
    return succeeded(parsed.receipt.outcome) if parsed.receipt.outcome else None


def check_outcome(parsed: ParsedReceipt) -> None:
    """Checks that the members agreed on the outcome in the receipt."""
    vote, outcome = parsed.receipt.verdict.vote, parsed.receipt.outcome
    if parsed.job.core.effective_call is None:
        require(not outcome, "an outcome of a call, and the job is none")
    elif outcome:
        require(vote is not None and public_result_tag(outcome) == vote.tag, "the outcome is not the one agreed on")


def _payments(
    parsed: ParsedReceipt, call: ContractCall, outcome: CallOutcome, settlement: Settlement
) -> tuple[Payment, ...]:
    """The deposit and the transfers in the settlement. Checks that each goes to an account with the id that the
    contract named."""
    account = NodeId(call.contract)
    paid_in = tuple(payment for payment in settlement.payments if payment.reason == "deposit")
    expected = Payment(parsed.job.core.requester, account, call.deposit_micro, "deposit")
    require(paid_in == ((expected,) if call.deposit_micro else ()), "the deposit is not as the call says")
    out = tuple(payment for payment in settlement.payments if payment.reason == "transfer")
    wanted = tuple(transfer for transfer in outcome.transfers if transfer.amount_micro)
    named = len(out) == len(wanted) and all(
        _is_of(payment, transfer, account) for payment, transfer in zip(out, wanted, strict=True)
    )
    require(named, "the transfers are not those of the outcome")
    return (*paid_in, *out)


def _is_of(payment: Payment, transfer: ContractTransfer, contract: NodeId) -> bool:
    return (payment.source, payment.account[:ID_BYTES], payment.amount_micro) == (
        contract,
        transfer.to,
        transfer.amount_micro,
    )
