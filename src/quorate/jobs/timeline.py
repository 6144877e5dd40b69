"""Builds the views of a job's progress from its state: the seven steps with their times, and the providers' votes."""

from __future__ import annotations

from quorate.jobs.requester.state import JobState, Round, Slot
from quorate.model.responses.monitoring_views import StepName, StepView, VoteState
from quorate.model.units import Millis


def build_timeline(state: JobState) -> tuple[StepView, ...]:
    """Return the seven steps of a job (submit, match, distribute, execute, verify, settle, return) with their states
    and times.

    All rounds but the last count as execution. The last two steps both begin with the verdict.
    """
    steps = list[StepView]()
    began = int(state.submitted_ms)
    for name, ended, detail in _list_step_ends(state):
        if not began:
            steps.append(
                StepView(name=name, state="skipped" if state.ended_ms else "to_come", began_ms=0, ended_ms=0, detail="")
            )
        elif 0 < ended <= (state.ended_ms or ended):
            steps.append(StepView(name=name, state="done", began_ms=began, ended_ms=max(began, ended), detail=detail))
        elif state.ended_ms:
            steps.append(
                StepView(
                    name=name,
                    state="failed",
                    began_ms=began,
                    ended_ms=max(began, state.ended_ms),
                    detail=state.state.replace("_", " "),
                )
            )
        else:
            steps.append(StepView(name=name, state="under_way", began_ms=began, ended_ms=0, detail=detail))
        began = steps[-1].ended_ms if steps[-1].state == "done" else 0
    return (*steps[:-1], _build_settlement_step(state, steps[-1].began_ms or state.ended_ms), steps[-1])


def _list_step_ends(state: JobState) -> list[tuple[StepName, int, str]]:
    """Return the name, end time and detail of each step in a job's timeline except "settle".

    The time is in Unix milliseconds, and is 0 unless the step succeeded. A round's `width` is the size of its cohort.
    """
    last = state.current if state.rounds else Round(number=0, width=0, drawn=0, slots=())
    starts = (slot.started_ms for past in state.rounds for slot in past.slots if slot.started_ms)
    answered = sum(slot.commit is not None for slot in last.live)
    agreed = last.tally.agreed if last.tally and last.tally.outcome == "accepted" else ()
    decided = max((slot.opened_ms or last.closed_ms for slot in last.slots if slot.member in agreed), default=0)
    could_not_run = last.tally and last.tally.failed and not agreed
    answered = answered or len(agreed)  # a job that runs on the requester's own node has no commitments to count
    drawn, width, closed_ms = f"{last.drawn} drawn", last.width, last.closed_ms
    if state.check:  # it asks one member after another, and never closes its round
        drawn, width = f"{len(last.slots)} asked", max(width, len(last.live))
        closed_ms = max((slot.committed_ms for slot in last.slots), default=Millis(0)) if last.tally else Millis(0)
        decided = decided and max(decided, closed_ms)
    return [
        ("submit", state.submitted_ms, ""),
        ("match", state.escrow_ms, f"{len(state.roster.entries)} could run it" if state.roster else ""),
        ("distribute", min(starts, default=0), drawn if state.rounds else ""),
        ("execute", 0 if could_not_run else closed_ms, f"{answered} of {width} answered"),
        ("verify", decided, f"{len(agreed)} of {width} agree" if agreed else ""),
        ("return", state.ended_ms if state.accepted else 0, ""),
    ]


def _build_settlement_step(state: JobState, began: int) -> StepView:
    """Return the "settle" step of a job's timeline. `began` is its earliest start in Unix ms, or 0 if not yet
    reached."""
    if state.settled_ms:
        return StepView(
            name="settle",
            state="done",
            began_ms=min(began or state.settled_ms, state.settled_ms),
            ended_ms=state.settled_ms,
            detail="",
        )
    if state.stage == "done":
        return StepView(name="settle", state="skipped", began_ms=0, ended_ms=0, detail="")
    return StepView(name="settle", state="under_way" if began else "to_come", began_ms=began, ended_ms=0, detail="")


def classify_vote(state: JobState, past: Round, slot: Slot) -> VoteState:
    """Return a word for display that says how far a provider's vote has progressed ("due", "sealed" once committed,
    "shown" once revealed), or how it compares with the accepted result.

    `past` is a round of the job, and `slot` is the provider's record in it.
    """
    if past.tally and slot.member in past.tally.failed:
        return "failed"
    if slot.opening and past.tally and past.tally.outcome == "accepted":
        return "agreed" if slot.member in past.tally.agreed else "dissented"
    if slot.opening and past.tally and slot.member in past.tally.dissented and state.accepted:
        return "shown" if slot.opening.body.vote == state.accepted else "dissented"
    if slot.opening or slot.commit:
        return "shown" if slot.opening else "sealed"
    return "due" if state.stage == "round" and past is state.current and not slot.gone else "none"
