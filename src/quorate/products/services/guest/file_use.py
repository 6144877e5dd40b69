"""Notes which files an import or a request uses, beside code."""

from __future__ import annotations

import contextlib
import hashlib
import os
import re
import sqlite3
import sys
from collections.abc import Iterator
from typing import Any
from urllib.parse import unquote

from .loading import replaced
from .paths import PROJECT, is_own

_EVENTS = frozenset(("open", "os.listdir", "os.scandir", "os.mkdir", "os.remove", "os.rename", "sqlite3.connect"))
_OWN_TABLE = re.compile(r"\b(from|join)\b(?!\s*\(\s*select|\W*(\w+\W?\.)?sqlite_(temp_)?(master|schema))")


class FileUse:
    """`probed` and `has_read_rows` are noted only under `closely`."""

    def __init__(self) -> None:
        self.read: set[str] = set()
        self.probed: set[str] = set()
        self.written: set[str] = set()
        self.folders: set[str] = set()
        self.databases: set[str] = set()
        self.has_read_rows = False

    def note(self, event: str, arguments: tuple[Any, ...]) -> None:
        if event == "os.rename":
            self.written.update(filter(None, map(_data_path, arguments[:2])))
        elif not (path := _data_path(arguments[0])):
            return
        elif event == "open":
            if arguments[2] & os.O_WRONLY:  # in WASI, O_RDWR has both bits
                self.written.add(path)
            if arguments[2] & os.O_RDONLY:
                self.read.add(path)
        else:
            kinds = {"os.mkdir": self.folders, "os.remove": self.written, "sqlite3.connect": self.databases}
            kinds.get(event, self.read).add(path)

    def inputs(self) -> dict[str, object]:
        """What is now in the project's files and folders that were read, and whether those exist that were probed."""
        probed = {path: os.path.exists(path) for path in self.probed - self.databases - self.folders if is_own(path)}
        return probed | {path: _content(path) for path in self.read - self.databases if is_own(path)}


current = FileUse()
_is_close = False
_held: list[sqlite3.Connection] | None = None


def install() -> None:
    connect = sqlite3.connect

    def connect_and_note(*arguments: Any, **named: Any) -> Any:
        connection = connect(*arguments, **named)
        if _is_close:
            connection.set_trace_callback(_note_statement)
        if _held is not None:
            _held.append(connection)
        return connection

    vars(sqlite3)["connect"] = vars(sqlite3.dbapi2)["connect"] = connect_and_note
    sys.addaudithook(_audit)


def begin() -> FileUse:
    """Ends the last record, and gives the next."""
    global current
    current = FileUse()
    return current


@contextlib.contextmanager
def closely() -> Iterator[FileUse]:
    global _is_close
    stat = os.stat

    def stat_and_note(path: Any, **named: Any) -> os.stat_result:
        if found := _data_path(path):
            current.probed.add(found)
        return stat(path, **named)

    _is_close = True
    try:
        with replaced(os, "stat", stat_and_note):
            yield begin()
    finally:
        _is_close = False
        begin()


def hold_connections() -> list[sqlite3.Connection]:
    """Gets each later connection, so that none ends its transaction unseen."""
    global _held
    _held = []
    return _held


def is_changed(path: str) -> bool:
    """Whether this request has written the file. Any other has the date of the request's beginning."""
    return os.path.exists(path) and os.stat(path).st_mtime_ns > os.stat(__file__).st_mtime_ns


def _audit(event: str, arguments: tuple[Any, ...]) -> None:
    if event in _EVENTS and "importlib" not in sys._getframe(1).f_code.co_filename:
        current.note(event, arguments)


def _note_statement(statement: str) -> None:
    text = statement.lstrip().lower()
    is_query = "select" in text and not text.startswith(("create", "insert", "update", "delete"))
    current.has_read_rows |= "returning" in text or (is_query and bool(_OWN_TABLE.search(text)))


def _data_path(given: Any) -> str:
    if isinstance(given, int):
        return ""
    path = "." if given is None else os.fsdecode(given)
    if path.startswith("file:"):
        path = unquote(path[5:].partition("?")[0])
    if path in ("", ":memory:") or path.endswith(".py") or path.startswith("<"):
        return ""
    path = os.path.abspath(path)
    if path in ("/app", "/state") or path.startswith("/state/"):
        return PROJECT + path[len("/state/") :]
    return path if is_own(path) or path.startswith(("/tmp/", "/out/")) else ""


def _content(path: str) -> object:
    if os.path.isdir(path):
        return sorted(name for name in os.listdir(path) if not name.startswith(".quorate"))
    if not os.path.exists(path):
        return None
    with open(path, "rb") as file:
        return hashlib.file_digest(file, "blake2s").digest()
