"""The seven steps of a job with their times, and the votes of its members, read from its state."""

from __future__ import annotations

from quorate.jobs.requester.state import JobState, Round, Slot
from quorate.model.monitoring_views import StepName, StepView, VoteState


def steps_of(state: JobState) -> tuple[StepView, ...]:
    """All rounds but the last count as execution. The last two steps both begin with the verdict."""
    steps, began = list[StepView](), int(state.submitted_ms)
    for name, ended, detail in _marks(state):
        if not began:
            steps.append(StepView(name, "skipped" if state.ended_ms else "to_come", 0, 0, ""))
        elif 0 < ended <= (state.ended_ms or ended):
            steps.append(StepView(name, "done", began, max(began, ended), detail))
        elif state.ended_ms:
            steps.append(StepView(name, "failed", began, max(began, state.ended_ms), state.state.replace("_", " ")))
        else:
            steps.append(StepView(name, "under_way", began, 0, detail))
        began = steps[-1].ended_ms if steps[-1].state == "done" else 0
    return (*steps[:-1], _settle(state, steps[-1].began_ms or state.ended_ms), steps[-1])


def _marks(state: JobState) -> list[tuple[StepName, int, str]]:
    """When each step has ended well, or 0."""
    last = state.current if state.rounds else Round(number=0, width=0, drawn=0, slots=())
    starts = (slot.started_ms for past in state.rounds for slot in past.slots if slot.started_ms)
    answered = sum(slot.commit is not None for slot in last.live)
    agreed = last.tally.agreed if last.tally and last.tally.outcome == "accepted" else ()
    decided = max((slot.opened_ms or last.closed_ms for slot in last.slots if slot.member in agreed), default=0)
    could_not_run = last.tally and last.tally.failed and not agreed
    answered = answered or len(agreed)  # the node's own run needs no commitment
    return [
        ("submit", state.submitted_ms, ""),
        ("match", state.escrow_ms, f"{len(state.roster.entries)} could run it" if state.roster else ""),
        ("distribute", min(starts, default=0), f"{last.drawn} drawn" if state.rounds else ""),
        ("execute", 0 if could_not_run else last.closed_ms, f"{answered} of {last.width} answered"),
        ("verify", decided, f"{len(agreed)} of {last.width} agree" if agreed else ""),
        ("return", state.ended_ms if state.accepted else 0, ""),
    ]


def _settle(state: JobState, began: int) -> StepView:
    if state.settled_ms:
        return StepView("settle", "done", min(began or state.settled_ms, state.settled_ms), state.settled_ms, "")
    if state.stage == "done":
        return StepView("settle", "skipped", 0, 0, "")
    return StepView("settle", "under_way" if began else "to_come", began, 0, "")


def vote_state(state: JobState, past: Round, slot: Slot) -> VoteState:
    if past.tally and slot.member in past.tally.failed:
        return "failed"
    if slot.opening and past.tally and past.tally.outcome == "accepted":
        return "agreed" if slot.member in past.tally.agreed else "dissented"
    if slot.opening or slot.commit:
        return "shown" if slot.opening else "sealed"
    return "due" if state.stage == "round" and past is state.current and not slot.gone else "none"
