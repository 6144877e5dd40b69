"""The blob store that a node's roles and API use. It records each use of a blob in the expiry index.

So an upload or a partial download expires even if no job ever refers to it. And a blob that was reported as present
stays for at least a day.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from quorate.crypto.digests import blob_digest
from quorate.model.units import Digest
from quorate.node.retention.expiry_index import ExpiryIndex, blob_things
from quorate.node.retention.sweeper import Sweeper
from quorate.node.transfers.blob_fetcher import BlobStore

ASKED_DAYS = 1  # the lifetime after a `get` or `has`


class DatedBlobs:
    """Wraps a `BlobStore` to track expiry. `save_soon` requests a save of the expiry dates of new blobs."""

    def __init__(
        self, store: BlobStore, expiry_index: ExpiryIndex, sweeper: Sweeper, save_soon: Callable[[], None]
    ) -> None:
        self.row_bytes_max = -1  # no blob is put in order with the saves of rows: a put may await the sweeper
        self._store = store
        self._expiry_index = expiry_index
        self._sweeper = sweeper
        self._save_soon = save_soon

    async def _use(self, digests: Sequence[Digest], days: int) -> None:
        """Extend the blobs' lifetime and await any running deletion, so that each is then either absent or kept."""
        self._expiry_index.use(blob_things(digests), days)
        await self._sweeper.until_gone(digests)

    async def _arriving(self, digests: Sequence[Digest]) -> None:
        self._save_soon()
        await self._use(digests, self._expiry_index.usual_days)

    async def put(self, data: bytes) -> Digest:
        return (await self.put_many([data]))[0]

    async def put_many(self, blobs: Sequence[bytes]) -> list[Digest]:
        await self._arriving([blob_digest(data) for data in blobs])
        return await self._store.put_many(blobs)

    async def get(self, digest: Digest) -> bytes | None:
        await self._use([digest], ASKED_DAYS)
        return await self._store.get(digest)

    async def has(self, digest: Digest) -> bool:
        await self._use([digest], ASKED_DAYS)
        return await self._store.has(digest)

    def small(self, digest: Digest) -> bytes | None:
        """Return the blob if it is stored as an intact database row and is not being deleted, or else None."""
        return None if digest in self._sweeper.leaving else self._store.small(digest)

    async def read_range(self, digest: Digest, offset: int, size: int) -> bytes | None:
        """Read a range without extending the blob's lifetime. Otherwise peers could keep the disk full by reading."""
        return await self._store.read_range(digest, offset, size)

    async def remove(self, *digests: Digest) -> None:
        await self._store.remove(*digests)

    def received(self, digest: Digest) -> int:
        return self._store.received(digest)

    async def append(self, digest: Digest, offset: int, data: bytes) -> int:
        await self._arriving([digest])
        return await self._store.append(digest, offset, data)

    async def finish(self, digest: Digest, name: Digest | None = None) -> bool:
        if name:
            await self._arriving([digest])
        return await self._store.finish(digest, name)

    async def discard(self, digest: Digest) -> None:
        await self._store.discard(digest)
