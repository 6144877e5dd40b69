"""Stores the chains of a batch in its database: the draft of each chain's next segment, and its finished segments.

One transaction adds a segment and replaces the draft. So a process that is killed leaves either the old state or the
new one, and a chain needs neither the user's files nor the node's memory of old jobs.
"""

from __future__ import annotations

import dataclasses
import shutil
import sys
from collections.abc import Iterator, Mapping
from typing import NamedTuple

import msgspec

from quorate import errors
from quorate.client.batches.map_store import define_stored_draft, list_stored_fields, read_stored_fields
from quorate.client.batches.records import Batch
from quorate.client.draft import Draft
from quorate.client.drafting.builder import DATA_BYTES_PER_MS
from quorate.client.results.array_elements import Element
from quorate.model.outcome import Receipt
from quorate.model.runs.output import Output
from quorate.model.runs.segments import can_be_state
from quorate.model.runs.workspace import Symlinks
from quorate.model.serialization.codec import decode, encode

SCHEMA = """
PRAGMA auto_vacuum = FULL;
CREATE TABLE IF NOT EXISTS chains (run TEXT PRIMARY KEY, packages TEXT NOT NULL, draft BLOB NOT NULL, output BLOB);
CREATE TABLE IF NOT EXISTS segments (
    run TEXT NOT NULL, number INTEGER NOT NULL, job TEXT NOT NULL, agreed INTEGER NOT NULL, elapsed_ms INTEGER NOT NULL,
    ended_ms INTEGER NOT NULL, state BLOB NOT NULL, has_large_files INTEGER NOT NULL, is_last INTEGER NOT NULL,
    PRIMARY KEY (run, number)
);
CREATE TABLE IF NOT EXISTS outputs (
    run TEXT NOT NULL, number INTEGER NOT NULL, printed BLOB NOT NULL, receipt BLOB, PRIMARY KEY (run, number)
);
CREATE TABLE IF NOT EXISTS paths (
    run TEXT NOT NULL, path TEXT NOT NULL, is_voted INTEGER NOT NULL, PRIMARY KEY (run, path)
);
CREATE INDEX IF NOT EXISTS paths_by_vote ON paths (is_voted);
CREATE TABLE IF NOT EXISTS notes (run TEXT NOT NULL, cause TEXT NOT NULL, note TEXT NOT NULL, PRIMARY KEY (run, cause));
"""
TERMS = "terms"
"""The row of the table `chains` whose draft has the limits, the budget and the timeouts of the latest command."""
OWN_FIELDS = ("program", "module", "dependencies", "arguments", "input", "data", "local_files", "segment", "origin")
"""The fields of a draft that say what a chain computes. No later command changes them."""


class SegmentRow(NamedTuple):
    """A segment whose result counts. `agreed` providers voted for it, and `state` is a digest of its files. A local run
    has no `job`. `is_last` is true if the program has succeeded."""

    number: int
    job: str
    agreed: int
    elapsed_ms: int
    ended_ms: int
    state: bytes
    has_large_files: bool
    is_last: bool


class SegmentOutput(msgspec.Struct, frozen=True):
    """What a segment has left besides its files: its streams, a script's record, the inputs that it removed, and
    its symbolic links."""

    stdout: bytes
    log: bytes
    record: bytes
    removed: tuple[str, ...]
    symlinks: Symlinks = ()


