"""Lets a job go on at once without members that have said goodbye.

The job waits for such a member only if it would fail without it, because the member may just be starting again.
"""

from __future__ import annotations

from quorate.jobs.requester import reserves, rounds
from quorate.jobs.requester.state import GOODBYE, JobState, JobStep, Slot
from quorate.model.effects import Effect
from quorate.model.units import Millis, NodeId
from quorate.verify.methods import method_of


def without(state: JobState, departed: frozenset[NodeId], now: Millis) -> JobStep:
    """Reserves and members of a next round may have departed too, so this repeats until nothing changes."""
    effects: list[Effect] = []
    while departed:
        if slot := _dispensable(state, departed):
            effects.extend(rounds.roll(state))
            state, more = rounds.lose(state, slot, GOODBYE, now)
        elif _opens_no_further(state, departed):
            state, more = rounds.end_opening(state, now)
        else:
            break
        effects.extend(more)
    return state, tuple(effects)


def _dispensable(state: JobState, departed: frozenset[NodeId]) -> Slot | None:
    live = state.current.live
    slot = next((slot for slot in live if slot.member in departed and reserves.may_step_back(state, slot)), None)
    if slot is None:
        return None
    others = {*(slot.member for slot in live), *reserves.spare(state)} - departed
    return slot if len(others) >= method_of(state.terms.proof).needed(state.current.width) else None


def _opens_no_further(state: JobState, departed: frozenset[NodeId]) -> bool:
    if state.stage != "opening" or state.decided_ms:
        return False
    unopened = {slot.member for slot in state.current.live if slot.opening is None}
    return unopened <= departed and bool(reserves.next_cohort(state)[0])
