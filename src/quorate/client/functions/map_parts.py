"""Runs the calls of a `map` in parts. A part is one job, whose array elements are calls or chunks (groups of calls).

The cost of a call is unknown in advance, so a part has as many chunks as a provider has slots (simultaneous runs), the
fewest that keep it busy. Each cohort gets two parts: one runs while the other is sent or voted on. The providers of a
local network share their cores, so they may need fewer chunks. A journal on disk lets an interrupted map resume.
"""

from __future__ import annotations

import atexit
import contextlib
import os
import secrets
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from statistics import median_high
from typing import NamedTuple

from quorate import errors
from quorate.api.error_codes import error_named
from quorate.client.blocking import Quorate, connect
from quorate.client.draft import Draft
from quorate.client.drafting.unsent_files import RunAgain
from quorate.client.functions.call_drafts import CallDrafts, EmptyDraft, PackedCalls, fits_one_job
from quorate.client.functions.map_journal import JournalEntry, MapJournal
from quorate.client.functions.map_names import find_journal, name_part
from quorate.client.functions.map_progress import MapProgress
from quorate.client.functions.options import FunctionOptions
from quorate.client.functions.part_window import CHUNKS_MIN, Part, PartWindow, StartedPart, can_give_result
from quorate.client.keys.keyring import keyring_of
from quorate.client.local.local_run import run_here
from quorate.client.local.missing_file_reruns import RunAllowance
from quorate.client.records.run_record_check import RunRecord
from quorate.client.results.array_elements import Element
from quorate.client.results.chunk_ends import CallRun, runs_of_chunk
from quorate.client.results.result import Result
from quorate.execute.pool.worker_count import slots_default
from quorate.files.private import replace_file, world_error
from quorate.home.config import home_folder
from quorate.home.processes import recorded
from quorate.model.job import ELEMENTS_MAX, INPUT_BYTES_MAX
from quorate.model.network import LIMITS_MAX

PART_CALLS = 2_048  # the most calls per part if a map exceeds one job and the number of parts is not set
CHUNKS_MAX = 256
FEW_CALLS = 50  # a part with at most this many calls keeps its chunks even on shared cores
SPLIT_INTO = 8
"""A chunk that failed without any result is retried as this many chunks."""


@dataclass(frozen=True, eq=False, kw_only=True)
class StartedCalls(StartedPart):
    """A part of a map, with the options that it was started with and the number of its chunks."""

    options: FunctionOptions
    chunks: int


class JobFacts(NamedTuple):
    """What explains the failure of a job's calls. `is_shrunk` is set if a low balance has reduced their fuel, and
    `has_usual_output` unless they had the output limit for large results."""

    is_native: bool
    is_shrunk: bool = False
    has_usual_output: bool = True

    @classmethod
    def of(cls, draft: Draft) -> JobFacts:
        is_native = draft.origin is not None and draft.origin.is_native
        return cls(is_native, draft.hold == "shrunk", draft.limits.output_bytes <= LIMITS_MAX.output_bytes)


CallRuns = tuple[dict[int, CallRun], int]
OnRuns = Callable[[dict[int, CallRun], RunRecord, JobFacts], None]


