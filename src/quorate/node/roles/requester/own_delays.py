"""Keeps a stall of this node's disk or process from using up the time that members have to reveal and deliver."""

from __future__ import annotations

from dataclasses import dataclass
from functools import partial

from quorate.jobs.requester import lifecycle
from quorate.jobs.requester.rounds import postpone_deadlines
from quorate.jobs.requester.state import JobEvent, JobState, JobStep, Tick
from quorate.model.units import Millis
from quorate.node.loop_turn import Turn
from quorate.node.node import STALL_MS, Node


@dataclass
class _Close:
    """A RoundClose leaves only after its save, and has no `sent_ms` until then."""

    sent_ms: Millis | None = None


class OwnDelays:
    def __init__(self, node: Node) -> None:
        self._node = node
        self._closes: dict[bytes, _Close] = {}

    def note_state(self, state: JobState, turn: Turn) -> None:
        if state.stage != "opening":
            turn.drop(self._closes, state.job_id)
        elif state.job_id not in self._closes:
            close = _Close()
            turn.put(self._closes, state.job_id, close)
            turn.after.append(partial(self._note_sent, close))

    def _note_sent(self, close: _Close) -> None:
        close.sent_ms = self._node.now()

    def step(self, state: JobState, event: JobEvent, now: Millis) -> JobStep:
        """Advance the job. Before a timer applies, give the members back the time that this node has lost."""
        if isinstance(event, Tick) and state.stage in ("opening", "delivering"):
            late_ms = now - (lifecycle.deadline(state) or now)
            # After a pause, the node also needs a moment to read what has arrived meanwhile.
            lost_ms = late_ms + STALL_MS if late_ms > STALL_MS else 0
            if close := self._closes.get(state.job_id):
                lost_ms = max(lost_ms, (close.sent_ms or now) - state.current.closed_ms)
            if lost_ms:
                state = postpone_deadlines(state, lost_ms, now)
        return lifecycle.step(state, event, now)
