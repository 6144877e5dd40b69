"""Fetches the differing results of a job without a quorum, so that its client can say where they differ."""

from __future__ import annotations

from quorate.jobs.requester import endings
from quorate.jobs.requester.state import Arrival, JobEvent, JobState, JobStep, Stored, replace
from quorate.jobs.requester.statements import openings
from quorate.jobs.requester.timeouts import SILENCE_MS, phase_deadline
from quorate.model.claim import Opening
from quorate.model.effects import Fetch
from quorate.model.units import Millis
from quorate.verify.split_votes import is_scattered, split_voters


def _voters(state: JobState) -> list[Opening]:
    """Those of the last split round, which is the one that is paid for."""
    found = (split_voters(state.terms, openings(past).values()) for past in reversed(state.rounds))
    return next(filter(None, found), [])


def is_hopeless(state: JobState) -> bool:
    return is_scattered(state.terms, _voters(state))


def collect_or_reject(state: JobState, now: Millis) -> JobStep:
    """Call it when no further round comes."""
    if not (voters := _voters(state)):
        return endings.reject(state, now)
    arrivals = tuple(Arrival(one.member, one.body.result_digest, one.body.log_digest, stored=False) for one in voters)
    state = replace(state, stage="collecting", stage_ms=now, decided_ms=now, arrivals=arrivals)
    return state, _fetches(state)


def _fetches(state: JobState) -> tuple[Fetch, ...]:
    return tuple(Fetch((one.result_digest, one.log_digest), (one.member,)) for one in state.arrivals if not one.stored)


def next_tick_ms(state: JobState) -> Millis:
    return Millis(min(state.decided_ms + SILENCE_MS, phase_deadline(state)))


def stored(state: JobState, event: JobEvent, now: Millis) -> JobStep:
    assert isinstance(event, Stored)
    state, _ = endings.delivered(state, event, now)
    return (state, ()) if _fetches(state) else endings.disagreed(state, now)


def tick(state: JobState, event: JobEvent, now: Millis) -> JobStep:
    """Two different results are enough, so a member that keeps its own back does not hold the job up."""
    if now < next_tick_ms(state):
        return state, ()
    arrived = {one.member for one in state.arrivals if one.stored}
    votes = {one.body.vote for one in _voters(state) if one.member in arrived}
    if len(votes) > 1 or now >= phase_deadline(state):
        return endings.disagreed(state, now)
    return replace(state, decided_ms=now), _fetches(state)
