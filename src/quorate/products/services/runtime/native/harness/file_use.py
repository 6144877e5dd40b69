"""Notes which files and databases an import or a request uses, and fits SQLite to a request's life."""

from __future__ import annotations

import contextlib
import os
import pathlib
import sqlite3
import sys
import traceback
from collections.abc import Iterator
from typing import Any

from ....guest import file_use as shared
from ....guest.loading import replaced
from ....guest.paths import is_own

_SETTINGS = "PRAGMA journal_mode=MEMORY; PRAGMA synchronous=OFF; PRAGMA cache_spill=OFF"
"""A request is saved whole or not at all, so a journal on disk protects nothing. Without spills, a transaction that
the app leaves open never reaches the file."""
_SAME_THREAD_POSITION = 3
_FACTORY_POSITION = 4
_SESSION_LIBRARIES = ("beaker.session", "django.contrib.sessions.backends", "flask_session", "quart_session")
connect_plainly = sqlite3.connect


class _Connection(sqlite3.Connection):
    """Python 3.9 lists a connection among its objects only if its class is written in Python."""


class FileUse(shared.FileUse):
    """`headers` are those of the databases at their first use. `queries` are noted only under `watch_import`, and so
    are the files whose size may have been `measured`. `opened` are those that were read below Python. `stores` are the
    places in /tmp that the app treats as lasting."""

    def __init__(self, *, is_import: bool = False) -> None:
        super().__init__()
        self.is_import = is_import
        self.has_memory_database = False
        self.headers: dict[str, bytes] = {}
        self.measured: set[str] = set()
        self.opened: set[str] = set()
        self.stores: set[str] = set()
        self.queries: dict[tuple[str, str], None] = {}

    def note(self, event: str, arguments: tuple[Any, ...]) -> None:
        if event != "open":
            super().note(event, arguments)
        elif path := shared._data_path(arguments[0]):
            access = arguments[2] & os.O_ACCMODE
            if access != os.O_RDONLY:
                self._note_store(path)
                self.written.add(path)
            if access != os.O_WRONLY and not arguments[2] & os.O_TRUNC:
                self.read.add(path)

    def _note_store(self, path: str) -> None:
        """A scratch file is written before it is read, and no library of sessions writes one."""
        if not path.startswith("/tmp/"):
            return
        modules = (str(frame.f_globals.get("__name__")) for frame, _ in traceback.walk_stack(sys._getframe()))
        if any(module.startswith(_SESSION_LIBRARIES) for module in modules):
            self.stores.add(os.path.dirname(path))
        elif path in self.read and path not in self.written and "cache" not in path.lower():
            self.stores.add(path)

    def note_statement(self, path: str, statement: str) -> None:
        """Remember a query of rows. What the schema says is covered by its version."""
        text = statement.lstrip().lower()
        if text.startswith(("select", "with")) and shared._OWN_TABLE.search(text):
            self.queries[path, statement] = None

    def find_changed_databases(self) -> list[str]:
        """Return the databases that have changed. The header of one with a write-ahead log does not tell."""
        return [path for path, header in self.headers.items() if _has_log(header) or read_header(path) != header]


current = FileUse()


def install() -> None:
    """Watch files through the shim's audit hook, which is faster than one in Python."""
    vars(sqlite3)["connect"] = vars(sqlite3.dbapi2)["connect"] = _connect
    vars(sys)["_job_audit"] = _audit


def begin(*, is_import: bool = False) -> FileUse:
    """End the last record, and return the next."""
    global current
    current = FileUse(is_import=is_import)
    return current


@contextlib.contextmanager
def watch_import() -> Iterator[FileUse]:
    """Also note the queries, and the files whose existence is asked for."""
    use = begin(is_import=True)
    try:
        with contextlib.ExitStack() as stack:
            accessor = getattr(pathlib, "_normal_accessor", None)  # up to Python 3.10, it has its own `stat`
            probes = [(os, "stat"), (os, "lstat"), (os, "access"), *([(accessor, "stat")] if accessor else [])]
            for owner, name in probes:
                stack.enter_context(replaced(owner, name, _note_probes(getattr(owner, name), use)))
            yield use
    finally:
        use.is_import = False
        begin()


def read_header(path: str) -> bytes:
    """Return the first 100 bytes of a database (sqlite.org/fileformat2.html), without noting the use."""
    try:
        descriptor = os.open(path, os.O_RDONLY)
    except OSError:
        return b""
    try:
        return os.read(descriptor, 100)
    except OSError:
        return b""
    finally:
        os.close(descriptor)


def empty_logs(paths: set[str]) -> None:
    """Move what write-ahead logs hold into their databases. Otherwise the logs would grow for ever."""
    for path in sorted(paths):
        with contextlib.suppress(OSError, sqlite3.Error):
            if os.path.getsize(f"{path}-wal"):
                with contextlib.closing(connect_plainly(path, timeout=0)) as connection:
                    connection.execute("PRAGMA wal_checkpoint(TRUNCATE)").fetchall()


def _note_probes(function: Any, use: FileUse) -> Any:
    def probe(path: Any, *arguments: Any, **named: Any) -> Any:
        if use.is_import and isinstance(path, (str, bytes, os.PathLike)) and (found := shared._data_path(path)):
            use.probed.add(found)
            if function.__name__ != "access" and _may_want_size(sys._getframe(1)):
                use.measured.add(found)
        return function(path, *arguments, **named)

    for abilities in (os.supports_dir_fd, os.supports_fd, os.supports_follow_symlinks):
        if function in abilities:
            abilities.add(probe)
    return probe


def _may_want_size(frame: Any) -> bool:
    """The standard library also calls `stat` to learn whether a file exists, as it does before it opens a log."""
    while frame.f_code.co_name in ("stat", "lstat", "probe") and frame.f_back:
        frame = frame.f_back
    file = frame.f_code.co_filename
    return frame.f_code.co_name == "getsize" or is_own(file) or "packages/" in file


def _audit(event: str, arguments: tuple[Any, ...]) -> None:
    if event in shared._EVENTS:
        file = sys._getframe(1).f_code.co_filename
        if "importlib" not in file and (event == "sqlite3.connect" or file != __file__):
            current.note(event, arguments)


def _has_log(header: bytes) -> bool:
    return header[18:19] == b"\2"


def _connect(database: Any, *arguments: Any, **options: Any) -> sqlite3.Connection:
    use, path = current, shared._data_path(database)
    use.has_memory_database |= not path
    if (use.is_import or not path) and len(arguments) <= _SAME_THREAD_POSITION:
        options["check_same_thread"] = False  # a request has other threads, and its end looks at the connection
    if sys.version_info < (3, 10) and len(arguments) <= _FACTORY_POSITION:
        options.setdefault("factory", _Connection)
    if path and path not in use.headers:
        use.headers[path] = read_header(path)
    connection: sqlite3.Connection = connect_plainly(database, *arguments, **options)
    if path and not connection.in_transaction:
        # A locked or damaged database fails at the app's first statement, as it does elsewhere.
        with contextlib.suppress(sqlite3.Error):
            cursor = sqlite3.Cursor(connection)
            if cursor.execute("PRAGMA journal_mode").fetchall() != [("wal",)]:
                cursor.executescript(_SETTINGS)
    if path and use.is_import:
        connection.set_trace_callback(lambda statement: use.note_statement(path, statement))
    if shared._held is not None:
        shared._held.append(connection)
    return connection
