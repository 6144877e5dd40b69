"""Reads the results of calls that this process does not submit: those of a detached map, and a call that is known only
by the id of its job. Both readers deliver their results as `MapParts` does."""

from __future__ import annotations

import time

from quorate import errors
from quorate.client.batches import batch_process
from quorate.client.batches.map_store import SPAWN_AGAIN, MapStore
from quorate.client.batches.old_copies import has_copies
from quorate.client.batches.records import Batch, BatchProgress, BatchRun
from quorate.client.batches.terms import AWAITED, OUTVOTED
from quorate.client.blocking import Quorate, connect
from quorate.client.functions.map_parts import JobFacts, OnRuns
from quorate.client.functions.map_progress import MapProgress
from quorate.client.functions.options import FunctionOptions
from quorate.client.records.run_record_check import RunRecord
from quorate.client.results.chunk_ends import CallRun
from quorate.guest.chunks import ENDS

POLL_S = 0.2
RUNS_PER_POLL_S = 20_000
"""Each poll reads the state of every run, so a large map is polled less often."""
LIST_FILES = (
    "list all that it reads in files= or dirs=, and start it again; to do without files, pass skip_missing=True, and "
    "without the network or a package, allow=['no-network'] or allow=['missing-packages']"
)


def list_jobs(batch: Batch) -> list[str]:
    """Return the ids of the batch's jobs. Those that have ended come first."""
    return list(dict.fromkeys([*batch.read_payments(), *(run.job for run in batch.list_runs() if run.job)]))


class BatchReader:
    """Passes the results of the calls at `places` to `on_runs`, as the feeder of the batch stores them."""

    has_parts = True

    def __init__(self, batch: Batch, places: set[int], options: FunctionOptions, on_runs: OnRuns) -> None:
        self.options = options
        self.lost: dict[int, errors.QuorateError] = {}
        self.ended_calls = 0
        self._batch = batch
        self._store = MapStore(batch.folder)
        self._origin = self._store.read_facts().origin
        self._unread = places
        self._on_runs = on_runs
        self._progress = MapProgress(batch.read_order().function, len(places), has_parts=True)

    @property
    def is_over(self) -> bool:
        return not self._unread

    def step(self, timeout_s: float | None, began_s: float) -> None:
        """Wait until more calls have ended, or until the timeout."""
        try:
            while not self._read_ended() and (timeout_s is None or time.monotonic() - began_s < timeout_s):
                if self._progress.is_due:
                    self._progress.show(self.ended_calls)
                time.sleep(POLL_S + len(self._unread) / RUNS_PER_POLL_S)
        except KeyboardInterrupt as interrupt:
            interrupt.add_note(f"The map keeps running. To stop it: quorate cancel {self._batch.id}")
            raise
        finally:
            self._progress.clear()

    def _read_ended(self) -> bool:
        """Deliver the calls that have ended since the last time, and return whether there were any."""
        if not self._batch.exists():
            message = f"the directory of batch {self._batch.id} was removed"
            raise errors.UnknownJob(message, field="id", fix="call spawn_map again")
        batch_process.resume(self._batch)
        # The state is read before the runs, so that no run which ends in between counts as lost.
        progress = self._batch.read_progress()
        unread_before = len(self._unread)
        # Until an earlier release's copies are converted, a call that counts as done may not be confirmed.
        is_provisional = not progress.is_over and has_copies(self._batch)
        ended = [] if is_provisional else self._batch.list_runs(("done", "failed"))
        for run in ended:
            if run.place in self._unread:
                self._deliver(run)
                self._unread.remove(run.place)
        waiting = [f"waiting for {progress.waits_for}"] if progress.waits_for.startswith(AWAITED) else []
        for line in (*waiting, *(note for note in progress.notes if note.endswith(OUTVOTED))):
            if line not in self._batch.printed_notes:
                self._batch.printed_notes.add(line)
                self._progress.say(line)
        if progress.is_over and self._unread:
            self.lost.update(dict.fromkeys(self._unread, _explain_stop(progress)))
            self._unread.clear()
        return len(self._unread) < unread_before

    def _deliver(self, run: BatchRun) -> None:
        if not (call := self._store.read_call(run.place, run.job)):
            message = f"the stored result of {run.file} is missing or damaged"
            self.lost[run.place] = run.read_error() or errors.ResultGone(message, field="map", fix=SPAWN_AGAIN)
            return
        ran = call.rebuild()
        self._progress.clear()
        facts = JobFacts(is_native=self._origin is not None and self._origin.is_native, is_shrunk=call.is_shrunk)
        self._on_runs({run.place: ran}, RunRecord(self._origin, [ran.element]), facts)
        self.ended_calls += 1

    def finish(self) -> None:
        """Keep the batch, so that its values can be read again."""

    def cancel(self, compute: Quorate) -> None:
        batch_process.cancel_batch(self._batch)


