"""Decides how a long vote treats members that go away or drop out (docs/adr/jobs.md).

Each substitute is another chance for colluders that never go away. So after the job's first minute, a member that is
away keeps its place, and the job gets a substitute only if it cannot reach a quorum otherwise. A vote that is older
than that minute, and whose substitutes are capped (`market/slot_waits.py`), is called *long* here.
"""

from __future__ import annotations

from collections import Counter

import msgspec

from quorate.jobs.requester import spare_members
from quorate.jobs.requester.state import GAVE_UP, JobState, Slot, Tick, with_round, with_slot
from quorate.jobs.requester.timeouts import SILENCE_MS, compute_wait_deadline, measure_longest_run_ms, needs_every_vote
from quorate.market.slot_waits import LATE_SUBSTITUTES_MAX, QUICK_START_MS, TRANSFER_MS, caps_substitutes
from quorate.model.units import Millis, NodeId
from quorate.verify.methods import method_of
from quorate.verify.verdicts import vote_of

RETURN_FACTOR = 20
"""A round that needs every vote waits for an absent member this many times as long as a run has taken."""


def is_long_vote(state: JobState, now: Millis) -> bool:
    """Return whether the rules of this module apply to the job at the time `now`."""
    return bool(state.rounds) and caps_substitutes(state.value.core) and now >= _find_quick_end_ms(state)


def _find_quick_end_ms(state: JobState) -> int:
    return state.rounds[0].slots[0].asked_ms + QUICK_START_MS


def mark_absences(state: JobState, tick: Tick, now: Millis) -> JobState:
    """Return the state with `Slot.away_ms` set for the members that are away, and cleared for those that are back."""
    current = state.current
    for slot in current.live:
        is_away = _is_away(slot, tick, now)
        if is_away and not slot.away_ms:
            # An unfinished run may have to begin again, and then waits like one that has not started. Once that wait is
            # nearly over, the run keeps its own time limit instead, so that a brief outage does not end the job.
            waits_again = slot.commit is None and may_begin_again(state, slot, Millis(now + TRANSFER_MS))
            started_ms = Millis(0) if waits_again else slot.started_ms
            current = with_slot(current, msgspec.structs.replace(slot, away_ms=now, started_ms=started_ms))
        elif slot.away_ms and not is_away:
            current = with_slot(current, msgspec.structs.replace(slot, away_ms=msgspec.UNSET))
    return state if current is state.current else with_round(state, current)


def _is_away(slot: Slot, tick: Tick, now: Millis) -> bool:
    if slot.member in tick.departed:
        return True
    if slot.commit is not None:  # it has stopped sending heartbeats, so only the connection shows that it is there
        return tick.peers is not None and slot.member not in tick.peers
    return now > slot.last_heard(tick.heard) + SILENCE_MS


def count_missing_members(state: JobState) -> int:
    """Return how many more members the current round needs for a quorum, besides those that are present."""
    present = sum(not slot.away_ms for slot in state.current.live)
    return max(0, method_of(state.terms.proof).needed(state.current.width) - present)


def is_waiting_for_absent(state: JobState) -> bool:
    """Return whether the job's open round can have no result until providers return."""
    if state.check:
        return bool(state.check.awaited)
    return any(slot.away_ms for slot in state.current.live) and count_missing_members(state) > 0


def list_substitutes(state: JobState, now: Millis) -> list[NodeId]:
    """Return the providers that may fill the free positions of the current round now, in draw order."""
    if not is_long_vote(state, now):
        return spare_members.list_spare_members(state)
    allowed = _list_late_substitutes(state)
    missing = count_missing_members(state)
    return allowed[:missing] if missing <= len(allowed) else []


def _list_late_substitutes(state: JobState) -> list[NodeId]:
    quick_end_ms = _find_quick_end_ms(state)
    used = sum(slot.asked_ms >= quick_end_ms for past in state.rounds for slot in past.slots[past.drawn :])
    return spare_members.list_spare_members(state)[: max(0, LATE_SUBSTITUTES_MAX - used)]


def count_free_positions(state: JobState) -> int:
    """Return how many positions of the round may get a substitute. One whose member gave up waiting stays empty."""
    current = state.current
    return current.width - len(current.live) - sum(slot.gone == GAVE_UP for slot in current.slots)


def can_reach_quorum(state: JobState) -> bool:
    """Return whether the round of a long vote would have enough members, if all that are away returned."""
    substitutes = _list_late_substitutes(state)[: count_free_positions(state)]
    return len(state.current.live) + len(substitutes) >= method_of(state.terms.proof).needed(state.current.width)


def awaits_every_member(state: JobState, now: Millis) -> bool:
    """Return whether the round waits for members that are away even if the others are enough for a quorum.

    That wait is in proportion to the finished runs, which a split vote would waste.
    """
    if not (is_long_vote(state, now) and needs_every_vote(state)) or now >= compute_wait_deadline(state):
        return False
    wait_ms = max(TRANSFER_MS, RETURN_FACTOR * measure_longest_run_ms(state))
    return all(now < slot.away_ms + wait_ms for slot in state.current.live if slot.away_ms)


def must_stay_open(state: JobState, now: Millis) -> bool:
    """Return whether a round in which all have committed has to wait until a member is back to reveal its vote."""
    if not any(slot.away_ms for slot in state.current.live):
        return False
    return can_reach_quorum(state) and (bool(count_missing_members(state)) or awaits_every_member(state, now))


def has_split_vote(state: JobState) -> bool:
    """Return whether the votes of the latest round differ, and absent members do not explain the lack of a quorum.

    Beside one liar, each absence costs a round or a substitute. It is no explanation if a quorum's votes all differ.
    """
    openings = [slot.opening for past in state.rounds[-1:] for slot in past.slots if slot.opening]
    votes = Counter(vote for vote in map(vote_of, openings) if vote is not None)
    if len(votes) < 2:
        return False
    is_scattered = len(votes) == votes.total() >= method_of(state.terms.proof).needed(state.current.width)
    unheard = (slot for past in state.rounds for slot in past.slots if slot.opening is None)
    return is_scattered or not any(slot.may_have_been_away for slot in unheard)


def may_begin_again(state: JobState, slot: Slot, now: Millis) -> bool:
    """Return whether a member that has reconnected gets the whole time limit for a new run."""
    return is_long_vote(state, now) and now < slot.assigned_ms + state.value.core.timeouts.until_start_ms


def find_overdue_member(state: JobState, now: Millis) -> Slot | None:
    """Return an absent member to replace, if the round has waited long enough and can get a substitute.

    Most absences are short, so the round waits for as long as it had lasted, up to the time limit of a run.
    """
    away = [slot for slot in state.current.live if slot.away_ms]
    if not away or not list_substitutes(state, now):
        return None
    # Prefer a member without a finished run, which would be lost.
    slot = min(away, key=lambda one: (one.commit is not None, one.away_ms or 0))
    since_ms = max(one.away_ms or 0 for one in away)
    wait_ms = max(QUICK_START_MS, min(since_ms - state.stage_ms, state.value.core.run_ms_most))
    return slot if now >= since_ms + wait_ms else None
