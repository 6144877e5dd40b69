"""Notes the jobs of a `map` until it has ended, so that the same `map` after Ctrl-C or a kill finds them again."""

from __future__ import annotations

import contextlib
import os
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Annotated, BinaryIO, Generic, Protocol, TypeVar

import msgspec

from quorate.files.private import FILE_MODE, make_private_folder, world_error

KEPT_S = 7 * 24 * 3_600


class JournalEntry(msgspec.Struct, frozen=True):
    """`part` is a digest of code, files and calls. Its job has the client key `key`, and so many `chunks`: 0 if each
    call is an element. It `is_shrunk` if low credits have cut its fuel. With `--each`, a part is one file,
    and `element` is its place in the job."""

    part: str
    key: str
    chunks: Annotated[int, msgspec.Meta(ge=0)]
    is_native: bool = False
    is_shrunk: bool = False
    element: Annotated[int, msgspec.Meta(ge=0)] = 0


class _OfPart(Protocol):
    @property
    def part(self) -> str: ...


_Entry = TypeVar("_Entry", bound=_OfPart)


class Journal(Generic[_Entry]):
    """A file with a line for each entry. `earlier` has the last entry of each part that an earlier run has written.

    Journals in the same directory are removed if nobody has written to them for `kept_s`. Unless the journal
    `is_shared`, it reads as empty while another process writes to it: an equal map keeps its jobs to itself.
    """

    def __init__(self, path: Path, entry_type: type[_Entry], kept_s: int, *, is_shared: bool = False) -> None:
        self._path = path
        self._unwritten: list[_Entry] = []
        self._file: BinaryIO | None = None
        self.earlier: dict[str, _Entry] = {}
        for other in path.parent.glob("*"):
            with contextlib.suppress(FileNotFoundError):
                if other.stat().st_mtime < time.time() - kept_s:
                    other.unlink()
        for line in self._read_lines(is_shared=is_shared):
            with contextlib.suppress(msgspec.DecodeError, UnicodeDecodeError):  # a kill may cut a line
                entry = msgspec.json.decode(line, type=entry_type)
                self.earlier[entry.part] = entry

    def _read_lines(self, *, is_shared: bool) -> list[bytes]:
        import fcntl

        with contextlib.suppress(FileNotFoundError, BlockingIOError), self._path.open("rb") as file:
            if not is_shared:
                fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
            return file.readlines()
        return []

    @contextlib.contextmanager
    def writing(self) -> Iterator[None]:
        """Entries reach the disk only within this."""
        import fcntl

        try:
            make_private_folder(self._path.parent)
            descriptor = os.open(self._path, os.O_RDWR | os.O_APPEND | os.O_CREAT, FILE_MODE)
        except OSError as fault:
            raise world_error(fault, self._path, "write") from None
        with open(descriptor, "ab", buffering=0) as self._file:
            fcntl.flock(descriptor, fcntl.LOCK_SH)
            self.add()
            yield

    def add(self, *entries: _Entry) -> None:
        self._unwritten += entries
        if self._file is None or self._file.closed:
            return
        try:
            self._file.write(b"".join(b"\n" + msgspec.json.encode(entry) for entry in self._unwritten))
        except OSError as fault:
            raise world_error(fault, self._path, "write") from None
        self._unwritten.clear()

    def remove(self) -> None:
        self.earlier.clear()
        self._unwritten.clear()
        self._path.unlink(missing_ok=True)


class MapJournal(Journal[JournalEntry]):
    """The jobs that were submitted."""

    def __init__(self, path: Path, *, is_shared: bool = False) -> None:
        super().__init__(path, JournalEntry, KEPT_S, is_shared=is_shared)
