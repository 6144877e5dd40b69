"""Carries what an import has left open, and what it has put into /tmp, over to a request.

A request has new descriptors, but the app's memory knows the old numbers. So each file is reopened under its own."""

from __future__ import annotations

import contextlib
import gc
import io
import os
import sqlite3
from collections.abc import Iterable
from pathlib import Path
from typing import Any, NamedTuple

FIRST, LAST = 5, 255
"""The three streams and two folders come before."""


class _Descriptor(NamedTuple):
    path: str
    flags: int
    offset: int = 0
    whence: int = os.SEEK_SET


_UNUSED = _Descriptor(__file__, os.O_RDONLY)
"""Holds a number. Writing to it fails."""


class Database(NamedTuple):
    """`path` is empty for one in memory."""

    connection: sqlite3.Connection
    path: str
    changes: int


class OpenFiles:
    """Closes all descriptors. `paths` are those that may be open."""

    def __init__(self, paths: Iterable[str]) -> None:
        gc.collect()
        objects = _live_objects()
        self.databases = [_detached(one) for one in open_connections(objects)]
        self._streams = _open_streams(objects)
        self.flush()
        raw = {one.fileno(): one for one in self._streams if isinstance(one, io.FileIO)}
        self.database_paths = {path for one in self.databases for path in _files_of(one.connection).values() if path}
        paths = [*sorted(self.database_paths), *sorted(paths)]
        by_inode = {os.stat(path).st_ino: path for path in paths if os.path.isfile(path)}
        self._descriptors: dict[int, _Descriptor] = {}
        for number in range(FIRST, LAST):
            with contextlib.suppress(OSError):
                self._descriptors[number] = _described(number, by_inode, raw.get(number))
                os.close(number)
        self.logs = {one.path for one in self._descriptors.values() if not one.flags & os.O_RDONLY}
        self.updated = {one.path for number, one in self._descriptors.items() if number in raw} - self.logs
        self.temporary = {str(one): one.read_bytes() if one.is_file() else None for one in Path("/tmp").rglob("*")}

    def reopen(self) -> None:
        for path, content in self.temporary.items():
            if content is None:
                os.makedirs(path, exist_ok=True)
            else:
                Path(path).write_bytes(content)
                os.utime(path, (0, 0))  # the request has not changed it
        gaps = []
        for number in range(FIRST, max(self._descriptors, default=0) + 1):
            path, flags, offset, whence = self._descriptors.get(number, _UNUSED)
            os.open(path, flags)  # takes the lowest free number
            if offset or whence:
                os.lseek(number, offset, whence)
            if number not in self._descriptors:
                gaps.append(number)
        for number in gaps:
            os.close(number)

    def abandon(self) -> None:
        """Keeps the numbers taken, so that what is left of the import cannot write into another file."""
        for _ in range(FIRST, max(self._descriptors, default=0) + 1):
            os.open(_UNUSED.path, _UNUSED.flags)

    def flush(self, *, with_new: bool = False) -> None:
        """`with_new` also finds the files that were opened after the import."""
        for stream in self._streams + (_open_streams(_live_objects()) if with_new else []):
            if not stream.closed:
                stream.flush()


def open_connections(objects: Iterable[Any]) -> list[sqlite3.Connection]:
    return [one for one in objects if issubclass(type(one), sqlite3.Connection) and changes_of(one) is not None]


def is_uncommitted(connection: sqlite3.Connection) -> bool:
    """With `autocommit=False`, a connection is always in a transaction, so that says nothing."""
    if getattr(connection, "autocommit", None) is not False:
        return connection.in_transaction
    return any(_has_changed_pages(connection, name) for name in _files_of(connection))


def _has_changed_pages(connection: sqlite3.Connection, name: str) -> bool:
    """Python lacks `sqlite3_txn_state`. But SQLite keeps its journal mode once a transaction has changed a page."""
    cursor, pragma = sqlite3.Cursor(connection), 'PRAGMA "{}".journal_mode'.format(name.replace('"', '""'))
    before = os.fsdecode(cursor.execute(pragma).fetchall()[0][0])
    after = os.fsdecode(cursor.execute(f"{pragma}={'memory' if before == 'off' else 'off'}").fetchall()[0][0])
    cursor.execute(f"{pragma}={before}").fetchall()
    return after == before


def _files_of(connection: sqlite3.Connection) -> dict[str, str]:
    """The paths of "main" and of what is attached."""
    rows = sqlite3.Cursor(connection).execute("PRAGMA database_list")
    return {os.fsdecode(name): os.fsdecode(path) for _, name, path in rows}


def changes_of(connection: sqlite3.Connection) -> int | None:
    """None if it is closed."""
    try:
        return connection.total_changes
    except sqlite3.ProgrammingError:
        return None


def _live_objects() -> list[Any]:
    """Without those of an earlier import, which are frozen."""
    kinds = (sqlite3.Connection, io.FileIO, io.BufferedWriter, io.BufferedRandom, io.TextIOWrapper)
    return [one for one in gc.get_objects() if issubclass(type(one), kinds)]


def _open_streams(objects: list[Any]) -> list[Any]:
    streams = []
    for one in objects:
        with contextlib.suppress(AttributeError, ValueError):  # it is closed, or has no descriptor
            if one.fileno() >= FIRST:
                streams.append(one)
    return streams


def _detached(connection: sqlite3.Connection) -> Database:
    """Makes it forget pages and schema: SQLite checks them by counters, which can be equal in another state."""
    for cursor in gc.get_referrers(connection):
        if isinstance(cursor, sqlite3.Cursor):
            with contextlib.suppress(sqlite3.ProgrammingError):  # it is closed
                sqlite3.Cursor.execute(cursor, "")  # one with rows left would hold its pages
    connection.set_trace_callback(None)
    connection.commit()  # under a server, the first request's commit would
    cursor = sqlite3.Cursor(connection)
    files = _files_of(connection)
    if any(files.values()):
        cursor.execute("PRAGMA locking_mode=NORMAL").fetchall()
        cursor.execute("PRAGMA schema_version").fetchall()  # gives up an exclusive lock
        cursor.execute("PRAGMA writable_schema=RESET")
        cursor.execute("PRAGMA shrink_memory")
    return Database(connection, files["main"], connection.total_changes)


def _described(number: int, by_inode: dict[int, str], file: io.FileIO | None) -> _Descriptor:
    path = by_inode.get(os.fstat(number).st_ino)
    if file is None:
        return _Descriptor(path, os.O_RDWR | os.O_CREAT) if path else _UNUSED
    if not path and not (isinstance(file.name, str | os.PathLike) and os.path.exists(file.name)):
        return _UNUSED
    path = path or os.path.abspath(str(file.name))
    append = os.O_APPEND if "a" in file.mode else 0
    if not file.readable():
        return _Descriptor(path, os.O_WRONLY | os.O_CREAT | append, 0, os.SEEK_END if file.seekable() else os.SEEK_SET)
    flags = os.O_RDWR | os.O_CREAT if file.writable() else os.O_RDONLY
    return _Descriptor(path, flags | append, file.tell() if file.seekable() else 0)
