"""The search index of an audit log: an SQLite file that can be rebuilt from the log alone.

It maps each entry's labels and digests to its `place` (its index in the log), and never holds the entry itself. An
index that is damaged, or belongs to another history, is deleted and rebuilt.
"""

from __future__ import annotations

import hashlib
import sqlite3
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any, NamedTuple

import msgspec

from quorate.errors import BrokenLog
from quorate.products.clauses.audit.entry_files import kind_of, named_digests
from quorate.products.clauses.audit.log import AuditLog
from quorate.products.clauses.rules.log_entries import Entry, FileName, entry_of

BATCH_ENTRIES = 2_048
_SCHEMA = """
PRAGMA journal_mode=WAL;
PRAGMA synchronous=NORMAL;
PRAGMA cache_size=-32000;
PRAGMA wal_autocheckpoint=16000;
CREATE TABLE IF NOT EXISTS entries (
    place INTEGER PRIMARY KEY, kind TEXT, at_ms INTEGER, name TEXT, clause TEXT, region TEXT, domain TEXT, risk TEXT,
    model TEXT, case_id TEXT, step TEXT, job TEXT);
CREATE TABLE IF NOT EXISTS digests (digest TEXT, place INTEGER, PRIMARY KEY (digest, place)) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS head (one INTEGER PRIMARY KEY, size INTEGER, root BLOB);
CREATE INDEX IF NOT EXISTS by_case ON entries (case_id);
CREATE INDEX IF NOT EXISTS by_job ON entries (job) WHERE job > '';
"""
_FILTERS = {
    **{name: f"{name} = :{name} COLLATE NOCASE" for name in ("kind", "region", "domain", "risk", "model", "step")},
    "clause": ":clause COLLATE NOCASE IN (name, clause)",
    "case": "case_id >= :case AND case_id < :case || 'g'",
    "job": "job > '' AND job >= :job AND job < :job || 'g'",
    "digest": "place IN (SELECT place FROM digests WHERE digest >= :digest AND digest < :digest || 'g')",
    "since_ms": "at_ms >= :since_ms",
    "until_ms": "at_ms < :until_ms",
    "before": "place < :before",
}
"""The SQL condition of each filter. Ids are hexadecimal, so a prefix is the range up to prefix + 'g'."""


class FileUse(NamedTuple):
    """A reference to the file `name` by a log entry. The other fields describe that entry."""

    name: FileName
    place: int
    kind: str
    at_ms: int
    clause: str
    case: str


