"""Caches the small blobs of running jobs, and the programs in use, in a provider's memory."""

from __future__ import annotations

from cachetools import FIFOCache, LRUCache

from quorate.messaging.blob_pieces import PIECED_BLOB_BYTES_MAX
from quorate.model.claim import INLINE_BYTES_MAX
from quorate.model.units import Digest, NodeId
from quorate.node.node import Node

HELD_MAX = 1024
"""The capacity of the cache, in entries. A blob above INLINE_BYTES_MAX counts as several entries."""
SEEN_MAX = 1024
"""How many digests of larger blobs are remembered as being on disk."""


class BlobCache:
    def __init__(self, node: Node) -> None:
        self._node = node
        self._held = LRUCache[bytes, bytes](HELD_MAX, lambda data: max(1, len(data) / INLINE_BYTES_MAX))
        self._seen = FIFOCache[bytes, None](SEEN_MAX)

    def has(self, digest: Digest) -> bool:
        """Return whether the blob is known to be local. If it has since been lost, `get_or_fetch` fetches it again."""
        return digest in self._held or digest in self._seen or self._node.ports.blobs.small(digest) is not None

    def hold(self, digest: bytes, data: bytes) -> None:
        if len(data) <= INLINE_BYTES_MAX and digest not in self._held:
            self._held[digest] = data

    def hold_inline(self, digest: Digest, data: bytes) -> None:
        """Cache a blob that arrived together with a job's description."""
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
        """Return a blob. If it is missing or corrupt locally, fetch it from peers, trying `source` first."""
        data = await self.get(digest)
        if data is None:
            await self._node.fetcher.fetch((digest,), (source,), self._node.peers())
            data = await self.get(digest)
        return data