def _explain_stop(progress: BatchProgress) -> errors.QuorateError:
    if progress.error:
        return progress.error.rebuild()
    return errors.JobCancelled("the map was cancelled", field="job", fix=SPAWN_AGAIN)


def count_calls(batch: Batch, function: str) -> int:
    """Return the number of calls in the batch. Raise InvalidField unless it is a map of this function."""
    progress = batch.read_progress()
    _require_function(batch.id, progress.function, function)
    return progress.runs


def find_call(job: str, function: str, home: str | None) -> str:
    """Return the full id of a job that runs one call of this function. Raises a UserError."""
    with connect(home) as compute:
        view = compute.status(job)
        name = compute.name_of(view.job)
    _require_function(view.job[:16], name.removesuffix("()") if name.endswith("()") else "", function)
    if view.elements > 1:
        raise _refuse_part(view.job)
    return view.job


def _require_function(known_id: str, called: str, function: str) -> None:
    """Raise InvalidField if the id is that of other work, whose values would be taken for those of `function`."""
    if not called:
        message = f"{known_id} does not belong to a function that was called on this machine"
        raise errors.InvalidField(message, field="id", fix=f"read it with quorate result {known_id}")
    if called != function:
        message = f"{known_id} belongs to the function {called}, and not to {function}"
        raise errors.InvalidField(message, field="id", fix=f"call {called}.from_id, or pass another id")


def _refuse_part(job: str) -> errors.InvalidField:
    """A job does not say which calls of its map it has, so its values could be taken for those of other calls."""
    message = f"job {job[:16]} is a part of a map, and not a single call"
    return errors.InvalidField(message, field="id", fix="start the map with spawn_map, and pass the id of that")


class JobReader:
    """Passes the result of the single call in `job` to `on_runs`."""

    has_parts = False

    def __init__(self, job: str, options: FunctionOptions, on_runs: OnRuns) -> None:
        self.options = options
        self.lost: dict[int, errors.QuorateError] = {}
        self.ended_calls = 0
        self._job = job
        self._on_runs = on_runs

    @property
    def is_over(self) -> bool:
        return bool(self.ended_calls)

    def step(self, timeout_s: float | None, began_s: float) -> None:
        """Wait for the job. Raise its error if it has no result, and WorldError at the timeout."""
        with connect(self.options.home) as compute:
            (element,) = compute.wait(self._job, timeout_s, final=False).read_runs()
            if ENDS in element.files:
                raise _refuse_part(self._job)
            origin = compute.origin_of(self._job)
            record = RunRecord(origin, [element])
            with errors.ReplaceFix(errors.UnsentFiles, fix=LIST_FILES):
                record.require_complete(None)
            (log,) = compute.element_logs(self._job)
            self._on_runs({0: CallRun(element, log)}, record, JobFacts(origin is not None and origin.is_native))
        self.ended_calls = 1

    def finish(self) -> None:
        """Do nothing, because nothing was stored."""

    def cancel(self, compute: Quorate) -> None:
        compute.cancel(self._job)
