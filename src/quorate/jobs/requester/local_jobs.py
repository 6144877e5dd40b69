"""The rows of a job that the requester's own node runs (proof `own`). It has no agreement, escrow or message.

    here ──OwnRunEnded──▶ done

Its state has one round with the node as its only member, so that status, result and logs are those of any job.
"""

from __future__ import annotations

import msgspec

from quorate.jobs.requester.endings import CANCELLED
from quorate.jobs.requester.state import (
    Arrival,
    JobEvent,
    JobState,
    JobStep,
    OwnRunEnded,
    Round,
    Slot,
    Wrap,
    note,
    replace,
    with_round,
)
from quorate.model.claim import ClaimBody
from quorate.model.effects import Run, Stop
from quorate.model.outcome import Ending
from quorate.model.trap import RunStatus, is_votable
from quorate.model.units import Millis
from quorate.model.verdict import Tally, Verdict
from quorate.verify.methods import method_of


def begin(state: JobState, wrap: bytes, now: Millis) -> JobStep:
    """`wrap` is the key of a sealed input, wrapped for the node."""
    node = state.value.core.node
    slot = Slot(member=node, assigned_ms=now, probed_ms=now, heard_ms=now, started_ms=now)
    state = replace(state, stage="here", escrow_ms=now, begun=True, wraps=(Wrap(node, wrap),))
    state = replace(state, rounds=(Round(number=1, width=1, drawn=1, slots=(slot,)),))
    return note(state, now, "runs here, on this node; nobody is asked or paid"), (Run(),)


def cancel(state: JobState, event: JobEvent, now: Millis) -> JobStep:
    """The job ends when its guest has."""
    return replace(state, ending="cancelled"), (Stop(),)


def restart(state: JobState, event: JobEvent, now: Millis) -> JobStep:
    if state.ending == "cancelled":
        return ran(state, OwnRunEnded(), now)
    return note(state, now, "node restarted"), (Run(),)


def ran(state: JobState, event: JobEvent, now: Millis) -> JobStep:
    assert isinstance(event, OwnRunEnded)
    if state.ending == "cancelled":
        return _without_result(state, now, "cancelled", "JobCancelled", CANCELLED)
    if event.body is None:
        return _without_result(state, now, "failed", "JobFailed", f"this node could not run it: {event.refusal}")
    status = event.body.vote.status
    if status == RunStatus.WALL_CLOCK:
        return _without_result(state, now, "timed_out", "RunTimeout", "the program ran out of time")
    if not is_votable(status):
        return _without_result(state, now, "failed", "JobFailed", f"the run ended with {status.replace('_', ' ')}")
    return _over(_with_result(state, event.body, now), now), ()


def _with_result(state: JobState, body: ClaimBody, now: Millis) -> JobState:
    core = state.value.core
    tally = Tally(round=1, outcome="accepted", agreed=(core.node,), dissented=(), failed=(), silent=())
    state = with_round(state, msgspec.structs.replace(state.current, closed_ms=now, tally=tally))
    arrival = Arrival(core.node, body.result_digest, body.log_digest, stored=True)
    return replace(state, verdict=verdict_of(state, body), arrivals=(arrival,), decided_ms=now)


def verdict_of(state: JobState, body: ClaimBody | None) -> Verdict:
    core = state.value.core
    return Verdict(
        network=core.network,
        agreement=state.agreement_id,
        accepted=body is not None,
        vote=body.vote if body else None,
        rule=method_of(core.proof).rule,
        reason="" if body else "the run gave no result",
        reexecuted=False,
        rounds=(),
    )


def _without_result(state: JobState, now: Millis, ending: Ending, error: str, detail: str) -> JobStep:
    state = note(replace(state, ending=ending, error=error, detail=detail), now, f"{error}: {detail}")
    return _over(state, now), ()


def _over(state: JobState, now: Millis) -> JobState:
    """The node forgets the key of the input."""
    return replace(state, stage="done", ended_ms=now, wraps=())
