"""Records a tracing span for each stage of a provider's job (a *lease*), under the provider's span in the trace."""

from __future__ import annotations

from functools import partial

from quorate.jobs.member.state import LeaseState
from quorate.node.loop.loop_turn import Turn
from quorate.node.node import Node
from quorate.node.telemetry.spans import Span


class LeaseSpans:
    def __init__(self, node: Node) -> None:
        self._node = node
        self._entered: dict[bytes, LeaseState] = {}

    def changed(self, key: bytes, state: LeaseState, turn: Turn) -> None:
        telemetry, own, before = self._node.telemetry, self._node.node_id, self._entered.get(key)
        if not telemetry.one_in or (before and before.stage == state.stage):
            return
        if before:
            turn.drop(self._entered, key)
            span_key = own + f"{before.stage} {before.since_ms}".encode()
            span = Span(before.terms.job, span_key, own, before.stage, before.since_ms, self._node.now())
            turn.after.append(partial(telemetry.add, [span]))
        # Do not trace a new or refused lease, because its job description has not been validated.
        if state.stage not in ("new", "done") and not state.refusal and telemetry.traces(state.terms.job):
            turn.put(self._entered, key, state)
