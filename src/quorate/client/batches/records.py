"""Stores a batch on the user's machine: its command, the state of each run, and what each of its jobs has cost.

A batch is a directory beside the user's keys, with one SQLite database. The *feeder*, the process that submits the
jobs, writes the idempotency key of each job there before it sends the job. So whichever process continues the batch
finds every job, and none is paid for twice.
"""

from __future__ import annotations

import contextlib
import os
import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from enum import Enum, auto
from pathlib import Path
from typing import TYPE_CHECKING, Any, Literal, NamedTuple, TypeVar

import msgspec

from quorate import errors
from quorate.api.error_codes import error_named, problem_of
from quorate.client.batches.sweeps import Sweep
from quorate.client.formatting.units import age, plural
from quorate.client.keys.keyring import keyring_of
from quorate.client.records.draft_origin import PulledImage
from quorate.client.results.remarks import Remark, describe_first_remark, describe_remark
from quorate.client.wall_clock import now_ms
from quorate.files.file_formatting import some
from quorate.files.private import lack_of_room, make_private_folder
from quorate.home.config import home_folder
from quorate.model.demands import Proof
from quorate.model.job_listing import COPY_MARK
from quorate.model.units import HOUR_MS, MIB
from quorate.verify.methods import method_named

if TYPE_CHECKING:
    import sqlite3

ID_CHARACTERS = 8
DATABASE = "batch.sqlite"
ENVIRONMENT_FILE = "environment.json"
CONFIRMED_ORDER = "confirmed order"
"""The name under which release 0.8.0 stored the order of a confirmed batch."""
JOB_KEY = "job:"
"""Stands before the id of a job whose idempotency key is not known, in place of that key."""
BUSY_S = 60
ESTIMATE_RUNS_MIN = 5
"""The end of a batch is estimated only after this many runs have ended."""
SCHEMA = """
CREATE TABLE IF NOT EXISTS facts (name TEXT PRIMARY KEY, json BLOB NOT NULL);
CREATE TABLE IF NOT EXISTS payments (job TEXT PRIMARY KEY, paid_micro INTEGER NOT NULL);
CREATE TABLE IF NOT EXISTS runs (
    place INTEGER PRIMARY KEY, file TEXT NOT NULL, digest TEXT NOT NULL, state TEXT NOT NULL, key TEXT NOT NULL,
    element INTEGER NOT NULL, redraws INTEGER NOT NULL, job TEXT NOT NULL, error BLOB
);
"""
REMARKS_SCHEMA = """
CREATE TABLE IF NOT EXISTS remarks (run TEXT NOT NULL, kind TEXT NOT NULL, line TEXT NOT NULL, PRIMARY KEY (run, kind))
"""
"""A batch gets this table with its first remark. Those of release 0.7.0 and earlier never have it."""

RunState = Literal["waiting", "running", "done", "failed"]
BatchState = Literal["starting", "running", "ended", "stopped", "cancelled"]
UNFINISHED: tuple[RunState, ...] = ("waiting", "running")
UNDER_WAY = ("starting", "running")
_Fact = TypeVar("_Fact")


class BatchKind(Enum):
    """What the runs of a batch are."""

    FILES = auto()
    """One run for each file that a pattern matches."""
    SEEDS = auto()
    """One run for each seed of a range."""
    ROWS = auto()
    """One run for each row of a table."""
    CALLS = auto()
    """The calls of a function in a detached map. The batch's own directory has their results."""
    CHAIN = auto()
    """A single run that is a chain. The batch's database has its result."""
    JOB = auto()
    """A single run that release 0.8.0 has confirmed with copies. The node has its result."""

    @property
    def saves_elements(self) -> bool:
        """Whether each run's files are saved in a directory of their own below `elements/`."""
        return self not in (BatchKind.CALLS, BatchKind.CHAIN, BatchKind.JOB)


def is_copy(name: str, proof: str) -> bool:
    """Return whether a job is one of the unchecked copies with which release 0.8.0 confirmed a run."""
    return name.endswith(COPY_MARK) and not method_named(proof).is_compared


