"""Keeps small blobs of running jobs, and programs in use, in the memory of a provider."""

from __future__ import annotations

from cachetools import FIFOCache, LRUCache

from quorate.messaging.blob_pieces import PIECED_BLOB_BYTES_MAX
from quorate.model.claim import INLINE_BYTES_MAX
from quorate.model.units import Digest, NodeId
from quorate.node.node import Node

HELD_MAX = 1024
"""A blob above INLINE_BYTES_MAX takes more than one of these places."""
SEEN_MAX = 1024
"""Of how many larger blobs a provider remembers that they are on its disk."""


class BlobCache:
    """The blobs of one node, the small ones of them in memory."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._held = LRUCache[bytes, bytes](HELD_MAX, lambda data: max(1, len(data) / INLINE_BYTES_MAX))
        self._seen = FIFOCache[bytes, None](SEEN_MAX)

    def has(self, digest: Digest) -> bool:
        """Whether a run can surely have this blob without waiting for a peer. `get_or_fetch` mends it if that is no
        longer true."""
        return digest in self._held or digest in self._seen or self._node.ports.blobs.small(digest) is not None

    def hold(self, digest: bytes, data: bytes) -> None:
        """Keeps a blob in memory if it is small."""
        if len(data) <= INLINE_BYTES_MAX and digest not in self._held:
            self._held[digest] = data

    def hold_inline(self, digest: Digest, data: bytes) -> None:
        """Keep a blob that came with a brief."""
        if len(data) <= PIECED_BLOB_BYTES_MAX:
            self._held.setdefault(digest, data)

    def in_memory(self, digest: Digest) -> bytes | None:
        return self._held.get(digest)

    async def get(self, digest: Digest) -> bytes | None:
        held = self._held.get(digest)
        if held is not None:
            return held
        data = await self._node.ports.blobs.get(digest)
        if data is not None:
            self.hold(digest, data)
            self._seen.setdefault(digest, None)
        return data

    async def get_or_fetch(self, digest: Digest, source: NodeId) -> bytes | None:
        """The blob. If the local copy is corrupt, reading removes it, and the blob is fetched again, first from
        `source`."""
        data = await self.get(digest)
        if data is None:
            await self._node.fetcher.fetch((digest,), (source,), self._node.peers())
            data = await self.get(digest)
        return data
