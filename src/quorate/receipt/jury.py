"""Checks the penalties that a jury's settlement imposes on the members of the disputed job.

The receipt contains only the jury's job. The reader must trust the ledger that this is a true copy of the disputed job,
and that it lists the right members. The ledger checked both before it opened the escrow.
"""

from __future__ import annotations

import msgspec

from quorate.market.juries import repayments, with_first_requester_harmed
from quorate.model.settlement import ReputationEvent, Settlement
from quorate.receipt.parsed_receipt import ParsedReceipt, require, short


def check_and_remove_refutation(parsed: ParsedReceipt, settlement: Settlement) -> Settlement:
    """Check the penalties in the settlement of a jury, which is a job that reruns a disputed job.

    Providers whose result the jury refuted lose bonds and reputation. Returns the settlement without these entries, so
    that it can be checked like that of an ordinary job. Raises StepFailed.
    """
    dispute = parsed.job.core.disputes
    vote = parsed.receipt.verdict.vote
    scores = tuple(event for event in settlement.reputation if event.kind in ("refuted", "cleared"))
    if not scores:
        return settlement
    require(dispute is not None, "the settlement refutes members, but the job is not a jury")
    assert dispute is not None
    # A member loses its bond only if the jury reached a result, and that result contradicts the member's.
    differs = settlement.accepted and (vote is None or dispute.is_refuted_by(vote))
    require(differs, "the settlement refutes a result that the jury did not contradict")
    accused = tuple(ReputationEvent(member, "refuted") for member in dispute.members)
    require(
        scores[: len(accused)] == accused,
        "the settlement refutes other members than those who agreed on the disputed result",
    )
    cleared = tuple(ReputationEvent(member, "cleared") for member in dispute.harmed)
    require(
        scores[len(accused) :] in ((), cleared), "the settlement refutes or clears other members than the dispute names"
    )
    taken = tuple(paid for paid in settlement.payments if paid.reason == "slash" and paid.source in dispute.members)
    lost = {member: sum(paid.amount_micro for paid in taken if paid.source == member) for member in dispute.members}
    require(max(lost.values()) <= parsed.agreement.bond_micro, "a member loses more than its bond")
    # The receipt does not show whether this jury is an appeal, which compensates other parties, so accept both cases.
    variants = (dispute,) if scores[len(accused) :] else (dispute, with_first_requester_harmed(dispute))
    expected = (repayments(variant, parsed.agreement.requester, settlement.paid_micro, lost) for variant in variants)
    require(
        taken in expected, "the forfeited bonds do not pay for the jury first and compensate the harmed parties second"
    )
    return msgspec.structs.replace(
        settlement,
        payments=tuple(paid for paid in settlement.payments if paid not in taken),
        reputation=tuple(event for event in settlement.reputation if event not in scores),
    )


def describe_jury_finding(parsed: ParsedReceipt) -> str:
    """Return a phrase for a receipt's summary on whether a jury upheld or refuted the disputed job that it reran.

    It is empty if the receipt's job is not a jury.
    """
    dispute = parsed.job.core.disputes
    settlement = parsed.settlement
    vote = parsed.receipt.verdict.vote
    if dispute is None:
        return ""
    jury = f"; this jury of {parsed.agreement.proof.replicas}"
    if settlement and any(event.kind == "refuted" for event in settlement.reputation):
        return f"{jury} refuted {', '.join(map(short, dispute.members))} in job {short(dispute.job)}"
    if vote is None:
        return f"{jury} found no verdict on job {short(dispute.job)}"
    if dispute.is_refuted_by(vote):
        return f"{jury} contradicts job {short(dispute.job)}, and the ledger has taken no bond for it"
    return f"{jury} upheld job {short(dispute.job)}"
