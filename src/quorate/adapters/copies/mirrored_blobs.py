"""Stores blobs on the node's disk, and mirrors each to a bucket in the background (docs/adr/dependencies.md).

A job waits for the bucket only if the disk has lost its blob. Disk and bucket are compared at each start. A removal is
recorded as a row until the bucket has applied it, because the blob would otherwise look lost and be restored.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Iterable, Sequence
from itertools import islice
from pathlib import Path

from quorate.adapters.blobs import BLOB_BYTES_MAX, BLOB_KIND, FileBlobs
from quorate.adapters.copies.s3 import Bucket
from quorate.errors import WorldError
from quorate.model.units import Digest
from quorate.ports import Row, Store

log = logging.getLogger("quorate.node")

REMOVAL_KIND = "copy_to_remove"  # the kind of the database rows that record pending removals from the bucket
AT_ONCE = 4  # how many blobs are copied or removed in parallel
RETRY_S = 3.0
FIRST_LIST_S = 5.0
"""For this long after the start, a read of a missing blob waits for the bucket's listing (see `_may_miss`)."""


class CopiedBlobs(FileBlobs):
    """Implements `Blobs`, `Downloads` and `Copies`."""

    def __init__(self, folder: Path, rows: Store, bucket: Bucket, *, blob_bytes_max: int = BLOB_BYTES_MAX) -> None:
        super().__init__(folder, rows=rows, blob_bytes_max=blob_bytes_max)
        self._store, self._bucket = rows, bucket
        self._removed = {Digest(key) for key, _ in rows.scan(REMOVAL_KIND)}
        self._pending = dict.fromkeys(self._removed)
        self._under_way: list[Digest] = []
        self._sizes: dict[Digest, int] = {}
        self._is_compared = False
        self._error = ""
        self._changed, self._may_miss = asyncio.Event(), asyncio.Event()
        self._fetching, self._removing = asyncio.Lock(), asyncio.Lock()

    def backlog(self) -> str:
        waiting = len(self._pending) + len(self._under_way)
        behind = f"{waiting} to copy or remove" if waiting else "" if self._is_compared else "not compared yet"
        return f"{behind}; {self._error}" if behind and self._error else behind

    async def keep_up(self) -> None:
        asyncio.get_running_loop().call_later(FIRST_LIST_S, self._may_miss.set)
        while True:
            try:
                await (self._sync_batch() if self._is_compared else self._compare())
                self._error = ""
            except WorldError as error:
                if not self._error:
                    log.warning("copying to the bucket is paused: %s", error)
                self._error = str(error)
                self._may_miss.set()
                await asyncio.sleep(RETRY_S)

    async def put_many(self, blobs: Sequence[bytes]) -> list[Digest]:
        digests = await super().put_many(blobs)
        await self._arrived(digests)
        return digests

    async def finish(self, digest: Digest, name: Digest | None = None) -> bool:
        if is_whole := await super().finish(digest, name):
            await self._arrived([digest])
        return is_whole

    async def get(self, digest: Digest) -> bytes | None:
        data = await super().get(digest)
        return await super().get(digest) if data is None and await self._fetch_copy(digest) else data

    async def has(self, digest: Digest) -> bool:
        return await super().has(digest) or await self._fetch_copy(digest)

    async def read_range(self, digest: Digest, offset: int, size: int) -> bytes | None:
        part = await super().read_range(digest, offset, size)
        if part is None and await self._fetch_copy(digest):
            return await super().read_range(digest, offset, size)
        return part

    async def remove(self, *digests: Digest) -> None:
        async with self._removing:
            await super().remove(*digests)
            self._removed.update(digests)
            self._enqueue(digests)
            await self._store.save([Row(REMOVAL_KIND, digest, b"1") for digest in digests])

    def _enqueue(self, digests: Iterable[Digest]) -> None:
        self._pending |= dict.fromkeys(digests)
        self._changed.set()

    async def _arrived(self, digests: Sequence[Digest]) -> None:
        self._enqueue(digest for digest in digests if digest not in self._sizes)
        await self._forget_removals(digests)

    async def _forget_removals(self, digests: Sequence[Digest]) -> None:
        if noted := self._removed.intersection(digests):
            self._removed -= noted
            await self._store.save([Row(REMOVAL_KIND, digest, None) for digest in noted])

    async def _compare(self) -> None:
        self._sizes = await self._bucket.sizes()
        self._may_miss.set()
        here, after = await self._away(self._files.digests), b""
        while page := [Digest(key) for key, _ in self._store.scan(BLOB_KIND, after=after, limit=256)]:
            here += page
            after = page[-1]
            await asyncio.sleep(0)
        self._enqueue(digest for digest in here if digest not in self._sizes)
        self._is_compared = True

    async def _sync_batch(self) -> None:
        """Sync a batch. A blob that changes meanwhile is queued again, and one that fails moves to the queue's end."""
        while not self._pending:
            self._changed.clear()
            await self._changed.wait()
        self._under_way = list(islice(self._pending, AT_ONCE))
        for digest in self._under_way:
            del self._pending[digest]
        ends = await asyncio.gather(*map(self._sync_blob, self._under_way), return_exceptions=True)
        self._enqueue(digest for digest, error in zip(self._under_way, ends, strict=True) if error)
        self._under_way = []
        if error := next(filter(None, ends), None):
            raise error

    async def _sync_blob(self, digest: Digest) -> None:
        if digest in self._removed:
            self._sizes.pop(digest, None)
            await self._bucket.remove(digest)
            await self._forget_removals([digest])
        elif digest not in self._sizes and (data := await super().get(digest)) is not None:
            await self._bucket.put(digest, data)
            self._sizes[digest] = len(data)

    def _has_copy(self, digest: Digest) -> bool:
        return digest in self._sizes and digest not in self._removed

    async def _fetch_copy(self, digest: Digest) -> bool:
        """Restore a lost blob from the bucket, and return whether it is on disk now. Bucket errors are suppressed,
        because they would be taken for disk errors, which stop the node."""
        await self._may_miss.wait()
        if self._has_copy(digest):
            async with self._fetching:
                with contextlib.suppress(WorldError):
                    await self._fetch(digest)
        return await super().has(digest)

    async def _fetch(self, digest: Digest) -> None:
        if await super().has(digest) or not self._has_copy(digest):
            return
        data = await self._bucket.get(digest, min(self._sizes[digest], self._bytes_max))
        if data is None or await self._digest(data) != digest:
            log.warning("the copy of blob %s is missing or corrupt", digest.hex()[:8])
            self._sizes.pop(digest, None)
            return
        async with self._removing:
            if self._has_copy(digest):
                await super().put_many([data])
