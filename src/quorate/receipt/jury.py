"""Checks what the settlement of a jury does to the members of the job that it disputed.

The receipt has only the jury's job. That this is a true copy, and who had agreed on the first result, is the ledger's
word: it has checked both before it opened the escrow.
"""

from __future__ import annotations

import msgspec

from quorate.market.juries import repayments, with_first_requester_harmed
from quorate.model.settlement import ReputationEvent, Settlement
from quorate.receipt.parsed_receipt import ParsedReceipt, require, short


def without_refutation(parsed: ParsedReceipt, settlement: Settlement) -> Settlement:
    """Checks the lost bonds and scores. Returns the rest, which is the settlement of an ordinary job."""
    dispute, vote = parsed.job.core.disputes, parsed.receipt.verdict.vote
    scores = tuple(event for event in settlement.reputation if event.kind in ("refuted", "cleared"))
    if not scores:
        return settlement
    require(dispute is not None, "the settlement refutes members, and the job is no jury")
    assert dispute is not None
    differs = settlement.accepted and (vote is None or dispute.is_refuted_by(vote))
    require(differs, "the settlement refutes a result that the jury did not contradict")
    accused = tuple(ReputationEvent(member, "refuted") for member in dispute.members)
    require(scores[: len(accused)] == accused, "the settlement refutes others than those who had agreed")
    cleared = tuple(ReputationEvent(member, "cleared") for member in dispute.harmed)
    require(scores[len(accused) :] in ((), cleared), "the settlement refutes or clears others than the dispute names")
    taken = tuple(paid for paid in settlement.payments if paid.reason == "slash" and paid.source in dispute.members)
    lost = {member: sum(paid.amount_micro for paid in taken if paid.source == member) for member in dispute.members}
    require(max(lost.values()) <= parsed.agreement.bond_micro, "a member loses more than its bond")
    # Only the ledger knows whether this is an appeal.
    readings = (dispute,) if scores[len(accused) :] else (dispute, with_first_requester_harmed(dispute))
    due = (repayments(one, parsed.agreement.requester, settlement.paid_micro, lost) for one in readings)
    require(taken in due, "the bonds do not pay first the jury and then the harmed")
    return msgspec.structs.replace(
        settlement,
        payments=tuple(paid for paid in settlement.payments if paid not in taken),
        reputation=tuple(event for event in settlement.reputation if event not in scores),
    )


def finding(parsed: ParsedReceipt) -> str:
    """What the jury has found, as the end of a sentence. Empty for other jobs."""
    dispute, settlement, vote = parsed.job.core.disputes, parsed.settlement, parsed.receipt.verdict.vote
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
