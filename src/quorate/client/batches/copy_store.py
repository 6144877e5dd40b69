"""Stores the state of a confirmation in the database of a batch: its runs with their drafts, and the open jobs.

A run may need another copy days after its first, and all copies must be the same run. So its draft is kept until its
result is final. Files that several drafts share are stored once.
"""

from __future__ import annotations

import dataclasses
import secrets
from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Any, NamedTuple

import msgspec

from quorate.client.batches.map_store import define_stored_draft, list_stored_fields, read_stored_fields
from quorate.client.batches.records import SCHEMA as BATCH_SCHEMA
from quorate.client.batches.records import Batch, has_table
from quorate.client.draft import Draft
from quorate.client.keys.keyring import keyring_of
from quorate.crypto.digests import KEY_BYTES, blob_digest
from quorate.model.runs.workspace import RUN_INPUT, RunInput
from quorate.model.serialization.codec import decode, encode
from quorate.verify.confirmation.rules import Confirmations
from quorate.verify.confirmation.state import Pool, Run, Standing

if TYPE_CHECKING:
    import sqlite3

SCHEMA = """
CREATE TABLE IF NOT EXISTS confirm_standing (id INTEGER PRIMARY KEY, json BLOB NOT NULL);
CREATE TABLE IF NOT EXISTS confirm_runs (
    name TEXT PRIMARY KEY, json BLOB NOT NULL, most_micro INTEGER NOT NULL, used_job TEXT NOT NULL
);
CREATE TABLE IF NOT EXISTS confirm_drafts (name TEXT PRIMARY KEY, draft BLOB NOT NULL);
CREATE TABLE IF NOT EXISTS confirm_files (digest BLOB PRIMARY KEY, content BLOB NOT NULL);
CREATE TABLE IF NOT EXISTS confirm_uses (name TEXT NOT NULL, digest BLOB NOT NULL, PRIMARY KEY (name, digest));
CREATE INDEX IF NOT EXISTS confirm_uses_by_digest ON confirm_uses (digest);
CREATE TABLE IF NOT EXISTS open_copies (
    key TEXT PRIMARY KEY, name TEXT NOT NULL, operator TEXT NOT NULL, job TEXT NOT NULL
);
"""
DRAFT_TABLES = ("confirm_drafts", "confirm_files", "confirm_uses")


class OpenCopy(NamedTuple):
    """A copy of the run `name` whose price is not known yet. `job` is empty until the node has accepted its `key`."""

    key: str
    name: str
    operator: str
    job: str = ""


