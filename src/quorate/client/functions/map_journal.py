"""Records the jobs of an unfinished `map`, so that the same `map` can resume them after Ctrl-C or a kill."""

from __future__ import annotations

import contextlib
import os
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Annotated, BinaryIO, Generic, Protocol, TypeVar

import msgspec

from quorate.files.operating_system import open_locked
from quorate.files.private import make_private_folder, world_error

KEPT_S = 7 * 24 * 3_600


class JournalEntry(msgspec.Struct, frozen=True):
    """One submitted job. `part` is a digest of its code, files and calls, and `key` is its idempotency key. `chunks`
    counts its groups of calls, and is 0 if each call is an array element. `is_shrunk` is set if a low balance reduced
    its fuel. With `--each`, a part is one file, and `element` is that file's index in the job."""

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
    """An append-only file with one line per entry. `earlier` has the last entry of each part from earlier runs.

    Opening it deletes the journals in its directory that are unchanged for `kept_s`. Unless `is_shared` is set, it
    reads as empty while another process writes to it, so that two equal maps running at once do not share jobs.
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
            with contextlib.suppress(msgspec.DecodeError, UnicodeDecodeError):  # a kill may truncate a line
                entry = msgspec.json.decode(line, type=entry_type)
                self.earlier[entry.part] = entry

    def _read_lines(self, *, is_shared: bool) -> list[bytes]:
        with contextlib.suppress(FileNotFoundError, BlockingIOError):
            descriptor = open_locked(self._path, os.O_RDONLY, is_shared=is_shared, waits=is_shared)
            with open(descriptor, "rb") as file:
                return file.readlines()
        return []

    @contextlib.contextmanager
    def writing(self) -> Iterator[None]:
        """Open the file for appending. Entries that are added outside this context are buffered until it is entered."""
        try:
            make_private_folder(self._path.parent)
            descriptor = open_locked(self._path, os.O_RDWR | os.O_APPEND | os.O_CREAT, is_shared=True, waits=True)
        except OSError as error:
            raise world_error(error, self._path, "write") from None
        with open(descriptor, "ab", buffering=0) as self._file:
            self.add()
            yield

    def add(self, *entries: _Entry) -> None:
        self._unwritten += entries
        if self._file is None or self._file.closed:
            return
        try:
            self._file.write(b"".join(b"\n" + msgspec.json.encode(entry) for entry in self._unwritten))
        except OSError as error:
            raise world_error(error, self._path, "write") from None
        self._unwritten.clear()

    def remove(self) -> None:
        self.earlier.clear()
        self._unwritten.clear()
        self._path.unlink(missing_ok=True)


class MapJournal(Journal[JournalEntry]):
    """The journal of the jobs that a map has submitted."""

    def __init__(self, path: Path, *, is_shared: bool = False) -> None:
        super().__init__(path, JournalEntry, KEPT_S, is_shared=is_shared)