class LogIndex:
    def __init__(self, path: Path, log: AuditLog) -> None:
        self._path, self._log = path, log
        try:
            self._open()
            fits = self._db.execute("PRAGMA quick_check").fetchone() == ("ok",) and self._matches_log()
        except sqlite3.DatabaseError:
            fits = False
        if not fits:
            self.clear()

    def close(self) -> None:
        self._db.close()

    def clear(self) -> None:
        self.close()
        for suffix in ("-wal", "-shm", ""):
            Path(f"{self._path}{suffix}").unlink(missing_ok=True)
        self._open()
        self.size = 0

    def catch_up(self, size: int) -> bool:
        """Index the next batch of entries below `size`, and return whether there were any. Raise BrokenLog."""
        entries = enumerate(self._log.entries(self.size, min(size, self.size + BATCH_ENTRIES)), self.size)
        read = [(place, entry_at(place, data)) for place, data in entries]
        if read:
            head = self._log.head(self.size + len(read))
            digests = sorted((name, place) for place, entry in read for name in named_digests(entry))
            with self._db:
                self._db.executemany(f"INSERT INTO entries VALUES ({'?,' * 11}?)", (_row(*each) for each in read))
                self._db.executemany("INSERT INTO digests VALUES (?, ?)", digests)
                self._db.execute("REPLACE INTO head VALUES (1, ?, ?)", (head.size, head.root))
            self.size = head.size
        return bool(read)

    def digest(self) -> str:
        """Return a digest of the rows that is independent of the file's layout, or "" if the file is damaged."""
        hasher = hashlib.sha256()
        try:
            for query in ("SELECT * FROM entries ORDER BY place", "SELECT * FROM digests ORDER BY digest, place"):
                rows = self._db.execute(query)
                while some := rows.fetchmany(BATCH_ENTRIES):
                    hasher.update(msgspec.json.encode(some))
        except sqlite3.DatabaseError:
            return ""
        return hasher.hexdigest()

    def search(self, wanted: Mapping[str, str | int], limit: int = -1) -> list[int]:
        """Return the places of the newest entries that match all non-empty filters, in log order."""
        return [place for (place,) in self._select("place", wanted, f"ORDER BY place DESC LIMIT {limit:d}")][::-1]

    def count(self, wanted: Mapping[str, str | int]) -> int:
        return int(self._select("count(*)", wanted).fetchone()[0])

    def cases(self, wanted: Mapping[str, str | int]) -> list[str]:
        """Return the ids of the cases that have a matching entry, newest first."""
        rows = self._select("case_id", wanted, "GROUP BY case_id ORDER BY max(place) DESC")
        return [case for (case,) in rows if case]

    def digests(self, wanted: Mapping[str, str | int]) -> list[FileName]:
        """Return the digests that the matching entries refer to, sorted."""
        places = f"SELECT place FROM entries WHERE {_condition(wanted)}"
        query = f"SELECT DISTINCT digest FROM digests WHERE place IN ({places}) ORDER BY digest"
        return [digest for (digest,) in self._db.execute(query, dict(wanted))]

    def uses(self, beginning: str = "") -> Iterator[FileUse]:
        """Yield the uses of all digests with this prefix, sorted by digest and place."""
        query = """SELECT digest, place, kind, at_ms, clause, case_id FROM digests JOIN entries USING (place)
            WHERE digest >= :start AND digest < :start || 'g' ORDER BY digest, place"""
        return map(FileUse._make, self._db.execute(query, {"start": beginning}))

    def ends_ms(self) -> dict[str, int]:
        """Return the end time of each case, except cases that are open or were rewound after their end."""
        query = """SELECT case_id, kind, at_ms, max(place) FROM entries
            WHERE kind IN ('started', 'rewound', 'ended') GROUP BY case_id"""
        return {case: at_ms for case, kind, at_ms, _ in self._db.execute(query) if kind == "ended"}

    def _select(self, what: str, wanted: Mapping[str, str | int], rest: str = "") -> sqlite3.Cursor:
        return self._db.execute(f"SELECT {what} FROM entries WHERE {_condition(wanted)} {rest}", dict(wanted))

    def _open(self) -> None:
        self._path.touch(0o600)
        self._db = sqlite3.connect(self._path)
        self._db.executescript(_SCHEMA)

    def _matches_log(self) -> bool:
        size, root = self._db.execute("SELECT size, root FROM head").fetchone() or (0, self._log.head(0).root)
        self.size = size
        return bool(size <= len(self._log) and self._log.head(size).root == root)


def entry_at(place: int, data: bytes) -> Entry:
    """Parse an entry. If that fails, raise BrokenLog with its place."""
    try:
        return entry_of(data)
    except BrokenLog as error:
        raise BrokenLog(error.message, field=f"entry {place}") from None


def entries_at(log: AuditLog, places: Iterable[int]) -> list[tuple[int, Entry]]:
    return [(place, entry_at(place, log.entry(place))) for place in places]


def _condition(wanted: Mapping[str, str | int]) -> str:
    return " AND ".join(_FILTERS[name] for name, value in wanted.items() if value) or "1"


def _row(place: int, entry: Entry) -> tuple[Any, ...]:
    labels = entry.labels
    named = (labels.clause.partition("@")[0], labels.clause, labels.region, labels.domain, labels.risk, labels.model)
    ids = (getattr(entry, "case", ""), getattr(entry, "step", ""), getattr(entry, "job", ""))
    return (place, kind_of(entry), entry.at_ms, *named, *ids)
