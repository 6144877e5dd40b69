"""Reads the files of a data set from this machine, one chunk at a time, and seals them.

The first pass records each chunk's digest. Later passes seal a chunk only if it still has that digest. A key is tied to
the `fingerprint` of these digests, so two different plaintexts never leave this process under the same key and nonce,
even if the files change. Several threads may work on different chunks at once.
"""

from __future__ import annotations

import os
from bisect import bisect_right
from collections.abc import Sequence
from itertools import accumulate

from quorate.crypto.data_sealing import DataCipher
from quorate.crypto.digests import blob_digest, digest
from quorate.errors import InvalidField, TooLarge, UnreadableFile
from quorate.execute.trees.input_trees import list_empty_folders
from quorate.model.job_parts.dataset import CHUNK_BYTES, DATA_BYTES_MAX, DataFile, chunk_count
from quorate.model.runs.large_files import LocalFile
from quorate.model.units import DIGEST_BYTES, Digest
from quorate.scripts.excluded_files import Sieve
from quorate.scripts.job_files import Named, listed, placed

NO_FINGERPRINT = Digest(bytes(DIGEST_BYTES))
"""Matches no content, so that `add` never seals files with the key of a granted set or of a result."""


class DataSource:
    """Reads and seals the files of one data set, which must keep their size and modification time. `origin` names them
    in messages, and `left_out` lists the files beside them that were excluded. Any edit of a file changes `stamp`."""

    def __init__(self, found: Sequence[LocalFile], origin: str, left_out: Sequence[str] = ()) -> None:
        self.origin = origin
        self.left_out = tuple(left_out)
        self.empty_folders: tuple[str, ...] = ()
        self._found = found
        self._starts = [0, *accumulate(file.size_bytes for file in found)]
        self._digests: dict[int, Digest] = {}
        self.files = tuple(DataFile(file.path, file.size_bytes) for file in found)
        self.size_bytes = self._starts[-1]
        self.chunks = chunk_count(self.size_bytes)
        if not self.size_bytes:
            raise InvalidField(f"{origin} is empty", field="data", fix="pass a file or a directory that is not empty")
        if self.size_bytes > DATA_BYTES_MAX:
            what = f"{origin} has {self.size_bytes:,} bytes, which is too large for one data set"
            raise TooLarge(what, field="data", limit=f"{DATA_BYTES_MAX:,} bytes", fix="split it into several data sets")
        self.stamp = digest("data content", *(_stamp_file(file.source) for file in found))
        self.require_unchanged()

    def note(self, number: int) -> bytes:
        """Read a chunk for the first time, record its digest, and return its plaintext."""
        plaintext = self._read(number)
        self._digests[number] = blob_digest(plaintext)
        return plaintext

    def fingerprint(self) -> Digest:
        """Return a digest of the content, after `note` has read every chunk. The digest never leaves the client."""
        self.require_unchanged()
        return digest("data content", *(self._digests[number] for number in range(self.chunks)))

    def sealed(self, cipher: DataCipher, number: int) -> bytes:
        """Read and seal a chunk. Raises UnreadableFile if it has changed since `note` read it."""
        plaintext = self._read(number)
        if blob_digest(plaintext) != self._digests[number]:
            raise _changed_error(self.origin)
        return cipher.seal_chunk(number, plaintext)

    def require_unchanged(self) -> None:
        """Raise UnreadableFile if the size or modification time of a file has changed."""
        for file in self._found:
            if _size_and_time(file.source) != (file.size_bytes, file.modified_ns):
                raise _changed_error(file.source)

    def _read(self, number: int) -> bytes:
        at = number * CHUNK_BYTES
        end = min(self.size_bytes, (number + 1) * CHUNK_BYTES)
        parts = []
        while at < end:
            place = bisect_right(self._starts, at) - 1
            size = min(end, self._starts[place + 1]) - at
            parts.append(_read_part(self._found[place], at - self._starts[place], size))
            at += size
        return b"".join(parts)


def open_source(named: Named) -> DataSource:
    """Return the source for a file or directory. The guest sees the same paths as with `--file` and `--dir`."""
    origin = placed(named)[1]
    sieve = Sieve()
    found = listed((), [named], sieve) if origin.is_dir() else listed([named])
    files = [LocalFile(one.path, str(one.source), one.size_bytes, _size_and_time(one.source)[1]) for one in found]
    source = DataSource(files, str(origin), sieve.left_out)
    source.empty_folders = tuple(list_empty_folders(sieve.folders, (file.path for file in files)))
    return source


def _read_part(file: LocalFile, offset: int, size: int) -> bytes:
    try:
        with open(file.source, "rb") as stream:
            stream.seek(offset)
            part = stream.read(size)
    except OSError as error:
        raise UnreadableFile(f"{file.source}: {error.strerror}", field="data", fix="make the file readable") from None
    if len(part) != size:
        raise _changed_error(file.source)
    return part


def _size_and_time(source: str | os.PathLike[str]) -> tuple[int, int]:
    facts = _stat(source)
    return facts.st_size, facts.st_mtime_ns


def _stamp_file(source: str) -> bytes:
    """`cp -p` and `rsync -t` keep the time of modification, but cannot set the time of the last change."""
    facts = _stat(source)
    return f"{facts.st_ino} {facts.st_mtime_ns} {facts.st_ctime_ns}".encode()


def _stat(source: str | os.PathLike[str]) -> os.stat_result:
    try:
        return os.stat(source)
    except OSError:
        raise _changed_error(source) from None


def _changed_error(what: object) -> UnreadableFile:
    fix = "wait until nothing writes to it, then try again"
    return UnreadableFile(f"{what} changed while it was read", field="data", fix=fix)
