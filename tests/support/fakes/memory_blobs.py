"""A blob store in memory, which keeps the contract of `FileBlobs`."""

from __future__ import annotations

from collections.abc import Sequence

from quorate.adapters.blobs import (
    BLOB_BYTES_MAX,
    check_blob,
    check_digest,
    check_range,
    check_size,
)
from quorate.crypto.digests import blob_digest
from quorate.errors import WorldError
from quorate.model.units import Digest


class MemoryBlobs:
    """Blobs in memory, for tests and simulation."""

    row_bytes_max = -1

    def __init__(self, *, blob_bytes_max: int = BLOB_BYTES_MAX) -> None:
        self._blobs: dict[bytes, bytes] = {}
        self._partial: dict[bytes, bytearray] = {}
        self._bytes_max = blob_bytes_max
        self._closed = False

    async def put(self, data: bytes) -> Digest:
        return (await self.put_many([data]))[0]

    async def put_many(self, blobs: Sequence[bytes]) -> list[Digest]:
        self._refuse_closed()
        for data in blobs:
            check_blob(data, self._bytes_max)
        found = [blob_digest(data) for data in blobs]
        self._blobs.update(zip(found, blobs, strict=True))
        return found

    async def get(self, digest: Digest) -> bytes | None:
        check_digest(digest)
        self._refuse_closed()
        data = self._blobs.get(digest)
        if data is not None and blob_digest(data) != digest:
            del self._blobs[digest]
            return None
        return data

    def small(self, digest: Digest) -> bytes | None:
        check_digest(digest)
        self._refuse_closed()
        return None

    async def has(self, digest: Digest) -> bool:
        check_digest(digest)
        self._refuse_closed()
        return digest in self._blobs

    async def read_range(self, digest: Digest, offset: int, size: int) -> bytes | None:
        size = check_range(digest, offset, size)
        self._refuse_closed()
        data = self._blobs.get(digest)
        return None if data is None else data[offset : offset + size]

    async def remove(self, *digests: Digest) -> None:
        self._refuse_closed()
        for digest in digests:
            check_digest(digest)
            self._blobs.pop(digest, None)
            self._partial.pop(digest, None)

    def received(self, digest: Digest) -> int:
        check_digest(digest)
        self._refuse_closed()
        return len(self._partial.get(digest, b""))

    async def append(self, digest: Digest, offset: int, data: bytes) -> int:
        check_range(digest, offset, 0)
        check_size(offset + len(data), self._bytes_max)
        if offset == self.received(digest):
            self._partial.setdefault(digest, bytearray()).extend(data)
        return self.received(digest)

    async def finish(self, digest: Digest, name: Digest | None = None) -> bool:
        check_digest(digest)
        self._refuse_closed()
        data = bytes(self._partial.pop(name or digest, b""))
        if blob_digest(data) != digest:
            return False
        self._blobs[digest] = data
        return True

    async def discard(self, digest: Digest) -> None:
        check_digest(digest)
        self._refuse_closed()
        self._partial.pop(digest, None)

    async def close(self) -> None:
        self._closed = True

    def _refuse_closed(self) -> None:
        if self._closed:
            raise WorldError("the blob store is closed", field="store")