class Copies(msgspec.Struct, frozen=True):
    copies: int


class CopyTerms(msgspec.Struct, frozen=True):
    pool: Copies


class BatchOrder(msgspec.Struct, frozen=True, kw_only=True):
    """The command of a batch, and the terms on which it was quoted.

    `words` are the program and its arguments, and `options` the job's options that were typed in `directory`. `results`
    is where the runs' files are saved. All jobs together cost at most `most_micro`, and one job with the full limits
    of a run at most `run_most_micro`, which is 0 if that is unknown. The batch's id is the start of `digest`, and
    `settings` is what `digest_settings` returns for its program.

    With a `checkpoint_exit_code`, each run is a chain (`client/chains/`).
    """

    name: str
    directory: str
    words: tuple[str, ...]
    options: dict[str, Any]
    pattern: str
    out: str | None
    results: str
    proof: Proof
    operators: tuple[str, ...]
    operators_min: int = 0
    """Only release 0.8.0 and earlier ones have set this, for the odds that they printed for a voted batch."""
    has_budget: bool
    most_micro: int
    run_most_micro: int = 0
    function: str = ""
    digest: str = ""
    settings: str = ""
    image: PulledImage | None = None
    """The image from a registry with which the batch began. Its tag may have changed since."""
    checkpoint_exit_code: int = 0
    seeds: str = ""
    table: str = ""
    """The values of --seeds and --each-row. The runs that they gave are stored as a `Sweep`."""
    confirm: CopyTerms | None = None
    """Set if release 0.8.0 has begun the runs with copies (`old_copies.py`)."""
    variables: tuple[str, ...] = ()
    """The names of the user's variables that a script must not look for. A later shell may have others."""
    is_of_earlier_release: bool = True
    """Whether 0.8.0 or an earlier release has stored the order. Those had other rules for entry points and losses."""
    code: str = ""
    """The `code` of the runs' drafts. Chains go on without the user's files, from which it follows."""

    @property
    def has_former_vote(self) -> bool:
        """Whether release 0.8.0 or an earlier one has begun the batch with a vote."""
        return bool(self.operators_min) and "threshold" in method_named(self.proof.method).options

    @property
    def kind(self) -> BatchKind:
        """The kind of the batch. Released orders do not store it, so it follows from the field that names the runs."""
        sources = {
            BatchKind.FILES: self.pattern,
            BatchKind.SEEDS: self.seeds,
            BatchKind.ROWS: self.table,
            BatchKind.CALLS: self.function,
        }
        single = BatchKind.JOB if self.confirm and not self.checkpoint_exit_code else BatchKind.CHAIN
        return next((kind for kind, source in sources.items() if source), single)


class StoredError(msgspec.Struct, frozen=True):
    """An error that a later command reports. `kind` is the name of its class."""

    kind: str
    message: str
    field: str
    limit: str
    fix: str

    @classmethod
    def of(cls, error: errors.QuorateError) -> StoredError:
        return cls(problem_of(error).title, error.message, error.field, error.limit, error.advice.for_command_line())

    def rebuild(self) -> errors.QuorateError:
        return error_named(self.kind, self.message, field=self.field, limit=self.limit, fix=self.fix)


class BatchRun(NamedTuple):
    """One run, whose name is `file` even if it is a seed or a row. `digest` covers its inputs, program and options.

    `key` is the idempotency key of its latest job, in which it is the run number `element`. An empty key means that it
    needs a new job. `redraws` counts the earlier jobs that lost their providers.
    """

    place: int
    file: str
    digest: str
    state: RunState = "waiting"
    key: str = ""
    element: int = 0
    redraws: int = 0
    job: str = ""
    error: bytes | None = None

    def read_error(self) -> errors.QuorateError | None:
        return msgspec.json.decode(self.error, type=StoredError).rebuild() if self.error else None


class Activity(msgspec.Struct, frozen=True):
    """What the feeder is doing. `waits_for` says why it starts no job now, and `error` why it has stopped for good.
    `notes` are remarks about the results. `done_before` runs were done at `submitted_ms`."""

    state: BatchState
    submitted_ms: int
    done_before: int
    waits_for: str = ""
    error: StoredError | None = None
    notes: tuple[str, ...] = ()


