"""A job as the requester's node of release 0.1.0 stored it, and its conversion to current views. It is read-only."""

from __future__ import annotations

from typing import cast

import msgspec

from quorate.api.error_codes import error_named
from quorate.crypto.digests import body_digest
from quorate.jobs.explain import REMOVED
from quorate.legacy.values import (
    Agreement,
    Job,
    Opening,
    Proven,
    Roster,
    RoundAbort,
    RoundClose,
    Settlement,
    Signed,
    Tally,
    Verdict,
    Vote,
)
from quorate.model import claim
from quorate.model.outcome import ENDINGS, Delivered, Ending, Outcome
from quorate.model.responses.views import Explanation, JobView, Member, NoteView, RemovedNode
from quorate.model.serialization.codec import decode
from quorate.model.units import Digest, JobId, MicroCredits, NodeId

LEFT_OPEN = "it had not ended when its home was migrated from release 0.1.0"


class Slot(msgspec.Struct, frozen=True):
    member: NodeId
    ack: Signed | None
    started_ms: int
    commit: Signed | None
    opening: Opening | None
    gone: str  # why the member dropped out, or ""

    @property
    def said(self) -> str:
        """The last message received from the member, or the reason why it dropped out."""
        received = {"opening": self.opening, "commit": self.commit, "started": self.started_ms, "ack": self.ack}
        return self.gone or next((word for word, it in received.items() if it), "nothing")


class Round(msgspec.Struct, frozen=True):
    """One round of a job. The first `drawn` slots came from the draw, and any later ones are replacements."""

    number: int
    width: int  # the number of positions
    drawn: int
    slots: tuple[Slot, ...]
    close: RoundClose | None
    abort: RoundAbort | None
    tally: Tally | None


class Arrival(msgspec.Struct, frozen=True):
    member: NodeId
    result_digest: Digest
    log_digest: Digest
    stored: bool


class Wrap(msgspec.Struct, frozen=True):
    member: NodeId
    sealed: bytes


class JobOutline(msgspec.Struct, frozen=True):
    """The fields of a stored job that are needed to index all jobs."""

    job_id: JobId
    condition: str  # the job's state in the terms of 0.1.0
    submitted_ms: int
    agreement: bytes
    verdict: Verdict | None
    settlement: Proven | None

    @property
    def vote(self) -> Vote | None:
        return self.verdict.vote if self.verdict and self.condition == "completed" else None

    @property
    def ending(self) -> Ending:
        """The job's final state in current terms. Release 0.1.0 called a job completed even if its program failed."""
        if self.vote and self.vote.status != "success":
            return "failed"
        return cast(Ending, self.condition) if self.condition in ENDINGS else "cancelled"

    @property
    def agreement_id(self) -> Digest:
        return body_digest("agreement", self.agreement)


class JobRow(JobOutline, frozen=True):
    job: Signed
    secret: bytes
    stage_ms: int
    agreement_signed: Signed | None
    roster: Roster | None
    escrow: Proven | None
    beacon: bytes
    wraps: tuple[Wrap, ...]
    rounds: tuple[Round, ...]
    arrivals: tuple[Arrival, ...]
    result_digest: bytes
    error: str
    detail: str
    ended_ms: int
    notes: tuple[NoteView, ...]
    paid_unheard_micro: int = 0
    """The amount that the ledger paid, if the node never received the settlement. The migration adds this field."""

    @property
    def value(self) -> Job:
        return decode(self.job.body, Job)

    @property
    def terms(self) -> Agreement | None:
        return decode(self.agreement, Agreement) if self.agreement else None

    @property
    def paid_micro(self) -> MicroCredits:
        settled = self.settlement and decode(self.settlement.event, Settlement)
        return paid_by(settled) if settled else MicroCredits(self.paid_unheard_micro)

    @property
    def agreed(self) -> tuple[NodeId, ...]:
        return self.verdict.rounds[-1].agreed if self.verdict and self.vote else ()

    @property
    def fault(self) -> tuple[str, str]:
        if self.vote and self.ending == "failed":
            return "JobFailed", f"the program ended with {self.vote.status.replace('_', ' ')}"
        return (self.error, self.detail) if self.condition in ENDINGS else ("JobCancelled", LEFT_OPEN)


