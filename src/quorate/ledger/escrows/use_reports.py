"""Stores the usage that members report for their runs, and pays for it if the agreement ends without an accepted result
(docs/adr/jobs.md). Each member reports for itself, so the requester's side cannot omit a report."""

from __future__ import annotations

from msgspec.structs import replace

from quorate.crypto.digests import body_digest
from quorate.ledger.ballots import Ballots, gather_ballots
from quorate.ledger.payouts import Due, Judgement
from quorate.ledger.rule import Incoming
from quorate.ledger.state import Escrow
from quorate.ledger.status_codes import Refusal, Status, refuse_if
from quorate.market.pricing import attempt_pay
from quorate.market.unfinished_runs import fuel_per_ms_max, is_paid_by_use, use_pay, within_others, within_time
from quorate.model.job import Job
from quorate.model.runs.run_use import ReportUse
from quorate.model.serialization.codec import decode
from quorate.model.settlement import ReputationEvent
from quorate.model.units import NodeId
from quorate.verify.verdicts import vote_of

STOP_MS = 1_000
"""How long a program may keep running, and be paid, after the requester's side has asked the ledger to end the job."""
CUT_NOTE = "a member claimed more use than the others"
"""The settlement's note for a report that was reduced. It is hashed into the event log, so never reword it."""


def add_use_report(escrow: Escrow, call: Incoming[ReportUse]) -> Escrow:
    """Return the escrow with the signer's report of the resources that its run used.

    Raise Refusal unless the job pays for usage, the signer was assigned and has not reported yet, and the usage is
    possible.
    """
    value = call.value
    known = escrow.uses
    if not known:
        raise Refusal(Status.USE_NOT_PAID, "the agreement is older than protocol 10")
    refuse_if(body_digest("job", value.job) != bytes(escrow.agreement.job), Status.WRONG_AGREEMENT, "another job")
    core = decode(value.job, Job).core
    refuse_if(not is_paid_by_use(core), Status.USE_NOT_PAID, "such a job pays only attempt fees")
    shown = gather_ballots(escrow.terms, (value.assignment,), openings=(), verify=call.verify)
    refuse_if(not any(call.signer in dict(ballot.assigned) for ballot in shown.rounds), Status.NOT_STARTED)
    refuse_if(call.signer in dict(known.reports), Status.USE_REPORTED)
    refuse_if(within_time(value.use, core, value.use.run_ms) != value.use, Status.USE_IMPOSSIBLE)
    # Clocks differ, so a run time above the ledger's elapsed time is reduced instead of refused.
    until_ms = min(call.block.time_ms, known.ended_ms + STOP_MS) if known.ended_ms else call.block.time_ms
    report = call.signer, within_time(value.use, core, until_ms - escrow.opened.time_ms)
    return replace(escrow, uses=replace(known, reports=(*known.reports, report), rate=fuel_per_ms_max(core)))


def stop_use_clock(escrow: Escrow, time_ms: int) -> Escrow:
    """Record the Unix time at which the requester's side asked to end the job. Pay stops `STOP_MS` later."""
    return replace(escrow, uses=replace(escrow.uses, ended_ms=time_ms)) if escrow.uses else escrow


def awaits_reports(escrow: Escrow, ruling: Judgement) -> bool:
    """Return whether the settlement must wait, because members whose runs failed may still report their usage. Contract
    calls and juries (which have a `panel`) and jobs on secret shares (`is_joint`) do not wait."""
    is_paid = bool(escrow.uses) and escrow.opened.panel is None and not escrow.agreement.is_joint
    return is_paid and any(tally.failed for tally in ruling.verdict.rounds)


def pay_reported_use(escrow: Escrow, ballots: Ballots, ruling: Judgement) -> Judgement:
    """Return the verdict `ruling` with providers paid for the resource usage that they reported, in place of the flat
    attempt fee, if the job has no agreed result. `ballots` is the job's evidence.

    An accepted result earns its price only by its delivery, and a split vote has its own rules.
    """
    if not escrow.uses or ruling.verdict.accepted:
        return ruling
    terms = escrow.terms
    reports = dict(escrow.uses.reports)
    committed = {seat.member for ballot in ballots.rounds for seat in ballot.seats if seat.signed}
    # Nobody can verify a report, so each is limited by what the other members report.
    uses = within_others(reports, ended=committed, rate=escrow.uses.rate, proof=terms.agreement.proof)
    barred = {*ruling.unopened, *escrow.slashed, *_list_split_voters(ballots)}
    earners = [member for member in terms.members if member in uses and member not in barred]
    dues = {due.account: due for due in ruling.dues}
    attempts = tuple(ReputationEvent(member, "attempted") for member in earners if member not in dues)
    for member in earners:
        amount = use_pay(terms.prices[member], uses[member], terms.agreement, terms.meter)
        is_fee = amount == attempt_pay(terms.prices[member], terms.agreement.attempt_max_micro)
        dues[member] = Due(member, amount, "attempt" if is_fee else "price")
    is_cut = any(reports[member].fuel > 2 * uses[member].fuel for member in earners)  # rounding alone can double it
    return ruling._replace(
        dues=tuple(dues.values()), reputation=(*ruling.reputation, *attempts), note=CUT_NOTE if is_cut else ""
    )


def _list_split_voters(ballots: Ballots) -> list[NodeId]:
    """Return the providers that voted for a result in any round of a job in which the results differ."""
    voters: list[NodeId] = []
    for ballot in ballots.rounds:
        votes = {seat.member: vote for seat in ballot.seats if seat.opening and (vote := vote_of(seat.opening))}
        if len(set(votes.values())) > 1:
            voters += votes
    return voters