class ChainProgress(msgspec.Struct, frozen=True):
    """The segments of a batch's chains. Of those that are `done`, several providers have voted for `agreed`.

    `segment` is the latest one of a single chain, and 0 with --each. `elapsed_ms` is the sum of the segments' times.
    """

    segment: int
    done: int
    agreed: int
    elapsed_ms: int

    def describe(self) -> str:
        """Return a line such as `segment 14; 13 agreed; 31 h`. One segment without a vote makes all unchecked."""
        verdict = "agreed" if self.agreed == self.done else "done, unchecked"
        if not self.segment:
            return f"{plural(self.done, 'segment')} {verdict}" if self.done else "no segment done"
        done = f"{self.done:,} {verdict}; " if self.done else ""
        time = f"{self.elapsed_ms // HOUR_MS:,} h" if self.elapsed_ms >= HOUR_MS else age(self.elapsed_ms)
        return f"segment {self.segment:,}; {done}{time}"


class BatchProgress(msgspec.Struct, frozen=True, kw_only=True):
    """The state of a batch, as commands and the dashboard show it. `ends_ms` is an estimate, or None.

    A batch that has stopped may have left `unsettled_jobs` behind, whose prices `paid_micro` does not include yet.
    """

    batch: str
    name: str
    state: BatchState
    runs: int
    done: int
    failed: int
    running: int
    waiting: int
    paid_micro: int
    most_micro: int
    submitted_ms: int
    ends_ms: int | None
    directory: str
    waits_for: str
    error: StoredError | None
    notes: tuple[str, ...]
    function: str = ""
    chain: ChainProgress | None = None
    unsettled_jobs: int = 0

    @property
    def is_over(self) -> bool:
        return self.state not in UNDER_WAY