def paid_by(settlement: Settlement) -> MicroCredits:
    return MicroCredits(sum(one.amount_micro for one in settlement.payments if one.reason in ("price", "attempt")))


def view_of(row: JobRow, *, notes: bool = True) -> JobView:
    job, terms, last = row.value, row.terms, row.rounds[-1] if row.rounds else None
    core, (error, detail), ended_ms = job.core, row.fault, row.ended_ms or row.stage_ms
    slots = last.slots if last else ()
    doing = f"failed ({row.vote.status})" if row.vote and error else row.ending
    return JobView(
        job=row.job_id.hex(),
        state=row.ending,
        outcome=row.vote.status if row.vote else "",
        doing=doing.replace("_", " "),
        round=len(row.rounds),
        rounds_max=terms.rounds if terms else 0,
        replied=sum(slot.said == ("opening" if last and last.close else "commit") for slot in slots),
        replicas=last.width if last else core.proof.replicas,
        elements=core.elements,
        elapsed_ms=max(0, ended_ms - row.submitted_ms),
        submitted_ms=row.submitted_ms,
        ended_ms=ended_ms,
        clock="none",
        error=error,
        detail=detail,
        private=job.private,
        privacy="sealed" if job.private else "none",
        proof=core.proof.method,
        program=core.program.digest.hex(),
        input_media=core.input_media,
        output_media=core.output_media,
        fuel_max=core.limits.fuel,
        run_ms_max=core.limits.run_ms,
        memory_bytes_max=core.limits.memory_bytes,
        output_bytes_max=core.limits.output_bytes,
        price_max_micro=terms.proof.replicas * terms.price_max_micro if terms else 0,
        paid_micro=row.paid_micro,
        settled=True,
        needs_wraps=False,
        agreed=len(row.agreed),
        setbacks=tuple(_describe_setback(slot, row) for slot in slots if row.agreed and slot.member not in row.agreed),
        notes=row.notes if notes else (),
        requester=core.requester.hex(),
        is_call=core.call is not None,
    )


def _describe_setback(slot: Slot, row: JobRow) -> str:
    last = cast(Verdict, row.verdict).rounds[-1]
    if slot.member in last.dissented:
        return "gave another result"
    return "could not run it" if slot.member in last.failed else "did not answer"


def explanation_of(row: JobRow) -> Explanation:
    view, found = view_of(row), [(note, REMOVED.fullmatch(note.text)) for note in row.notes]
    removed = {it["node"]: RemovedNode(it["node"], it["rule"], it["why"], note.time_ms) for note, it in found if it}
    return Explanation(
        job=view.job,
        state=view.state,
        stage="done",
        error=view.error,
        detail=view.detail,
        clock="none",
        clock_left_ms=0,
        round=view.round,
        rounds_max=view.rounds_max,
        removed=tuple(removed.values()),
        members=tuple(
            Member(slot.member.hex(), past.number, slot.said, not slot.gone)
            for past in row.rounds
            for slot in past.slots
        ),
        notes=tuple(note for note, it in found if not it),
    )


def outcome_of(row: JobRow) -> Outcome:
    """Return the outcome of a job. If the job ended without a result, raise the error that ended it."""
    if row.vote is None:
        raise error_named(row.fault[0] or "JobFailed", row.fault[1] or row.ending, field="job")
    kept = (one for one in row.arrivals if one.stored and one.member in row.agreed)
    return Outcome(
        job=row.job_id,
        agreement=row.agreement_id,
        ending=row.ending,
        vote=claim.Vote(row.vote.status, row.vote.tag, row.vote.log_tag, row.vote.fuel_bucket),
        delivered=tuple(Delivered(one.member, one.result_digest, one.log_digest) for one in kept),
        evidence=(),
        paid_micro=row.paid_micro,
        settlement=body_digest("settlement", row.settlement.event) if row.settlement else b"",
    )
