"""Reads the files of a data set from this machine, one chunk at a time, and seals them.

The first reading notes a digest of each chunk. Later readings seal a chunk only if it still has that digest. A key
belongs to the `fingerprint` of these digests, so it never seals two contents under one nonce, whatever happens to the
files.
"""

from __future__ import annotations

from bisect import bisect_right
from itertools import accumulate

from quorate.client.drafting.excluded_files import Sieve
from quorate.client.drafting.files import LocalFile, Named, listed, placed
from quorate.crypto.data_sealing import DataCipher
from quorate.crypto.digests import blob_digest, digest
from quorate.errors import InvalidField, TooLarge, UnreadableFile
from quorate.model.dataset import CHUNK_BYTES, DATA_BYTES_MAX, DataFile, chunk_count
from quorate.model.units import Digest


class DataSource:
    """A file, or the files of a folder. The guest sees them under the same paths as with `--file` and `--dir`."""

    def __init__(self, named: Named) -> None:
        self.origin = placed(named)[1]
        sieve = Sieve()
        self._found = listed((), [named], sieve) if self.origin.is_dir() else listed([named])
        self.left_out = tuple(sieve.left_out)
        self._written = [_written_ns(file) for file in self._found]
        self._starts = [0, *accumulate(file.size_bytes for file in self._found)]
        self._digests: list[Digest] = []
        self.files = tuple(DataFile(file.path, file.size_bytes) for file in self._found)
        self.size_bytes = self._starts[-1]
        self.chunks = chunk_count(self.size_bytes)
        if not self.size_bytes:
            raise InvalidField(f"{self.origin} is empty", field="data", fix="name a file or a folder with content")
        if self.size_bytes > DATA_BYTES_MAX:
            what = f"{self.origin} has {self.size_bytes:,} bytes"
            raise TooLarge(what, field="data", limit=f"{DATA_BYTES_MAX:,} bytes", fix="split it into several data sets")

    def note_next(self) -> None:
        """Reads the next chunk for the first time."""
        self._digests.append(blob_digest(self._read(len(self._digests))))

    def fingerprint(self) -> Digest:
        """Stands for the content, once all chunks are noted. It never leaves the client."""
        assert len(self._digests) == self.chunks
        for file, written_ns in zip(self._found, self._written, strict=True):
            if _written_ns(file) != written_ns:
                raise _changed(file.source)
        return digest("data content", *self._digests)

    def sealed(self, cipher: DataCipher, number: int) -> bytes:
        """Raises UnreadableFile if the chunk has changed since it was noted."""
        plaintext = self._read(number)
        if blob_digest(plaintext) != self._digests[number]:
            raise _changed(self.origin)
        return cipher.seal_chunk(number, plaintext)

    def _read(self, number: int) -> bytes:
        at = number * CHUNK_BYTES
        end = min(self.size_bytes, (number + 1) * CHUNK_BYTES)
        parts = []
        while at < end:
            place = bisect_right(self._starts, at) - 1
            size = min(end, self._starts[place + 1]) - at
            parts.append(_part(self._found[place], at - self._starts[place], size))
            at += size
        return b"".join(parts)


def _part(file: LocalFile, offset: int, size: int) -> bytes:
    try:
        with file.source.open("rb") as stream:
            stream.seek(offset)
            part = stream.read(size)
    except OSError as fault:
        raise UnreadableFile(f"{file.source}: {fault.strerror}", field="data", fix="make it readable") from None
    if len(part) != size:
        raise _changed(file.source)
    return part


def _written_ns(file: LocalFile) -> int:
    try:
        facts = file.source.stat()
    except OSError:
        raise _changed(file.source) from None
    if facts.st_size != file.size_bytes:
        raise _changed(file.source)
    return facts.st_mtime_ns


def _changed(what: object) -> UnreadableFile:
    fix = "wait until nothing writes to it, then add it again"
    return UnreadableFile(f"{what} changed while it was read", field="data", fix=fix)
