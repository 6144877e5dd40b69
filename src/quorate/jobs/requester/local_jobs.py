"""Event handlers for a job that the requester's own node runs (proof method `own`), without agreement or escrow.

    here ──OwnRunEnded──▶ done

The state has one round with this node as its only member, so status, result and logs are read as for any other job.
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
from quorate.model.runs.trap import RunStatus, is_votable
from quorate.model.units import Millis
from quorate.model.verdict import Tally, Verdict
from quorate.verify.methods import method_of


def begin(state: JobState, wrap: bytes, now: Millis) -> JobStep:
    """Start a job that the requester's own node runs. `wrap` is the key of an encrypted input, itself encrypted for the
    node.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    node = state.value.core.node
    slot = Slot(member=node, assigned_ms=now, probed_ms=now, heard_ms=now, started_ms=now)
    state = replace(state, stage="here", escrow_ms=now, begun=True, wraps=(Wrap(node, wrap),))
    state = replace(state, rounds=(Round(number=1, width=1, drawn=1, slots=(slot,)),))
    return note(state, now, "running on this node; no provider is assigned or paid"), (Run(),)


def cancel(state: JobState, event: JobEvent, now: Millis) -> JobStep:
    """Stop the program of a job that the requester's own node runs. The job is cancelled once the program has ended.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    return replace(state, ending="cancelled"), (Stop(),)


def restart(state: JobState, event: JobEvent, now: Millis) -> JobStep:
    """Run the job again after this node has restarted, unless the job was cancelled.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    if state.ending == "cancelled":
        return on_run_ended(state, OwnRunEnded(), now)
    return note(state, now, "node restarted"), (Run(),)


def on_run_ended(state: JobState, event: JobEvent, now: Millis) -> JobStep:
    """End a job that the requester's own node ran, with the result in `event` or with the reason why it has none.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    assert isinstance(event, OwnRunEnded)
    if state.ending == "cancelled":
        return _end_without_result(state, now, ending="cancelled", error="JobCancelled", detail=CANCELLED)
    if event.body is None:
        return _end_without_result(
            state, now, ending="failed", error="JobFailed", detail=f"this node could not run the job: {event.refusal}"
        )
    status = event.body.vote.status
    if status == RunStatus.WALL_CLOCK:
        return _end_without_result(
            state,
            now,
            ending="timed_out",
            error="RunTimeout",
            detail="the program timed out: it ran longer than its time limit",
        )
    if not is_votable(status):
        return _end_without_result(
            state, now, ending="failed", error="JobFailed", detail=f"the run ended with {status.replace('_', ' ')}"
        )
    return _finish(_record_result(state, event.body, now), now), ()


def _record_result(state: JobState, body: ClaimBody, now: Millis) -> JobState:
    """Return the job's state with `body`, the result of the node's own run, recorded as accepted and stored.

    `now` is the node's time in Unix milliseconds.
    """
    core = state.value.core
    tally = Tally(round=1, outcome="accepted", agreed=(core.node,), dissented=(), failed=(), silent=())
    state = with_round(state, msgspec.structs.replace(state.current, closed_ms=now, tally=tally))
    arrival = Arrival(member=core.node, result_digest=body.result_digest, log_digest=body.log_digest, stored=True)
    return replace(state, verdict=build_verdict(state, body), arrivals=(arrival,), decided_ms=now)


def build_verdict(state: JobState, body: ClaimBody | None) -> Verdict:
    """Return the verdict of a job that this node ran itself. It is accepted unless `body`, the run's result, is
    None."""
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


def _end_without_result(state: JobState, now: Millis, ending: Ending, error: str, detail: str) -> JobStep:
    """End a job that the requester's own node ran, without a result.

    `ending` is its final state, such as "failed". `error` is the name of the error class that the user gets, and
    `detail` is its message.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    state = note(replace(state, ending=ending, error=error, detail=detail), now, f"{error}: {detail}")
    return _finish(state, now), ()


def _finish(state: JobState, now: Millis) -> JobState:
    """Return the state of a job that this node ran itself, marked as done and without the key of its input.

    `now` is the node's time in Unix milliseconds.
    """
    return replace(state, stage="done", ended_ms=now, wraps=())
