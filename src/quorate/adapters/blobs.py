"""Stores blobs in files, by their BLAKE3 digest. A file is written under a temporary name and then renamed.

Files are synced in groups. A single file needs two syncs, one for its content and one for its directory, but a group
shares the file system's journal commits. Small blobs can instead be rows of the node's Store, and share its commits. On
ext4, one row of 4 KiB costs a third of one file, and 256 rows cost a tenth of 256 files.

A whole blob is checked against its digest each time it is read. A range cannot be checked, because the digest covers
only the whole blob. So check the whole blob after collecting its ranges, as `finish` does.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from itertools import groupby
from pathlib import Path
from typing import Any, TypeVar

from quorate.adapters.blob_folder import BlobFolder, Put
from quorate.adapters.group_commit import GroupWriter
from quorate.crypto.digests import blob_digest
from quorate.errors import InvalidField, TooLarge, WorldError
from quorate.model.units import DIGEST_BYTES, MIB, Digest
from quorate.ports import Row, Store

BLOB_BYTES_MAX = 256 * MIB
ROW_BLOB_BYTES_MAX = 32 * 1024
RANGE_BYTES_MAX = 4 * MIB
BLOB_KIND = "blob"  # the kind of the database rows that hold small blobs
_INLINE_BYTES_MAX = 256 * 1024  # larger blobs are hashed in another thread
_DISK_THREADS = 4

T = TypeVar("T")


def check_digest(digest: bytes) -> None:
    if type(digest) is not bytes or len(digest) != DIGEST_BYTES:
        raise InvalidField(
            "a stored blob is identified by its hash, but the value is not a valid digest",
            field="digest",
            limit=f"{DIGEST_BYTES} bytes",
        )


def check_range(digest: bytes, offset: int, size: int) -> int:
    """Validate a byte range, and return its size capped at RANGE_BYTES_MAX."""
    check_digest(digest)
    if offset < 0 or size < 0:
        raise InvalidField(
            f"the byte range is invalid (offset {offset}, size {size}) for reading a stored blob",
            field="range",
            limit="not negative",
        )
    return min(size, RANGE_BYTES_MAX)


def check_size(size: int, bytes_max: int) -> None:
    if size > bytes_max:
        raise TooLarge(
            f"the blob is too large ({size} bytes)",
            field="blob",
            limit=f"{bytes_max} bytes",
            fix="split it into smaller blobs",
        )


def check_blob(data: bytes, bytes_max: int) -> None:
    if type(data) is not bytes:  # a mutable buffer could change after its digest was computed
        raise InvalidField(f"a {type(data).__name__}", field="blob", limit="bytes")
    check_size(len(data), bytes_max)


_Work = Put | Callable[[], Any]


class FileBlobs:
    """Stores blobs in `folder`, and those of at most `row_blob_bytes_max` bytes in `rows`, which the caller must close.

    `append` adds the ranges of a download in order. Downloads survive a restart, but are synced only by `finish`, which
    checks the digest. If a power cut damaged a download, `finish` discards it, and it is fetched again.
    """

    def __init__(
        self,
        folder: Path,
        *,
        rows: Store | None = None,
        blob_bytes_max: int = BLOB_BYTES_MAX,
        row_blob_bytes_max: int = ROW_BLOB_BYTES_MAX,
    ) -> None:
        self._rows = rows
        self.row_bytes_max = row_blob_bytes_max if rows is not None else -1
        self._bytes_max = blob_bytes_max
        self._files = BlobFolder(folder)
        self._putting: set[Digest] = set()
        self._pool = ThreadPoolExecutor(_DISK_THREADS, thread_name_prefix="blobs")
        self._writer: GroupWriter[_Work, Any] = GroupWriter("blobs", self._commit)
        self._closed = False

    async def put(self, data: bytes) -> Digest:
        return (await self.put_many([data]))[0]

    async def put_many(self, blobs: Sequence[bytes]) -> list[Digest]:
        """Store the blobs durably, and return their digests in order. After an error, some may be stored."""
        self._refuse_closed()
        for data in blobs:
            check_blob(data, self._bytes_max)
        puts = [Put(await self._digest(data), data) for data in blobs]
        small = [put for put in puts if len(put.data) <= self.row_bytes_max]
        large = [put for put in puts if len(put.data) > self.row_bytes_max]
        if not large:
            await self._put_rows(small)  # awaited directly, so that the rows are queued before any later save
        else:
            waits = [self._writer.submit(put, len(put.data)) for put in large]
            await asyncio.gather(self._put_rows(small), *waits)
        return [put.digest for put in puts]

    async def get(self, digest: Digest) -> bytes | None:
        check_digest(digest)
        self._refuse_closed()
        data = self._row(digest)
        if data is not None:
            if blob_digest(data) == digest:
                return data
            await self._remove_row(digest)
        data = await self._away(lambda: self._files.read(digest))
        if data is None or await self._digest(data) == digest:
            return data
        # Check again in the writer's thread, because a good copy may have replaced the corrupt one meanwhile.
        await self._writer.submit(lambda: self._files.remove_corrupt(digest), 0)
        return None

    def small(self, digest: Digest) -> bytes | None:
        """Return the blob if it is stored as an intact row, and otherwise None. Only `get` removes a corrupt row."""
        check_digest(digest)
        self._refuse_closed()
        data = self._row(digest)
        return data if data is not None and blob_digest(data) == digest else None

    async def has(self, digest: Digest) -> bool:
        check_digest(digest)
        self._refuse_closed()
        return self._row(digest) is not None or self._files.path(digest).exists()

    async def read_range(self, digest: Digest, offset: int, size: int) -> bytes | None:
        """Return up to `size` bytes from `offset`, capped at RANGE_BYTES_MAX. The digest is not checked."""
        size = check_range(digest, offset, size)
        self._refuse_closed()
        data = self._row(digest)
        return self._files.read_range(digest, offset, size) if data is None else data[offset : offset + size]

    async def remove(self, *digests: Digest) -> None:
        for digest in digests:
            check_digest(digest)
        self._refuse_closed()
        # Files first: on a full disk, the store needs room to delete a row.
        await self._writer.submit(lambda: self._files.remove(digests), 0)
        if self._rows is not None:
            await self._rows.save([Row(BLOB_KIND, digest, None) for digest in digests])

    def received(self, digest: Digest) -> int:
        """Return how many bytes of a download have arrived, which is the offset of the next range."""
        check_digest(digest)
        self._refuse_closed()
        return self._files.received(digest)

    async def append(self, digest: Digest, offset: int, data: bytes) -> int:
        """Add `data` to a download if it starts at the download's end. Return the offset of the next range."""
        check_range(digest, offset, 0)
        check_size(offset + len(data), self._bytes_max)
        return int(await self._writer.submit(lambda: self._files.append(digest, offset, data), len(data)))

    async def finish(self, digest: Digest, name: Digest | None = None) -> bool:
        """Store a complete download as a blob and return True, or discard it and return False if its digest differs."""
        check_digest(digest)
        return bool(await self._writer.submit(lambda: self._files.finish(digest, name or digest), 0))

    async def discard(self, digest: Digest) -> None:
        check_digest(digest)
        await self._writer.submit(lambda: self._files.discard(digest), 0)

    async def close(self) -> None:
        await self._writer.close()
        if not self._closed:
            self._closed = True
            self._pool.shutdown()
            self._files.close()

    async def _digest(self, data: bytes) -> Digest:
        if len(data) <= _INLINE_BYTES_MAX:
            return blob_digest(data)
        return await self._away(lambda: blob_digest(data))

    async def _away(self, work: Callable[[], T]) -> T:
        return await asyncio.get_running_loop().run_in_executor(self._pool, work)

    def _row(self, digest: Digest) -> bytes | None:
        return None if self._rows is None else self._rows.load(BLOB_KIND, digest)

    async def _put_rows(self, puts: Sequence[Put]) -> None:
        if self._rows is None or not puts:
            return
        found = {put.digest for put in puts}
        self._putting |= found
        try:
            await self._rows.save([Row(BLOB_KIND, put.digest, put.data) for put in puts])
        finally:
            self._putting -= found

    async def _remove_row(self, digest: Digest) -> None:
        # Skip the delete while a `put` is repairing the row, or it would remove the repaired row.
        if self._rows is not None and digest not in self._putting:
            await self._rows.save([Row(BLOB_KIND, digest, None)])

    def _commit(self, works: list[_Work]) -> Sequence[Any]:
        """Run a batch in the writer thread. Consecutive puts share their syncs; everything else runs one by one."""
        answers: list[Any] = []
        for are_puts, run in groupby(works, lambda work: isinstance(work, Put)):
            group: list[Any] = list(run)
            answers.extend(self._files.put(group, self._pool) if are_puts else map(self._files.attempt, group))
        return answers

    def _refuse_closed(self) -> None:
        if self._closed:
            raise WorldError(
                "the blob store is closed, so the node can no longer read or write stored files", field="store"
            )
