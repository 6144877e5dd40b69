"""Surveys the tables of the app's SQLite files, so that the trial of a version sees what its start does to them."""

from __future__ import annotations

import json
import os
import sqlite3
import zlib
from collections.abc import Iterator
from contextlib import closing, suppress

SAMPLE_ROWS = 200
_TABLES = "select name from pragma_table_list where schema = 'main' and type = 'table' and name not glob 'sqlite_*'"


def survey(folder: str = "/app") -> bytes:
    """JSON with a list for each table: its file, its name, how many rows it has, and a checksum for each column."""
    found = list[tuple[str, str, int, dict[str, int]]]()
    for path in _databases(folder):
        with suppress(sqlite3.Error), closing(sqlite3.connect(path)) as db:
            names = sorted(name for (name,) in db.execute(_TABLES))
            db.text_factory = bytes
            found += ((os.path.relpath(path, folder), name, *_rows(db, name)) for name in names)
    return json.dumps(found).encode()


def _databases(folder: str) -> Iterator[str]:
    for above, inner, names in os.walk(folder):
        inner[:] = [name for name in inner if name != ".packages"]
        for path in (os.path.join(above, name) for name in names):
            with open(path, "rb", buffering=0) as file:
                first = file.read(16)
            if first == b"SQLite format 3\0":
                yield path


def _rows(db: sqlite3.Connection, name: str) -> tuple[int, dict[str, int]]:
    table = f"{_quoted(name)} not indexed"  # an index may need a collation that only the app defines
    columns = [one.decode() for (one,) in db.execute("select name from pragma_table_info(?)", (name,))]
    checksums = {one: _checksum(db, table, _quoted(one)) for one in columns}
    return db.execute(f"select count(*) from {table}").fetchone()[0], checksums


def _checksum(db: sqlite3.Connection, table: str, column: str) -> int:
    """Of the first values that are neither NULL nor empty. It is 0 only if the whole column has none."""
    checksum = 0
    for (cell,) in db.execute(f"select cast({column} as blob) from {table} where length({column}) limit {SAMPLE_ROWS}"):
        checksum = zlib.crc32(cell, checksum) + 1
    return checksum


def _quoted(name: str) -> str:
    return '"' + name.replace('"', '""') + '"'
