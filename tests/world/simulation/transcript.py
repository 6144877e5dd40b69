"""A run as text: who said what to whom and when, what the requester's node made of it, what the ledger paid.

Statements of one kind that leave one node at one moment are one line. Heartbeats, offers, questions for standing offers
and the briefs beside assignments are left out.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from typing import Any, NamedTuple

from tests.world.simulation.clock import START_MS
from tests.world.simulation.world import World

from quorate.messaging.registry import VALUES, event_type
from quorate.model.agreement import EscrowOpened
from quorate.model.assignment import Ack
from quorate.model.claim import Opening, RoundClose
from quorate.model.history.ledger_events import WindowsOpened
from quorate.model.serialization.codec import decode
from quorate.model.settlement import Settlement
from quorate.model.signing.signed_statements import Envelope, Proven
from quorate.model.transaction import Answer
from quorate.model.units import NodeId

LEFT_OUT = frozenset({"hello", "ask_offer", "offer", "standing", "ask_standing", "brief"})
KINDS = VALUES | {"answer": Answer, "proven": Proven}


class Line(NamedTuple):
    """`what` begins with a star where it is no message."""

    at_ms: int
    source: str
    what: str
    targets: list[str]

    def __str__(self) -> str:
        arrow = f" -> {', '.join(sorted(self.targets))}" if self.targets else ""
        return f"{self.at_ms:7d}  {self.source}{arrow}  {self.what}"


class Transcript:
    """Listens from the moment it is made."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._names = {identity.node_id: name for name, identity in world.town.identities.items()}
        self._lines: list[Line] = []
        world.wire.taps.append(self._heard)

    def _heard(self, source: NodeId, target: NodeId, envelope: bytes) -> None:
        at_ms = int(1000 * asyncio.get_running_loop().time())
        opened = decode(envelope, Envelope)
        for said in (*opened.plain, *opened.leaves):
            if said.noun in LEFT_OUT:
                continue
            detail = self._detail(decode(said.body, KINDS[said.noun])) if said.noun in KINDS else ""
            key = (at_ms, self._names[source], f"{said.noun.replace('_', ' ')}{detail}")
            line = next((line for line in self._lines[-9:] if line[:3] == key), None)
            if line is None:
                line = Line(*key, [])
                self._lines.append(line)
            line.targets.append(self._names[target])

    def _detail(self, value: Any) -> str:
        if isinstance(value, Ack) and value.refusal:
            return f": {value.refusal}"
        if isinstance(value, Answer):
            return f": {value.status}"
        if isinstance(value, Opening):
            return f" of a vote for {value.body.vote.status} {value.body.vote.tag.hex()[:6]}"
        if isinstance(value, RoundClose):
            return f" of round {value.round}: {', '.join(self._names[member] for member in value.members)}"
        return f" {self._event(value.event)}" if isinstance(value, Proven) else ""

    def _event(self, body: bytes) -> str:
        kind = event_type(body)
        event: Any = decode(body, kind) if kind else None
        if isinstance(event, EscrowOpened):
            return f"escrow opened: {event.escrow_micro} micro-credits"
        if isinstance(event, WindowsOpened):
            return f"windows opened: {event.cause}"
        return f"settlement by {event.cause}" if isinstance(event, Settlement) else "registered"

    def _thoughts(self) -> Iterator[Line]:
        """The histories that nodes keep of their jobs, and what the ledger paid."""
        for state in self._world.jobs.states.values():
            for note in state.notes:
                yield Line(note.time_ms - START_MS, self._names[state.value.core.node], f"* {note.text}", [])
            end = f"* the job is {state.state.replace('_', ' ')}"
            yield Line(state.ended_ms - START_MS, self._names[state.value.core.node], end, [])
        for settled in self._world.money.settlements.values():
            paid = [f"{self._names[item.account]} {item.amount_micro} {item.reason}" for item in settled.payments]
            yield Line(settled.time_ms - START_MS, "sequencer", f"* pays {', '.join(paid)}", [])

    def text(self) -> str:
        """In order of time; at one moment what is thought stands before what is said."""
        lines = sorted((*self._thoughts(), *self._lines), key=lambda line: line.at_ms)
        text = "\n".join(map(str, lines)) + "\n"
        for key, name in self._names.items():
            text = text.replace(key.hex()[:8], name)
        return text
