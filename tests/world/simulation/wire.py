"""What lies between the nodes of a world: messages are lost, doubled, reordered, delayed, cut off and altered.

`schedule` decides when a message arrives, and each node holds a `WireEnd`.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable, Iterable
from random import Random

from tests.world.simulation.schedule import Network
from tests.world.simulation.weather import FAIR, Weather
from tests.world.simulation.wire_end import MESSAGE, WireEnd

from quorate.errors import WorldError
from quorate.model.units import Millis, NodeId

Tap = Callable[[NodeId, NodeId, bytes], None]
"""Sees each envelope as it leaves: source, target, bytes."""
Meddler = Callable[[NodeId, NodeId, bytes], "bytes | None"]
"""What becomes of an envelope on its way: other bytes, or None when it is lost."""
FRAME_DELAY_S = 0.002


class Wire:
    """It keeps the time of the running loop. Taps hear what is sent, before anything happens to it."""

    def __init__(self, dice: Random) -> None:
        self.network = Network(FAIR.network, dice)
        self.taps: list[Tap] = []
        self.meddlers: list[Meddler] = []
        self.frame_meddler: Callable[[NodeId, NodeId, bytes], Iterable[bytes]] = lambda source, target, frame: [frame]
        """What arrives in place of a frame. Of the weather, frames feel only cuts."""
        self._frames: deque[tuple[NodeId, NodeId, bytes]] = deque()
        self.altered = 0
        self._alter_per_mille = 0
        self._dice = dice
        self._ends: dict[NodeId, WireEnd] = {}
        self._due = float("inf")
        self._reachable: dict[NodeId, tuple[int, frozenset[NodeId]]] = {}

    def end(self, node: NodeId) -> WireEnd:
        """A fresh end for a node that starts."""
        return WireEnd(self, node)

    def change(self, weather: Weather) -> None:
        """Holds for what is sent, and what arrives, from now on."""
        self.network.change(weather.network)
        self._alter_per_mille = weather.alter_per_mille

    # What an end asks for

    def join(self, node: NodeId, end: WireEnd) -> None:
        if node in self._ends:
            raise WorldError("a node of that id is already here", field="node", fix="kill the other one first")
        self._ends[node] = end
        self.network.restart(node)

    async def leave(self, node: NodeId) -> None:
        self._ends.pop(node, None)
        self.network.crash(node)

    def has(self, node: NodeId, end: WireEnd) -> bool:
        return self._ends.get(node) is end

    def reachable(self, node: NodeId) -> frozenset[NodeId]:
        version, found = self._reachable.get(node, (-1, frozenset()))
        if version != self.network.version:
            own = self._ends[node].members
            willing = [other for other, end in self._ends.items() if end.members is None or node in end.members]
            admitted = willing if own is None else own.intersection(willing) if node in own else ()
            found = self.network.reached_both_ways(node, admitted)
            self._reachable[node] = self.network.version, found
        return found

    def answering(self, node: NodeId, pattern: str) -> list[NodeId]:
        """Whom the mesh would pass a question of `node` to."""
        subject, reached = pattern.partition("/")[0], self.reachable(node)
        ends = (end for other, end in self._ends.items() if other in reached)
        return [end.node for end in ends if (subject == "*" or subject in end.topics) and end.replies_to(pattern)]

    def send(self, source: NodeId, target: NodeId, envelope: bytes) -> None:
        if envelope[:1] == MESSAGE:
            for tap in self.taps:
                tap(source, target, envelope[1:])
            for meddler in self.meddlers:
                changed = meddler(source, target, envelope[1:])
                if changed is None:
                    return
                envelope = MESSAGE + changed
        self.network.send(self._now_ms(), source, target, envelope)
        self._plan()

    def send_frame(self, source: NodeId, target: NodeId, frame: bytes) -> None:
        for arriving in self.frame_meddler(source, target, frame):
            if target in self.reachable(source):
                self._frames.append((source, target, arriving))
                asyncio.get_running_loop().call_later(FRAME_DELAY_S, self._deliver_frame)

    def _deliver_frame(self) -> None:
        source, target, frame = self._frames.popleft()
        if target in self._ends:
            self._ends[target].frames(source, frame)

    def slip(self, source: NodeId, target: NodeId, envelope: bytes) -> None:
        """A message that no tap hears: a lie to one node alone."""
        self.network.send(self._now_ms(), source, target, MESSAGE + envelope)
        self._plan()

    def arm(self, after_ms: Millis, reply: asyncio.Future[tuple[bytes, bytes]]) -> None:
        def expire() -> None:
            if not reply.done():
                reply.set_exception(TimeoutError())

        asyncio.get_running_loop().call_later(after_ms / 1000, expire)

    # Delivery

    def _now_ms(self) -> Millis:
        return Millis(int(1000 * asyncio.get_running_loop().time()))

    def _plan(self) -> None:
        due = self.network.next_at()
        if due is not None and due < self._due:
            self._due = due
            asyncio.get_running_loop().call_at(due / 1000 + 1e-6, self._deliver)

    def _deliver(self) -> None:
        self._due = float("inf")
        for delivery in self.network.deliveries(self._now_ms()):
            end = self._ends.get(delivery.target)
            if end is not None:
                end.receive(delivery.source, self._as_it_arrives(delivery.message))
        self._plan()

    def _as_it_arrives(self, message: bytes) -> bytes:
        if len(message) < 2 or self._dice.randrange(1000) >= self._alter_per_mille:
            return message
        self.altered += 1
        changed = bytearray(message)
        for _ in range(self._dice.randint(1, 3)):
            changed[self._dice.randrange(1, len(changed))] ^= 1 << self._dice.randrange(8)
        return bytes(changed)
