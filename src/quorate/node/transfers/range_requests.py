"""Requests ranges of blobs and data sets from peers, and measures their speed. A peer may announce a blob and never
send it, so a download holds a *place* (a request slot) for one range at a time, and each peer gets only a share."""

from __future__ import annotations

import asyncio
from collections import Counter, deque
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from quorate.errors import QuorateError
from quorate.model.units import Digest, Millis, NodeId
from quorate.ports import Transport

PLACES = 8
"""The number of range requests that a node has in flight at once."""
DEPTH = PLACES // 2
"""The number of concurrent requests to a fast peer for one download, so that its link is never idle."""
FAST_S = 2.0  # a peer is fast if its last full range took less than this
VERY_FAST_S = FAST_S / 4
"""Such a peer is still fast with three times as many requests. If many nodes share its link, their ranges take longer,
and they request fewer again, which limits the peer's backlog."""
PATIENCE_S_MIN, PATIENCE_S_MAX = 10.0, 40.0
"""The bounds of a request's timeout. With 50 ms each way and 1 % loss, TCP may need 6 s for one range."""
PAUSE_S = 0.25


class DownloadPlaces:
    """Shares request slots among peers. A peer gets another only while more are free than it already holds, so no peer
    has more than half of them. Waiting peers are served in rotation."""

    def __init__(self, places: int) -> None:
        self._free = places
        self._held: Counter[NodeId] = Counter()
        self._waiting: dict[NodeId, deque[asyncio.Future[None]]] = {}

    @asynccontextmanager
    async def of(self, peer: NodeId) -> AsyncIterator[None]:
        """Wait for a slot for `peer`, and hold it for the duration of the context."""
        granted = asyncio.get_running_loop().create_future()
        self._waiting.setdefault(peer, deque()).append(granted)
        self._grant_free_places()
        try:
            await granted
            yield
        finally:
            if granted.done() and not granted.cancelled():
                self._free += 1
                self._held[peer] -= 1
                if peer in self._waiting:  # move the peer to the end of the queue
                    self._waiting[peer] = self._waiting.pop(peer)
            self._grant_free_places()

    def _grant_free_places(self) -> None:
        for peer, queue in list(self._waiting.items()):
            while queue and queue[0].cancelled():
                queue.popleft()
            granted = queue and self._free > self._held[peer]
            if granted:
                self._free -= 1
                self._held[peer] += 1
                queue.popleft().set_result(None)
            if not queue:
                del self._waiting[peer]


class PeerRanges:
    """Fetches ranges, and keeps the duration of each peer's last full range in `took_s`. A slow peer gets a longer
    timeout and one request at a time, because giving up early only adds load: the response is still in transit."""

    def __init__(self, transport: Transport) -> None:
        self.took_s: dict[NodeId, float] = {}
        self._transport = transport

    def depth(self, peer: NodeId) -> int:
        return DEPTH if self.took_s.get(peer, FAST_S) < FAST_S else 1

    def is_very_fast(self, peer: NodeId) -> bool:
        return self.took_s.get(peer, FAST_S) < VERY_FAST_S

    async def fetch(self, peer: NodeId, digest: Digest, offset: int, size: int) -> bytes | None:
        """Call `Transport.fetch` with a timeout that suits the peer, and record the duration."""
        now = asyncio.get_running_loop().time
        began, known_s = now(), self.took_s.get(peer, 0.0)
        timeout_s = min(PATIENCE_S_MAX, max(PATIENCE_S_MIN, 3 * known_s))
        try:
            part = await self._transport.fetch(peer, digest, offset, size, Millis(int(1000 * timeout_s)))
        except QuorateError:
            self.took_s[peer] = max(known_s, FAST_S, now() - began)
            raise
        if part is not None and len(part) == size:
            self.took_s[peer] = now() - began
        elif known_s > FAST_S:  # a short range is a poor measure, but shows that the peer is back
            self.took_s[peer] = max(FAST_S, known_s / 2, now() - began)
        return part

    async def holds(self, peer: NodeId, digest: Digest) -> bool:
        """Return whether the peer claims to have the blob. Retry once if it does not respond."""
        for _ in range(2):
            try:
                return await self._transport.fetch(peer, digest, 0, 1, Millis(int(500 * PATIENCE_S_MIN))) is not None
            except QuorateError:
                await asyncio.sleep(PAUSE_S)
        return False
