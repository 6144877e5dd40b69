"""Asks peers for ranges of blobs and data sets, and learns how fast each peer answers.

A peer may announce a blob and never send it. So a download holds a place only while it asks for one range, and each
peer has a share of the places.
"""

from __future__ import annotations

import asyncio
from collections import Counter, deque
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from quorate.errors import QuorateError
from quorate.model.units import Digest, Millis, NodeId
from quorate.ports import Transport

PLACES = 8
"""How many ranges a node asks for at the same time."""
DEPTH = PLACES // 2
"""How many ranges of one download a fast peer is asked for at once, so that its link is never idle."""
FAST_S = 2.0
PATIENCE_S_MIN, PATIENCE_S_MAX = 10.0, 40.0
"""With 50 ms each way and 1 % loss, TCP may need 6 s for one range."""
PAUSE_S = 0.25


class DownloadPlaces:
    """Shares places among peers. A peer gets another place only while more are free than it holds. So one peer alone
    has half of them at most, and leaves some for others. If there is none, peers are served in rotation."""

    def __init__(self, places: int) -> None:
        self._free = places
        self._held: Counter[NodeId] = Counter()
        self._waiting: dict[NodeId, deque[asyncio.Future[None]]] = {}

    @asynccontextmanager
    async def of(self, peer: NodeId) -> AsyncIterator[None]:
        """Waits for a place of `peer`, and holds it."""
        called = asyncio.get_running_loop().create_future()
        self._waiting.setdefault(peer, deque()).append(called)
        self._call()
        try:
            await called
            yield
        finally:
            if called.done() and not called.cancelled():
                self._free += 1
                self._held[peer] -= 1
                if peer in self._waiting:  # it had its turn, so the others come first
                    self._waiting[peer] = self._waiting.pop(peer)
            self._call()

    def _call(self) -> None:
        """Gives free places to peers that wait."""
        for peer, line in list(self._waiting.items()):
            while line and line[0].cancelled():
                line.popleft()
            called = line and self._free > self._held[peer]
            if called:
                self._free -= 1
                self._held[peer] += 1
                line.popleft().set_result(None)
            if not line:
                del self._waiting[peer]


class PeerRanges:
    """`took_s` has the time of each peer's last whole range. On a slow link a question that is given up too early only
    adds load, because its answer still travels. So a slow peer gets more time, and one question at once."""

    def __init__(self, transport: Transport) -> None:
        self.took_s: dict[NodeId, float] = {}
        self._transport = transport

    def depth(self, peer: NodeId) -> int:
        return DEPTH if self.took_s.get(peer, FAST_S) < FAST_S else 1

    async def fetch(self, peer: NodeId, digest: Digest, offset: int, size: int) -> bytes | None:
        """As `Transport.fetch`."""
        now = asyncio.get_running_loop().time
        began, known_s = now(), self.took_s.get(peer, 0.0)
        patience_s = min(PATIENCE_S_MAX, max(PATIENCE_S_MIN, 3 * known_s))
        try:
            part = await self._transport.fetch(peer, digest, offset, size, Millis(int(1000 * patience_s)))
        except QuorateError:
            self.took_s[peer] = max(known_s, FAST_S, now() - began)
            raise
        if part is not None and len(part) == size:
            self.took_s[peer] = now() - began
        elif known_s > FAST_S:  # a short answer says little about speed, but the peer is back
            self.took_s[peer] = max(FAST_S, known_s / 2, now() - began)
        return part

    async def holds(self, peer: NodeId, digest: Digest) -> bool:
        """Whether the peer says that it has the blob. It is asked twice if it does not answer."""
        for _ in range(2):
            try:
                return await self._transport.fetch(peer, digest, 0, 1, Millis(int(500 * PATIENCE_S_MIN))) is not None
            except QuorateError:
                await asyncio.sleep(PAUSE_S)
        return False