class Batch:
    """One stored batch. Each method opens the database for one transaction, and raises WorldError if it cannot."""

    def __init__(self, folder: Path, home: Path | None = None) -> None:
        self.folder = folder.absolute()
        self.id = folder.name
        self.home = (home or home_folder()).absolute()
        """The Quorate home directory whose keys and node the batch uses."""
        self.printed_notes: set[str] = set()
        """The notes that the command which has opened the batch has printed so far."""

    @contextlib.contextmanager
    def transaction(self) -> Iterator[sqlite3.Connection]:
        import sqlite3  # slow import, which a user without batches does not need

        try:
            with contextlib.closing(sqlite3.connect(self.folder / DATABASE, timeout=BUSY_S)) as database, database:
                yield database
        except sqlite3.DatabaseError as error:
            if getattr(error, "sqlite_errorcode", 0) == sqlite3.SQLITE_FULL:
                raise errors.DiskFull(
                    f"the disk of {self.folder} is full", field="disk", fix="free some space"
                ) from None
            raise self._explain_damage(error) from None

    def _explain_damage(self, cause: object) -> errors.WorldError:
        fix = "if this persists, remove that directory; quorate list shows the jobs that the batch has submitted"
        return errors.WorldError(f"the batch in {self.folder} cannot be used: {cause}", field="disk", fix=fix)

    def exists(self) -> bool:
        """Return whether the batch was stored completely."""
        if not (self.folder / DATABASE).exists():
            return False
        with self.transaction() as database:
            return has_table(database, "facts") and bool(database.execute("SELECT 1 FROM facts").fetchone())

    def begin(self, order: BatchOrder, runs: Sequence[BatchRun], sweep: Sweep | None = None) -> None:
        """Store the order and its runs in place of any earlier ones. Earlier payments still count."""
        activity = Activity("starting", now_ms(), sum(run.state in ("done", "failed") for run in runs))
        with self.transaction() as database:
            database.executescript(SCHEMA)
            database.execute("DELETE FROM runs")
            database.execute("DELETE FROM facts WHERE name = ?", (CONFIRMED_ORDER,))
            database.executemany("INSERT INTO runs VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?)", runs)
            facts = [
                ("order", msgspec.json.encode(order)),
                ("activity", msgspec.json.encode(activity)),
            ]
            if sweep:
                facts.append(("sweep", msgspec.json.encode(sweep)))
            database.executemany("REPLACE INTO facts VALUES (?, ?)", facts)

    def _read_fact(self, name: str, kind: type[_Fact], other: str = "") -> _Fact:
        with self.transaction() as database:
            row = database.execute("SELECT json FROM facts WHERE name IN (?, ?)", (name, other)).fetchone()
        try:
            return msgspec.json.decode(row[0] if row else b"", type=kind)
        except msgspec.DecodeError:
            raise self._explain_damage(f"its {name} is damaged") from None

    def read_order(self) -> BatchOrder:
        order = self._read_fact("order", BatchOrder, CONFIRMED_ORDER)
        if order.confirm:  # it has the proof of one unchecked copy
            proof = Proof(method="confirm", replicas=order.confirm.pool.copies, threshold=0, one_in=1)
            return msgspec.structs.replace(order, proof=proof)
        return order

    def find_job(self, key: str) -> str:
        """Return the job that was submitted under a run's `key`, or ""."""
        if key.startswith(JOB_KEY):
            return key.removeprefix(JOB_KEY)
        return (keyring_of(self.home).job_under(key) or b"").hex()

    def read_sweep(self) -> Sweep:
        """Return the seeds or the rows, in the order of the runs. Only batches of those kinds have them."""
        return self._read_fact("sweep", Sweep)

    def read_activity(self) -> Activity:
        return self._read_fact("activity", Activity)

    def update_activity(self, **changes: Any) -> None:
        """Change these fields of the `Activity`. Only the process that holds the batch's lock may call this."""
        before = self.read_activity()
        if (after := msgspec.structs.replace(before, **changes)) != before:
            with self.transaction() as database:
                database.execute("REPLACE INTO facts VALUES ('activity', ?)", (msgspec.json.encode(after),))
        if after.state not in UNDER_WAY:  # it may have secrets, and the next start stores it again
            (self.folder / ENVIRONMENT_FILE).unlink(missing_ok=True)

    def list_runs(self, states: Sequence[RunState] = (), limit: int = -1, start: int = 0) -> list[BatchRun]:
        """Return up to `limit` runs from the index `start` on, in the order of their files. `states` filters them."""
        condition = f"AND state IN ({', '.join('?' * len(states))})" if states else ""
        query = f"SELECT * FROM runs WHERE place >= ? {condition} ORDER BY place LIMIT ?"
        with self.transaction() as database:
            return [BatchRun(*row) for row in database.execute(query, (start, *states, limit))]

    def record_key(self, places: Sequence[int], key: str, redraws: int) -> None:
        """Record that the runs at `places` are about to be submitted as one job. An empty key forgets their job."""
        query = "UPDATE runs SET state = 'waiting', job = '', key = ?, element = ?, redraws = ? WHERE place = ?"
        with self.transaction() as database:
            database.executemany(query, ((key, element, redraws, place) for element, place in enumerate(places)))

    def record_states(self, changes: Iterable[tuple[int, RunState, str, errors.QuorateError | None]]) -> None:
        """Record the state, the job and the error of each run, which is named by its index."""
        rows = [
            (state, job, msgspec.json.encode(StoredError.of(error)) if error else None, place)
            for place, state, job, error in changes
        ]
        if rows:
            with self.transaction() as database:
                database.executemany("UPDATE runs SET state = ?, job = ?, error = ? WHERE place = ?", rows)

    def record_payment(self, job: str, paid_micro: int) -> bool:
        """Record the price of a job, and return whether it was not known before."""
        with self.transaction() as database:
            return bool(database.execute("INSERT OR IGNORE INTO payments VALUES (?, ?)", (job, paid_micro)).rowcount)

    def list_unsettled_runs(self) -> list[BatchRun]:
        """Return the runs that have a job, or may have one, whose price is not recorded."""
        query = """SELECT * FROM runs WHERE state IN ('waiting', 'running') AND key != ''
            AND job NOT IN (SELECT job FROM payments)"""
        with self.transaction() as database:
            return [BatchRun(*row) for row in database.execute(query)]

    def record_remarks(self, place: int, remarks: Sequence[Remark]) -> None:
        """Record the remarks on the run with this index, in place of those on its earlier result."""
        with self.transaction() as database:
            if not (remarks or has_table(database, "remarks")):
                return
            database.execute(REMARKS_SCHEMA)
            (run,) = database.execute("SELECT digest FROM runs WHERE place = ?", (place,)).fetchone()
            database.execute("DELETE FROM remarks WHERE run = ?", (run,))
            database.executemany("REPLACE INTO remarks VALUES (?, ?, ?)", ((run, r.kind, str(r)) for r in remarks))

    def read_remarks(self) -> list[tuple[int, str]]:
        """Return the index of the run and the line of each remark."""
        if self.read_order().checkpoint_exit_code:
            with self.transaction() as database:
                return database.execute("SELECT place, note FROM runs JOIN notes ON run = digest").fetchall()
        return self._select_remarks("SELECT place, line FROM runs JOIN remarks ON run = digest")

    def _summarize_remarks(self) -> list[str]:
        # With MIN, SQLite takes the other columns from the row that has the minimum.
        query = "SELECT MIN(place), file, COUNT(*), line FROM runs JOIN remarks ON run = digest GROUP BY kind"
        return [describe_remark(file, count, line) for _, file, count, line in self._select_remarks(query)]

    def _select_remarks(self, query: str) -> list[Any]:
        with self.transaction() as database:
            return database.execute(query).fetchall() if has_table(database, "remarks") else []

    def forget_payments(self) -> None:
        with self.transaction() as database:
            database.execute("DELETE FROM payments")

    def read_payments(self) -> Mapping[str, int]:
        """Return the price of each job that has ended, in micro-credits."""
        with self.transaction() as database:
            return dict(database.execute("SELECT job, paid_micro FROM payments"))

    def select_jobs(self, jobs: Sequence[str]) -> set[str]:
        """Return those of these jobs that the batch has submitted."""
        marks = ", ".join("?" * len(jobs))
        with self.transaction() as database:
            found = {job for (job,) in database.execute(f"SELECT job FROM payments WHERE job IN ({marks})", jobs)}
            if len(found) < len(jobs):
                found.update(job for (job,) in database.execute(f"SELECT job FROM runs WHERE job IN ({marks})", jobs))
        return found

    def read_progress(self) -> BatchProgress:
        order = self.read_order()
        activity = self.read_activity()
        with self.transaction() as database:
            counts = dict(database.execute("SELECT state, COUNT(*) FROM runs GROUP BY state"))
            (paid_micro,) = database.execute("SELECT COALESCE(SUM(paid_micro), 0) FROM payments").fetchone()
        done, failed, running, waiting = (counts.get(state, 0) for state in ("done", "failed", "running", "waiting"))
        ended = done + failed - activity.done_before
        ends_ms = None
        if activity.state == "running" and ended >= ESTIMATE_RUNS_MIN:
            ends_ms = now_ms() + (now_ms() - activity.submitted_ms) * (running + waiting) // ended
        waits_for = activity.waits_for
        if activity.state in UNDER_WAY and lack_of_room(self.folder, MIB):  # the feeder cannot record this itself
            waits_for = f"free space on the disk of {self.folder}"
        notes = self.list_chain_notes() if order.checkpoint_exit_code else self._summarize_remarks()
        unsettled = self.list_unsettled_runs() if activity.state == "stopped" else []
        return BatchProgress(
            batch=self.id,
            name=order.name,
            state=activity.state,
            runs=done + failed + running + waiting,
            done=done,
            failed=failed,
            running=running,
            waiting=waiting,
            paid_micro=paid_micro,
            most_micro=order.most_micro,
            submitted_ms=activity.submitted_ms,
            ends_ms=ends_ms,
            directory=order.results,
            waits_for=waits_for,
            error=activity.error,
            notes=tuple(dict.fromkeys((*notes, *activity.notes))),
            function=order.function,
            chain=self._read_chain_progress(order, activity, is_done=bool(done)),
            unsettled_jobs=len({run.key for run in unsettled}),
        )

    def read_segment_jobs(self) -> dict[str, list[str]]:
        """Return the jobs of the segments that count, by the digest of their run."""
        jobs: dict[str, list[str]] = {}
        with self.transaction() as database:
            for run, job in database.execute("SELECT run, job FROM segments"):
                jobs.setdefault(run, []).append(job)
        return jobs

    def list_chain_notes(self) -> list[str]:
        """Return notes on what has not passed from one segment to the next, each once for all chains of the batch."""
        query = "SELECT DISTINCT path FROM paths WHERE NOT is_voted ORDER BY path"
        with self.transaction() as database:
            paths = [path for (path,) in database.execute(query)]
        notes = list(self.read_segment_notes().values())
        note = f"these files do not pass on to the next segment, because no --vote-on matches them: {some(paths)}"
        return [note, *notes] if paths else notes

    def read_segment_notes(self) -> dict[str, str]:
        """Return the first note of each cause, oldest first. Later segments change none, so they can be shown early."""
        query = "SELECT MIN(rowid), run, cause, note FROM notes GROUP BY cause ORDER BY 1"
        notes = {}
        with self.transaction() as database:
            has_many = has_table(database, "runs") and database.execute("SELECT 1 FROM runs WHERE place").fetchone()
            for _, run, cause, note in database.execute(query).fetchall():
                notes[cause] = note
                if has_many and (row := database.execute("SELECT file FROM runs WHERE digest = ?", (run,)).fetchone()):
                    notes[cause] = describe_first_remark(row[0], note)
        return notes

    def _read_chain_progress(self, order: BatchOrder, activity: Activity, *, is_done: bool) -> ChainProgress | None:
        if not order.checkpoint_exit_code:
            return None
        query = "SELECT COUNT(*), SUM(agreed > 1), SUM(elapsed_ms), MAX(ended_ms) FROM segments"
        with self.transaction() as database:
            done, agreed, elapsed_ms, ended_ms = (value or 0 for value in database.execute(query).fetchone())
        if order.kind is not BatchKind.CHAIN:
            return ChainProgress(0, done, agreed, elapsed_ms)
        if activity.state in UNDER_WAY:
            elapsed_ms += max(0, now_ms() - max(ended_ms, activity.submitted_ms))
        return ChainProgress(done if is_done else done + 1, done, agreed, elapsed_ms)