class Chain:
    """The stored chain of the run with the digest `run`. Only the process that holds the batch's lock may change it."""

    def __init__(self, batch: Batch, run: str) -> None:
        self.batch = batch
        self.run = run
        self.data_prefix = f"chain-{batch.id}-{run[:12]}-"
        """The start of the names of the chain's data sets."""
        self.folder = batch.folder / run[:12]
        """The directory for the large files of a chain that runs on this machine."""

    def exists(self) -> bool:
        with self.batch.transaction() as database:
            return bool(database.execute("SELECT 1 FROM chains WHERE run = ?", (self.run,)).fetchone())

    def begin(self, first: Draft, packages: str = "") -> None:
        """Store the draft of segment 1, whose program must have been chosen, and the digest of its `packages`."""
        with self.batch.transaction() as database:
            database.execute("REPLACE INTO chains VALUES (?, ?, ?, NULL)", (self.run, packages, _encode_draft(first)))

    def read_packages(self) -> str:
        """Return the digest of the packages with which the chain began, or "" if it has not begun."""
        with self.batch.transaction() as database:
            row = database.execute("SELECT packages FROM chains WHERE run = ?", (self.run,)).fetchone()
        return str(row[0]) if row else ""

    def add_paths(self, element: Element) -> None:
        """Record the paths of the files that a segment has written before it asked for another."""
        rows = [(self.run, path, True) for path in element.files]
        if rest := element.unchecked:
            rows += [(self.run, path, False) for path in (*rest.files, *rest.omitted) if can_be_state(path)]
        with self.batch.transaction() as database:
            database.executemany("INSERT OR IGNORE INTO paths VALUES (?, ?, ?)", rows)

    def add_notes(self, notes: Mapping[str, str]) -> None:
        """Record notes for the user by their cause. Only the first of each cause is kept."""
        rows = [(self.run, cause, note) for cause, note in notes.items()]
        with self.batch.transaction() as database:
            database.executemany("INSERT OR IGNORE INTO notes VALUES (?, ?, ?)", rows)

    def list_written_paths(self, *, is_voted: bool = True) -> list[str]:
        """Return the paths that have been part of the state, even if a later segment has removed them, or else those
        that it lacks because no vote covers them."""
        with self.batch.transaction() as database:
            rows = database.execute("SELECT path FROM paths WHERE run = ? AND is_voted = ?", (self.run, is_voted))
            return [path for (path,) in rows]

    def add(
        self, row: SegmentRow, printed: SegmentOutput, receipt: Receipt | None, draft: Draft, output: Output | None
    ) -> None:
        """Store a segment, with its `output` and the `draft` of the next one in place of the earlier ones."""
        stored_output = (self.run, row.number, msgspec.msgpack.encode(printed), encode(receipt) if receipt else None)
        state = (_encode_draft(draft), encode(output) if output else None, self.run)
        with self.batch.transaction() as database:
            database.execute("INSERT INTO segments VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?)", (self.run, *row))
            database.execute("INSERT INTO outputs VALUES (?, ?, ?, ?)", stored_output)
            database.execute("UPDATE chains SET draft = ?, output = ? WHERE run = ?", state)

    def forget(self) -> None:
        with self.batch.transaction() as database:
            for table in ("chains", "segments", "outputs", "paths", "notes"):
                database.execute(f"DELETE FROM {table} WHERE run = ?", (self.run,))
        shutil.rmtree(self.folder, ignore_errors=True)

    def list_latest(self, limit: int) -> list[SegmentRow]:
        """Return the latest `limit` segments, oldest first."""
        query = "SELECT * FROM segments WHERE run = ? ORDER BY number DESC LIMIT ?"
        with self.batch.transaction() as database:
            rows = database.execute(query, (self.run, min(limit, sys.maxsize))).fetchall()
        return [SegmentRow(*row[1:]) for row in reversed(rows)]

    def find_latest(self, skip: int = 0) -> SegmentRow | None:
        """Return the latest segment, or the one that is `skip` places before it."""
        rows = self.list_latest(skip + 1)
        return rows[0] if len(rows) > skip else None

    def list_jobs(self) -> list[str]:
        with self.batch.transaction() as database:
            rows = database.execute("SELECT job FROM segments WHERE run = ? ORDER BY number", (self.run,))
            return [job for (job,) in rows]

    def count_segments(self) -> int:
        latest = self.find_latest()
        return latest.number if latest else 0

    def is_finished(self) -> bool:
        latest = self.find_latest()
        return bool(latest and latest.is_last)

    def _read_state(self, column: str) -> bytes:
        with self.batch.transaction() as database:
            row = database.execute(f"SELECT {column} FROM chains WHERE run = ?", (self.run,)).fetchone()
        if not row or row[0] is None:
            fix = "run the command that started it again"
            raise errors.ResultGone(f"the state of chain {self.batch.id} is missing", field="job", fix=fix)
        return bytes(row[0])

    def read_draft(self) -> Draft:
        stored = msgspec.msgpack.decode(self._read_state("draft"), type=define_stored_draft())
        return Draft(**read_stored_fields(stored))

    def read_output(self) -> Output:
        """Return the result of the latest segment, which is the whole state."""
        return decode(self._read_state("output"), Output)

    def draft_next(self, terms: Draft) -> Draft:
        """Return the next segment, with the limits, the budget and the timeouts of `terms`."""
        own = self.read_draft()
        fields = {name: getattr(own, name) for name in OWN_FIELDS}
        if own.origin and terms.origin:
            names = ("skips_missing", "allowed", "unsent_variables")
            accepted = {name: getattr(terms.origin, name) for name in names}
            fields["origin"] = msgspec.structs.replace(own.origin, **accepted, chain=self.batch.id)
        draft = dataclasses.replace(terms, **fields, name=own.name, choices=(), named_choices=(), lanes=None)
        # A member that was not drawn before has to fetch the whole state, for which the terms have no time.
        more_bytes = _measure_data(draft) - _measure_data(terms)
        return draft.with_longer_transfer(more_bytes // DATA_BYTES_PER_MS) if more_bytes > 0 else draft

    def list_outputs(self, after: int = 0) -> list[SegmentOutput]:
        """Return what the segments have printed, without the first `after` of them."""
        query = "SELECT printed FROM outputs WHERE run = ? AND number > ? ORDER BY number"
        with self.batch.transaction() as database:
            rows = database.execute(query, (self.run, after))
            return [msgspec.msgpack.decode(printed, type=SegmentOutput) for (printed,) in rows]

    def read_receipts(self) -> Iterator[Receipt]:
        """Yield the receipts one at a time, so that a slow reader does not keep the feeder from the database."""
        query = "SELECT receipt FROM outputs WHERE run = ? AND number = ?"
        for number in range(1, self.count_segments() + 1):
            with self.batch.transaction() as database:
                (receipt,) = database.execute(query, (self.run, number)).fetchone()
            yield decode(receipt, Receipt)


def create_tables(batch: Batch) -> None:
    with batch.transaction() as database:
        database.executescript(SCHEMA)


def list_chains(batch: Batch) -> list[Chain]:
    with batch.transaction() as database:
        return [Chain(batch, run) for (run,) in database.execute("SELECT run FROM chains WHERE run != ?", (TERMS,))]


def _encode_draft(draft: Draft) -> bytes:
    return msgspec.msgpack.encode(list_stored_fields(dataclasses.replace(draft, choices=(), named_choices=())))


def _measure_data(draft: Draft) -> int:
    return sum(use.size_bytes for use in draft.data) + sum(file.size_bytes for file in draft.local_files)
