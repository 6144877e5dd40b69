"""Records each change of a job in the event feed. When the job is settled, also updates the job list, the counters and
the metrics, and records the job's trace."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import partial

from quorate.jobs.requester.state import JobState
from quorate.jobs.timeline import build_timeline, classify_vote
from quorate.model.outcome import ENDINGS
from quorate.model.responses.monitoring_views import StepView
from quorate.node.loop.loop_turn import Turn
from quorate.node.node import Node
from quorate.node.roles.requester.job_counters import add_to_counts, sums_of
from quorate.node.roles.requester.job_feed import Feed
from quorate.node.roles.requester.job_history import final_listing
from quorate.node.telemetry.spans import ROOT, Span


class JobEventRecorder:
    def __init__(self, node: Node) -> None:
        self._node = node
        self._last_fields: dict[bytes, tuple[object, ...]] = {}
        self.feed = Feed(node.expiry_index, node.ports.clock)
        # Start each series at zero, because Prometheus would otherwise miss its first increase.
        node.telemetry.count("quorate_streams", by=0)
        for ending in ENDINGS:
            node.telemetry.count("quorate_jobs_total", ending, by=0)

    def changed(self, state: JobState, turn: Turn) -> None:
        """Record the state if it has visibly changed. A settled job never changes again, so it is counted only once."""
        if (outline := _get_visible_fields(state)) == self._last_fields.get(state.job_id):
            return
        turn.put(self._last_fields, state.job_id, outline)
        self.feed.changed(state, turn)
        if state.stage == "done":
            turn.drop(self._last_fields, state.job_id)
            turn.save(*final_listing(state))
            turn.ended["counts", state.job_id] = partial(
                add_to_counts,
                self._node.expiry_index,
                state.job.signer,
                sums_of(state),
                self._node.ports.clock.now_ms(),
            )
            turn.after.append(partial(self._measure, state, build_timeline(state)))

    def _measure(self, state: JobState, steps: Sequence[StepView]) -> None:
        telemetry = self._node.telemetry
        telemetry.count("quorate_jobs_total", state.state)
        for step in steps[1:]:
            if step.state == "done":
                telemetry.observe("quorate_step_seconds", step.name, step.ended_ms - step.began_ms)
        if telemetry.traces(state.job_id):
            telemetry.add(_build_spans(state, steps))


def _get_visible_fields(state: JobState) -> tuple[object, ...]:
    """Return the fields that the job's view depends on. Timers are left out, so that retries wake no reader."""
    slots = state.current.slots if state.rounds else ()
    members = [(slot.started_ms, slot.committed_ms, slot.opened_ms, slot.gone, slot.away_ms) for slot in slots]
    return state.stage, state.ended_ms, state.error, state.detail, len(state.wraps), state.notes, members


def _build_spans(state: JobState, steps: Sequence[StepView]) -> Iterator[Span]:
    job, end = state.job_id, max(state.ended_ms, state.settled_ms)
    attributes = {"quorate.job": job.hex(), "quorate.end": state.state}
    yield Span(job, ROOT, b"", "job", state.submitted_ms, end, attributes, state.state != "completed")
    for step in steps:
        if step.began_ms:
            yield Span(
                job, step.name.encode(), ROOT, step.name, step.began_ms, step.ended_ms, {}, step.state == "failed"
            )
    for past in state.rounds:
        for slot in past.slots:
            attributes = {"quorate.member": slot.member.hex(), "quorate.vote": classify_vote(state, past, slot)}
            yield Span(job, slot.member, ROOT, "member", slot.assigned_ms, end, attributes, bool(slot.gone))