def has_table(database: sqlite3.Connection, name: str) -> bool:
    return bool(database.execute("SELECT 1 FROM sqlite_master WHERE name = ?", (name,)).fetchone())


def _find_folder(home: Path | None) -> Path:
    return keyring_of(home or home_folder()).folder / "batches"


def open_batch(batch: str, home: Path | None = None) -> Batch:
    """Return the batch with this id, and create its directory if it has none."""
    make_private_folder(_find_folder(home))
    make_private_folder(_find_folder(home) / batch)
    return Batch(_find_folder(home) / batch, home)


def find_batch(name: str | None, home: Path | None = None) -> Batch | None:
    """Return the user's batch whose id is `name`, or None."""
    if not name or not re.fullmatch(f"[0-9a-f]{{{ID_CHARACTERS}}}", name):
        return None
    batch = Batch(_find_folder(home) / name, home)
    return batch if batch.exists() else None


def list_batches(
    home: Path | None = None, on_damaged: Callable[[errors.WorldError], None] = lambda error: None
) -> list[Batch]:
    """Return the user's batches, the one that changed last first. Those that cannot be read go to `on_damaged`."""
    found = []
    for path in sorted(_find_folder(home).glob(f"*/{DATABASE}"), key=os.path.getmtime, reverse=True):
        try:
            if batch := find_batch(path.parent.name, home):
                batch.read_order()
                batch.read_activity()
                found.append(batch)
        except errors.WorldError as error:
            on_damaged(error)
    return found