class CopyStore:
    """Only the process that holds the batch's lock may write."""

    def __init__(self, batch: Batch) -> None:
        self.batch = batch
        self.data_prefix = f"confirm-{batch.id}-"
        """The start of the names of the data sets that hold the runs' large inputs."""

    def begin(self, pool: Pool) -> None:
        """Begin a confirmation with a new secret, unless one is stored."""
        standing = msgspec.json.encode(Standing(pool, secrets.token_bytes(KEY_BYTES)))
        with self.batch.transaction() as database:
            database.executescript(BATCH_SCHEMA + SCHEMA)
            database.execute("INSERT OR IGNORE INTO confirm_standing VALUES (0, ?)", (standing,))

    def read_standing(self) -> Standing | None:
        with self.batch.transaction() as database:
            rows = _select(database, "SELECT json FROM confirm_standing")
        return msgspec.json.decode(rows[0][0], type=Standing) if rows else None

    def read_runs(self) -> dict[str, Run]:
        with self.batch.transaction() as database:
            rows = _select(database, "SELECT name, json FROM confirm_runs ORDER BY rowid")
        return {name: msgspec.json.decode(stored, type=Run) for name, stored in rows}

    def load(self) -> Confirmations:
        standing = self.read_standing()
        assert standing is not None
        return Confirmations(standing, self.read_runs())

    def save(self, state: Confirmations, opened: Iterable[OpenCopy] = (), paid: Iterable[tuple[str, int]] = ()) -> None:
        """Store the changes of the state, the copies that are about to be submitted, and the prices of ended jobs."""
        runs = [(msgspec.json.encode(state.runs[name]), name) for name in state.changed if name in state.runs]
        with self.batch.transaction() as database:
            database.execute("UPDATE confirm_standing SET json = ?", (msgspec.json.encode(state.standing),))
            database.executemany("UPDATE confirm_runs SET json = ? WHERE name = ?", runs)
            database.executemany("REPLACE INTO open_copies VALUES (?, ?, ?, ?)", opened)
            for job, paid_micro in paid:
                database.execute("INSERT OR IGNORE INTO payments VALUES (?, ?)", (job, paid_micro))
                database.execute("DELETE FROM open_copies WHERE job = ?", (job,))
        state.changed.clear()

    def list_open_copies(self) -> list[OpenCopy]:
        with self.batch.transaction() as database:
            return [OpenCopy(*row) for row in _select(database, "SELECT * FROM open_copies")]

    def forget_copy(self, key: str) -> None:
        with self.batch.transaction() as database:
            database.execute("DELETE FROM open_copies WHERE key = ?", (key,))

    def add_run(self, name: str, run: Run, draft: Draft, most_micro: int) -> None:
        files: dict[bytes, bytes] = {}

        def put(content: bytes) -> bytes:
            files[digest := blob_digest(content)] = content
            return digest

        stored = msgspec.msgpack.encode(list_stored_fields(_map_contents(draft, put)))
        with self.batch.transaction() as database:
            row = (name, msgspec.json.encode(run), most_micro)
            database.execute("INSERT INTO confirm_runs VALUES (?, ?, ?, '')", row)
            database.execute("REPLACE INTO confirm_drafts VALUES (?, ?)", (name, stored))
            database.executemany("INSERT OR IGNORE INTO confirm_files VALUES (?, ?)", files.items())
            database.executemany("REPLACE INTO confirm_uses VALUES (?, ?)", ((name, digest) for digest in files))

    def read_draft(self, name: str) -> Draft:
        with self.batch.transaction() as database:
            (stored,) = database.execute("SELECT draft FROM confirm_drafts WHERE name = ?", (name,)).fetchone()
            query = "SELECT digest, content FROM confirm_uses JOIN confirm_files USING (digest) WHERE name = ?"
            files = dict(database.execute(query, (name,)))
        draft = Draft(**read_stored_fields(msgspec.msgpack.decode(stored, type=define_stored_draft())))
        return _map_contents(draft, files.__getitem__)

    def read_prices_max(self) -> dict[str, int]:
        """Return the most that one copy of each run was quoted at, in micro-credits."""
        with self.batch.transaction() as database:
            return dict(_select(database, "SELECT name, most_micro FROM confirm_runs"))

    def read_used_jobs(self) -> dict[str, str]:
        """Return the job whose result was saved, for each run that has one."""
        with self.batch.transaction() as database:
            return dict(_select(database, "SELECT name, used_job FROM confirm_runs WHERE used_job != ''"))

    def record_used_job(self, name: str, job: str) -> None:
        with self.batch.transaction() as database:
            database.execute("UPDATE confirm_runs SET used_job = ? WHERE name = ?", (job, name))

    def remove_draft(self, name: str) -> None:
        with self.batch.transaction() as database:
            digests = database.execute("SELECT digest FROM confirm_uses WHERE name = ?", (name,)).fetchall()
            for table in ("confirm_drafts", "confirm_uses"):
                database.execute(f"DELETE FROM {table} WHERE name = ?", (name,))
            unused = "NOT EXISTS (SELECT 1 FROM confirm_uses WHERE digest = ?1)"
            database.executemany(f"DELETE FROM confirm_files WHERE digest = ?1 AND {unused}", digests)

    def remove_run(self, name: str) -> None:
        with self.batch.transaction() as database:
            database.execute("DELETE FROM confirm_runs WHERE name = ?", (name,))
        self.remove_draft(name)

    def remove_drafts(self) -> None:
        """Free the space of all drafts. The claims stay, so that commands can list the copies."""
        with self.batch.transaction() as database:
            for table in DRAFT_TABLES:
                database.execute(f"DELETE FROM {table}")
            database.commit()
            database.execute("VACUUM")

    def has_draft(self, name: str) -> bool:
        with self.batch.transaction() as database:
            return bool(database.execute("SELECT 1 FROM confirm_drafts WHERE name = ?", (name,)).fetchone())

    def restart(self, *, keeps_runs: bool) -> None:
        """Forget the pool and its verdicts, so that `begin` takes a new one. Only final runs may be kept."""
        with self.batch.transaction() as database:
            if has_table(database, "open_copies"):
                database.execute("DELETE FROM facts WHERE name = 'confirmation'")
                for table in ("confirm_standing", *DRAFT_TABLES, *(() if keeps_runs else ("confirm_runs",))):
                    database.execute(f"DELETE FROM {table}")


def find_owner(batches: Iterable[Batch], job: str) -> Batch | None:
    """Return the batch of this copy, even if its feeder has submitted the job and has not stored its id yet."""
    for batch in batches:
        keys = [copy.key for copy in CopyStore(batch).list_open_copies() if not copy.job]
        if any(keyring_of(batch.home).job_under(key) == bytes.fromhex(job) for key in keys) or batch.select_jobs([job]):
            return batch
    return None


def _select(database: sqlite3.Connection, query: str) -> list[Any]:
    return database.execute(query).fetchall() if has_table(database, "open_copies") else []


def _map_contents(draft: Draft, change: Callable[[bytes], bytes]) -> Draft:
    """Return the draft with `change` applied to its modules and to each of its files."""
    content = draft.input
    if draft.input_media == RUN_INPUT:
        given = decode(content, RunInput)
        files = tuple(msgspec.structs.replace(file, content=change(file.content)) for file in given.workspace.files)
        content = encode(
            msgspec.structs.replace(given, workspace=msgspec.structs.replace(given.workspace, files=files))
        )
    dependencies = tuple(map(change, draft.dependencies))
    return dataclasses.replace(draft, input=content, module=change(draft.module), dependencies=dependencies)
