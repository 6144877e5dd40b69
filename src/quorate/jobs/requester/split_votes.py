"""Fetches what the members of a job without a quorum have made: their differing results, so that its client can show
where they differ, or the unfinished files of runs that have reached their time limit."""

from __future__ import annotations

from quorate.execute.kinds import kind_of
from quorate.jobs.requester import endings
from quorate.jobs.requester.state import Arrival, JobEvent, JobState, JobStep, Stored, replace
from quorate.jobs.requester.statements import collect_reveals
from quorate.jobs.requester.timeouts import SILENCE_MS, phase_deadline
from quorate.model.claim import Opening
from quorate.model.effects import Fetch
from quorate.model.runs.trap import LATE, common_failure
from quorate.model.units import Millis
from quorate.verify.split_votes import is_scattered, list_split_voters


def _list_split_voters(state: JobState) -> list[Opening]:
    """Return the revealed votes of the latest round with differing results, which is the round that gets paid, or
    []."""
    found = (list_split_voters(state.terms, collect_reveals(past).values()) for past in reversed(state.rounds))
    return next(filter(None, found), [])


def is_hopeless(state: JobState) -> bool:
    """Return whether another attempt at the job is pointless: enough providers for a quorum have voted, and no two
    returned the same result.
    """
    return is_scattered(state.terms, _list_split_voters(state))


def collect_or_reject(state: JobState, now: Millis) -> JobStep:
    """Fetch the differing results of a job whose providers disagreed, so that its user can compare them, or reject the
    job if there are none.

    Call this when no round is left.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    if not (voters := _list_split_voters(state)):
        return endings.reject(state, now)
    return _begin_collection(state, voters, now)


def collect_or_fail(state: JobState, failure: str, now: Millis) -> JobStep:
    """End a job whose members all report `failure`, but first fetch their files if they have stopped it for time.

    The ledger gets the same evidence either way, so the files change nobody's pay.
    """
    core = state.value.core
    senders = [opening for opening in collect_reveals(state.current).values() if opening.body.log_bytes]
    if senders and failure in LATE and kind_of(core.program).has_unchecked_ending(core):
        return _begin_collection(state, senders, now)
    return endings.fail_with_status(state, failure, now)


def _find_timeout(state: JobState) -> str:
    """Return the status with which all members of the counted current round have run out of time, or ""."""
    failure = common_failure({opening.body.vote.status for opening in collect_reveals(state.current).values()})
    return failure if state.current.tally and failure in LATE else ""


def end_collection(state: JobState, now: Millis) -> JobStep:
    """End the job with what has arrived so far."""
    if timeout := _find_timeout(state):
        return endings.fail_with_status(state, timeout, now)
    return endings.reject_split_vote(state, now)


def on_restarted(state: JobState, event: JobEvent, now: Millis) -> JobStep:
    timeout = _find_timeout(state)
    return collect_or_fail(state, timeout, now) if timeout else collect_or_reject(state, now)


def _begin_collection(state: JobState, voters: list[Opening], now: Millis) -> JobStep:
    arrivals = tuple(
        Arrival(
            member=voter.member, result_digest=voter.body.result_digest, log_digest=voter.body.log_digest, stored=False
        )
        for voter in voters
    )
    state = replace(state, stage="collecting", stage_ms=now, decided_ms=now, arrivals=arrivals)
    return state, _build_fetches(state)


def _build_fetches(state: JobState) -> tuple[Fetch, ...]:
    """Return an action that fetches each provider's result and log that this node has not stored yet."""
    return tuple(
        Fetch((arrival.result_digest, arrival.log_digest), (arrival.member,))
        for arrival in state.arrivals
        if not arrival.stored
    )


def next_tick_ms(state: JobState) -> Millis:
    """Return when a job whose providers disagreed must next retry fetching their results, or give up.

    The time is in Unix milliseconds on the node's clock.
    """
    return Millis(min(state.decided_ms + SILENCE_MS, phase_deadline(state)))


def on_blobs_stored(state: JobState, event: JobEvent, now: Millis) -> JobStep:
    """Record the stored results of a job without a quorum, and end the job once all of them have arrived.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    assert isinstance(event, Stored)
    state, _ = endings.on_blobs_stored(state, event, now)
    return (state, ()) if _build_fetches(state) else end_collection(state, now)


def on_tick(state: JobState, event: JobEvent, now: Millis) -> JobStep:
    """Fetch the missing results of a job whose providers disagreed again, or reject the job on a timeout or once two
    different results are stored.

    Two are enough for a comparison, and of unfinished runs one is. So a provider that withholds its result does not
    delay the job.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    if now < next_tick_ms(state):
        return state, ()
    arrived = {item.member for item in state.arrivals if item.stored}
    votes = {item.body.vote for item in _list_split_voters(state) if item.member in arrived}
    if (arrived if _find_timeout(state) else len(votes) > 1) or now >= phase_deadline(state):
        return end_collection(state, now)
    return replace(state, decided_ms=now), _build_fetches(state)