def parts_of(places: Sequence[int], asked: int | None) -> list[Part]:
    """Split the call indexes into parts. Calls that fit into one job stay together unless parts were `asked` for."""
    calls = len(places)
    calls_max = ELEMENTS_MAX if asked or calls <= ELEMENTS_MAX else PART_CALLS
    count = min(calls, max(asked or 1, -(-calls // calls_max)))
    return [Part(places[calls * at // count : calls * (at + 1) // count]) for at in range(count)]


class MapParts(PartWindow[StartedCalls, CallRuns]):
    """Runs a map's parts, passes their results to `on_runs`, and appends their job ids to `jobs`. `lost` has the error
    of each call whose job gave no result. Between steps it holds no connection, thread or lock."""

    def __init__(
        self, calls: PackedCalls, places: Sequence[int], options: FunctionOptions, jobs: list[str], on_runs: OnRuns
    ) -> None:
        parts = parts_of(places, options.parts)
        super().__init__(parts, MapProgress(calls.name, len(places), has_parts=len(parts) > 1))
        self.jobs = jobs
        self._calls = calls
        self._places = places
        self._largest = max(places, key=lambda place: len(calls.inputs[place]))
        self._on_runs = on_runs
        self._drafts = CallDrafts(calls, places, options)
        self._reruns = RunAllowance(options.budget, options.files, options.dirs, self._paid_micro)
        self._shared_cores = 0
        """The cores of this machine if all providers run on it, and otherwise 0."""
        self._resumable: dict[str, tuple[JournalEntry, str]] = {}
        self._has_resumed = False
        self._journal: MapJournal | None = None
        self._receipts = make_receipts_folder(options.receipts) if options.receipts else None
        self._waits_for_payment = bool(self._receipts)
        self._waits_for_upgrade = calls.is_map

    @property
    def options(self) -> FunctionOptions:
        return self._drafts.options

    def begin(self) -> None:
        """Submit the first parts. A single job that is not awaited is left out of the journal, because the program may
        exit without its result on purpose."""
        if self.options.here:
            return
        with connect(self.options.home) as compute:
            if self._calls.is_map:
                with contextlib.suppress(errors.UserError):  # the API token may not allow this query
                    self._observe_providers(compute)
            is_journaled = self.has_parts or self._calls.is_awaited
            if self._calls.is_map:
                sources = self._drafts.sources()
                self._open_journal(compute, sources)
                is_journaled = is_journaled or not fits_one_job(sources, self._calls.inputs)
            with self._journaled() if is_journaled else contextlib.nullcontext():
                self._start_some(compute)
        if self._waiting:
            atexit.register(self._warn_of_unstarted_calls)

    def _warn_of_unstarted_calls(self) -> None:
        if count := sum(len(part.places) for part in self._waiting):
            print(
                f"quorate: {self._calls.name}: the program ends, so {count:,} of the map's {len(self._places):,} calls "
                "were never started; run the same map again and wait for its results, or use spawn_map, which goes on "
                "after the program has ended",
                file=sys.stderr,
            )

    def _observe_providers(self, compute: Quorate) -> None:
        ready = self._find_ready_providers(compute)
        local_names = {process.name for process in recorded(home_folder(self.options.home or ""))}
        if ready and all(one.name in local_names for one in ready):
            self._shared_cores = os.cpu_count() or 0

    def _open_journal(self, compute: Quorate, sources: bytes) -> None:
        """Find the journal's jobs that can still give a result. The map resumes them and keeps their runtime."""
        keyring = keyring_of(home_folder(self.options.home or ""))
        self._journal = MapJournal(find_journal(keyring.folder / "maps", sources, self._calls.inputs, self.options))
        for entry in self._journal.earlier.values():
            if (job := keyring.job_under(entry.key)) and can_give_result(compute, job.hex()):
                self._resumable[entry.part] = entry, job.hex()
                self._drafts.is_native = entry.is_native

    def step(self, timeout_s: float | None, began_s: float) -> None:
        """Wait until one more part has ended, and start the next ones."""
        if self.options.here:
            self._step_here()
            return
        with connect(self.options.home) as compute, self._journaled():
            self._start_some(compute)
            if self.held_by and not self.running and timeout_s is not None and time.monotonic() - began_s >= timeout_s:
                raise self.held_by
            while self.running and not self._look(compute):
                if timeout_s is not None and time.monotonic() - began_s >= timeout_s:
                    view = compute.status(self.running[0].job)
                    message = f"timed out waiting for job {view.job[:16]}, which is still {view.doing}"
                    raise errors.WorldError(
                        message, field="timeout", limit=f"{timeout_s} s", fix="wait again, or increase the timeout"
                    )
            self._start_some(compute)
        if self.is_over:
            atexit.unregister(self._warn_of_unstarted_calls)

    def finish(self) -> None:
        """Delete the journal, so that the same map runs afresh. Keep it if some parts were lost and others ended."""
        if self._journal and not (self.lost and self.ended_calls):
            self._journal.remove()

    def cancel(self, compute: Quorate) -> None:
        self._drop_waiting(errors.JobCancelled("the map was cancelled", field="job"))
        for started in self.running:
            with contextlib.suppress(errors.UserError):  # it has just ended
                compute.cancel(started.job)

    @contextlib.contextmanager
    def _journaled(self) -> Iterator[None]:
        try:
            with self._journal.writing() if self._journal else contextlib.nullcontext():
                yield
        except KeyboardInterrupt as interrupt:
            for started in self.running:
                interrupt.add_note(f"The job keeps running. To stop it: quorate cancel {started.job[:16]}")
            if self._journal:
                interrupt.add_note("Running the same map again pays only for the remaining calls.")
            raise
        finally:
            self._progress.clear()

    # Starting ---------------------------------------------------------------------------------------------------------

    def _next(self, compute: Quorate | None) -> tuple[Part, EmptyDraft, list[bytes]]:
        """Return the first waiting part with its draft and calls, halving it until its arguments fit into a job."""
        slots = min(CHUNKS_MAX, median_high(self._slots or [slots_default()]))
        while True:
            part = self._waiting[0]
            calls = [self._calls.inputs[place] for place in part.places]
            chunks = min(len(calls), max(slots, part.chunks_min)) if self._calls.may_use_chunks(self.options) else 0
            empty = self._drafts.empty(compute, len(calls), chunks, self._budget_share())
            self._drafts.is_native = empty.is_native
            empty = self._fit_shared_cores(compute, part, empty)
            if len(self._places) > 1 and not empty.has_room([largest := self._calls.inputs[self._largest]]):
                message = (
                    f"the call is too large for a job: its arguments have {len(largest):,} bytes, and code and files "
                    f"{len(empty.draft.input):,}"
                )
                field, limit = f"{self._calls.name}, call {self._largest}", f"{INPUT_BYTES_MAX:,} bytes"
                raise errors.TooLarge(
                    message, field=field, limit=limit, fix="split the arguments, or put them into data="
                )
            if len(calls) == 1 or empty.has_room(calls):
                return part, empty, calls
            first, self._waiting[0] = parts_of(part.places, 2)
            self._waiting.appendleft(first)
            self.has_parts = True

    def _fit_shared_cores(self, compute: Quorate | None, part: Part, empty: EmptyDraft) -> EmptyDraft:
        """Return a draft with fewer chunks if the cohort would run more chunks than there are cores. Each chunk has a
        startup cost, which takes longer than 100 small calls."""
        if not self._shared_cores or empty.quote is None or empty.quote.error:
            return empty
        # In these cases a program could notice the change: in the limits of a call, or in the state that calls share.
        if len(part.places) <= FEW_CALLS or empty.is_native or self.options.shared_interpreter:
            return empty
        chunks = -(-self._shared_cores // max(1, empty.quote.replicas))
        if chunks >= empty.chunks or part.chunks_min > CHUNKS_MIN:
            return empty
        with contextlib.suppress(errors.UserError):  # a larger chunk may exceed the network's caps
            fewer = self._drafts.empty(compute, len(part.places), chunks, self._budget_share())
            keeps_fuel = fewer.draft.limits.fuel >= empty.draft.limits.fuel * empty.chunks // chunks
            if fewer.chunks and (self.options.limits.fuel or keeps_fuel):
                return fewer
        return empty

    def _budget_share(self) -> int | None:
        """Return the next part's budget, such that paid and held credits together stay within the user's budget."""
        if self.options.budget is None:
            return None
        return max(1, (self.options.budget - self._sum_bound_micro()) // len(self._waiting))

    def _start(self, compute: Quorate) -> StartedCalls | None:
        """Submit or resume the next part. Return None if it should wait for credits that running parts hold."""
        part, empty, calls = self._next(compute)
        draft, quote, chunks = empty
        assert quote is not None
        self._size_window(draft.proof)
        name = name_part(*empty.code, part.places, part.chunks_min) if self._journal else ""
        if name in self._resumable:
            return self._resumed(name, part, draft)
        if quote.error:
            raise error_named(quote.error, quote.detail)
        if draft.hold == "shrunk" and self.running:
            return None
        key = ""
        if self._journal:
            key = f"map-{secrets.token_hex(16)}"
            self._journal.add(JournalEntry(name, key, chunks, empty.is_native, draft.hold == "shrunk"))
        job = compute.submit(self._drafts.filled(empty, calls), key)
        return StartedCalls(part, draft, job, options=self.options, chunks=chunks)

    def _resumed(self, name: str, part: Part, draft: Draft) -> StartedCalls:
        entry, job = self._resumable.pop(name)
        if not self._has_resumed:
            print(f"quorate: {self._calls.name}: resuming the jobs of an unfinished map", file=sys.stderr)
        self._has_resumed = True
        return StartedCalls(part, draft, job, entry, options=self.options, chunks=entry.chunks)

    def _step_here(self) -> None:
        part, empty, calls = self._next(None)
        if self._progress.is_due:
            self._progress.show(self.ended_calls)
        try:
            ran = run_here(self._drafts.filled(empty, calls), self.options.home)
        finally:
            self._progress.clear()
        started = StartedCalls(part, empty.draft, options=self.options, chunks=empty.chunks)
        again = self._store_runs(started, *_read_runs(started, ran.elements, ran.logs))
        self._waiting.popleft()
        self._waiting.extendleft(again)

    # Ending -----------------------------------------------------------------------------------------------------------

    def _read(self, compute: Quorate, started: StartedCalls, result: Result) -> CallRuns:
        return _read_runs(started, result.read_runs(), compute.element_logs(started.job))

    def _accept(self, compute: Quorate, started: StartedCalls, runs: CallRuns) -> list[Part]:
        self._report(compute, started)
        return self._store_runs(started, *runs)

    def _report(self, compute: Quorate, started: StartedCalls) -> None:
        is_compared = started.draft.proof.replicas > 1
        if is_compared and (view := compute.status(started.job)).outvoted:
            print(f"quorate: {self._calls.name}: {view.vote_line}", file=sys.stderr)
        if self._receipts:
            save_receipt(compute, started.job, self._receipts)

    def _store_runs(self, started: StartedCalls, runs: dict[int, CallRun], dead_chunks: int) -> list[Part]:
        """Pass the part's results to `on_runs`, and return the parts that must run again."""
        if started.resumed and started.resumed.is_shrunk:  # the user may have more credits now
            runs = {place: run for place, run in runs.items() if run.element.status != "out_of_fuel"}
        record = RunRecord(started.draft.origin, [run.element for run in runs.values()])
        if started.options != self.options and record.unsent():  # another part has added files meanwhile
            return [started.part]
        try:
            record.require_complete(started.draft.on_unsent)
        except RunAgain as again:
            self._reruns.next_budget(again.request)
            more = {"files": again.request.files, "dirs": again.request.folders}
            drafts = CallDrafts(self._calls, self._places, self.options.changed(more))
            if self.has_parts or self.ended_calls:
                drafts.require_same_files(self._drafts)
                drafts.is_native = self._drafts.is_native
            self._drafts = drafts
            return [started.part]
        self._on_runs(runs, record, JobFacts.of(started.draft))
        self.ended_calls += len(runs)
        rest = [place for place in started.part.places if place not in runs]
        return [Part(rest, max(CHUNKS_MIN, SPLIT_INTO * dead_chunks))] if rest else []


def _read_runs(
    started: StartedCalls, elements: Sequence[Element], logs: Sequence[bytes]
) -> tuple[dict[int, CallRun], int]:
    """Return the runs of the calls that were executed, by index, and the number of chunks without any result."""
    places, chunks = started.part.places, started.chunks
    if not len(elements) == len(logs) == (chunks or len(places)):
        raise errors.MalformedBytes(
            "the result has a different number of elements than its job has function calls, so the providers' result "
            "is malformed",
            field="result",
        )
    if not chunks:
        return dict(zip(places, map(CallRun, elements, logs), strict=True)), 0
    runs: dict[int, CallRun] = {}
    for first, (element, log) in enumerate(zip(elements, logs, strict=True)):
        own = places[first::chunks]
        runs.update(zip(own, runs_of_chunk(element, log, len(own)), strict=False))
    return {place: runs[place] for place in sorted(runs)}, sum(place not in runs for place in places[:chunks])


def save_receipt(compute: Quorate, job: str, folder: Path) -> None:
    from quorate.receipt.verify import to_json

    replace_file(folder / f"{job[:16]}.json", to_json(compute.receipt(job)))


def make_receipts_folder(name: str) -> Path:
    folder = Path(name).absolute()
    try:
        folder.mkdir(parents=True, exist_ok=True)
    except OSError as error:
        raise world_error(error, folder, "create") from None
    return folder
