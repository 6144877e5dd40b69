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
        objects = _live_objects()
        self.databases = [_detached(one) for one in open_connections(objects)]
        self._streams = _open_streams(objects)
        self.flush()
        raw = {one.fileno(): one for one in self._streams if isinstance(one, io.FileIO)}
        paths = [*(database.path for database in self.databases), *sorted(paths)]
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
            path, flags, offset = self._descriptors.get(number, _UNUSED)
            os.open(path, flags)  # takes the lowest free number
            if offset:
                os.lseek(number, offset, os.SEEK_SET)
            if number not in self._descriptors:
                gaps.append(number)
        for number in gaps:
            os.close(number)

    def abandon(self) -> None:
        """Keeps the numbers taken, so that what is left of the import cannot write into another file."""
        for _ in range(FIRST, max(self._descriptors, default=0) + 1):
            os.open(_UNUSED.path, _UNUSED.flags)

    def flush(self) -> None:
        for stream in self._streams:
            if not stream.closed:
                stream.flush()


def open_connections(objects: Iterable[Any]) -> list[sqlite3.Connection]:
    return [one for one in objects if issubclass(type(one), sqlite3.Connection) and changes_of(one) is not None]


def is_uncommitted(connection: sqlite3.Connection) -> bool:
    """With `autocommit=False`, a connection is always in a transaction, so that says nothing."""
    return connection.in_transaction and getattr(connection, "autocommit", None) is not False


def changes_of(connection: sqlite3.Connection) -> int | None:
    """None if it is closed."""
    try:
        return connection.total_changes
    except sqlite3.ProgrammingError:
        return None


def _live_objects() -> list[Any]:
    """Without those of an earlier import, which are frozen."""
    gc.collect()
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
    path = os.fsdecode(cursor.execute("PRAGMA database_list").fetchall()[0][2])
    if path:
        cursor.execute("PRAGMA locking_mode=NORMAL").fetchall()
        cursor.execute("PRAGMA schema_version").fetchall()  # gives up an exclusive lock
        cursor.execute("PRAGMA writable_schema=RESET")
        cursor.execute("PRAGMA shrink_memory")
    return Database(connection, path, connection.total_changes)


def _described(number: int, by_inode: dict[int, str], file: io.FileIO | None) -> _Descriptor:
    path = by_inode.get(os.fstat(number).st_ino)
    if file is None:
        return _Descriptor(path, os.O_RDWR | os.O_CREAT) if path else _UNUSED
    if not path and not (isinstance(file.name, str | os.PathLike) and os.path.exists(file.name)):
        return _UNUSED
    path = path or os.path.abspath(str(file.name))
    if not file.readable():
        return _Descriptor(path, os.O_WRONLY | os.O_CREAT | os.O_APPEND)
    flags = os.O_RDWR | os.O_CREAT if file.writable() else os.O_RDONLY
    return _Descriptor(path, flags | (os.O_APPEND if "a" in file.mode else 0), file.tell() if file.seekable() else 0)
