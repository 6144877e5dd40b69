"""Waits for the calls of a function that were started together, and retries the failed ones."""

from __future__ import annotations

import sys
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Generic, TypeVar, Unpack

from quorate.client.blocking import connect
from quorate.client.formatting.run_endings import explain_lowered_fuel
from quorate.client.functions.call_drafts import PackedCalls
from quorate.client.functions.call_files import save_call_files
from quorate.client.functions.map_parts import JobFacts, MapParts
from quorate.client.functions.options import FunctionOptions, JobOptions
from quorate.client.functions.return_values import MORE_OUTPUT_HERE, FunctionEnd, FunctionFailed, end_of_call
from quorate.client.records.run_record_check import RunRecord
from quorate.client.results.array_elements import Element
from quorate.client.results.chunk_ends import CallRun
from quorate.errors import InvalidField, JobError, QuorateError, WorldError
from quorate.files.recorded_texts import list_recorded_texts
from quorate.guest.drawn_generators import RECORD_KIND
from quorate.home.config import home_folder
from quorate.model.demands import UNSENT_STATE
from quorate.model.outcome import Receipt
from quorate.model.responses.views import JobView

if TYPE_CHECKING:
    from quorate.client.batches.records import Batch
    from quorate.client.functions.stored_calls import BatchReader, JobReader

R = TypeVar("R")
FirstDraws = dict[str, object]
"""For each state of a random generator, the first call that was seen to draw from it."""


class FunctionCalls(Generic[R]):
    """A handle for calls that were started by `JobFunction.submit`, `submit_map` or `spawn_map`.

    Attributes:
        jobs: The ids of all jobs started so far, including the parts of a large map and retries. For a detached map,
            the list has no particular order, and is updated when you wait for the calls or ask for `job`.
    """

    def __init__(
        self,
        calls: PackedCalls,
        options: FunctionOptions,
        class_named: Callable[[str], type] | None = None,
        first_draws: FirstDraws | None = None,
    ) -> None:
        self._prepare(calls.name, len(calls.inputs), options, class_named)
        if first_draws is not None:  # the single calls of a function share it, because they may be those of a loop
            self._first_draws: FirstDraws = first_draws
            # With a named seed, the user asks that the same arguments give the same numbers.
            self._identity: object = object() if options.seed is None else hash(calls.inputs[0])
        self._calls: PackedCalls | None = calls
        self._begin(calls, range(self._count))

    def _prepare(
        self, name: str, count: int, options: FunctionOptions, class_named: Callable[[str], type] | None
    ) -> None:
        self.jobs: list[str] = []
        self._class_named = class_named
        self._calls = None
        self._name = name
        self._count = count
        self._options = self._first_options = options
        self._ends: dict[int, FunctionEnd] = {}
        self._arrivals: list[int] = []
        self._unsaved: list[tuple[list[int], RunRecord]] = []
        self._noted: set[str] = set()
        self._first_draws = {}
        self._identity = object()
        self._awaited: Sequence[int] = range(count)
        self._parts: MapParts | BatchReader | JobReader | None = None
        self._batch: Batch | None = None
        self._save_error: FunctionFailed | None = None

    @classmethod
    def reopen(
        cls, name: str, known_id: str, options: FunctionOptions, class_named: Callable[[str], type]
    ) -> FunctionCalls[R]:
        """Return a handle for the calls of the function `name` that have this id. For internal use."""
        from quorate.client.batches.records import find_batch
        from quorate.client.functions import stored_calls

        if not isinstance(known_id, str) or not known_id:
            raise InvalidField(f"{known_id!r:.40} is not an id", field="id", fix="pass the attribute id of a handle")
        handle: FunctionCalls[R] = cls.__new__(cls)
        if batch := find_batch(known_id, home_folder(options.home or "")):
            count = stored_calls.count_calls(batch, name)
            handle._prepare(name, count, options, class_named)
            handle._follow(batch, range(count))
            return handle
        job = stored_calls.find_call(known_id, name, options.home)
        handle._prepare(name, 1, options, class_named)
        handle.jobs.append(job)
        handle._parts = stored_calls.JobReader(job, options, handle._store_results)
        return handle

    @property
    def id(self) -> str:
        """The id of a detached map's batch or of a single call's job, for `JobFunction.from_id` and commands."""
        if self._batch:
            return self._batch.id
        if self._calls and self._calls.is_map:
            message = "the values of this map can be read only by this program, so it has no id"
            raise InvalidField(message, field="id", fix="start it with spawn_map")
        return self.job

    @property
    def job(self) -> str:
        """The id of the newest job, for `Client` methods and for commands such as `quorate logs`."""
        self._refresh_jobs()
        if self._batch and not self.jobs:
            raise InvalidField("the map has not started any job", field="job", fix=f"see quorate status {self.id}")
        if not self.jobs:
            raise InvalidField(
                "the calls ran on this machine, so there is no job on a network",
                field="job",
                fix="omit the option `here`",
            )
        return self.jobs[-1]

    def _refresh_jobs(self) -> None:
        if self._batch:
            from quorate.client.functions.stored_calls import list_jobs

            self.jobs[:] = dict.fromkeys([*self.jobs, *list_jobs(self._batch)])

    def status(self) -> JobView:
        """Return the current state of the newest job. Other parts of the map may still be running or waiting."""
        with connect(self._options.home) as compute:
            return compute.status(self.job)

    def cancel(self) -> JobView:
        """Cancel all jobs of these calls, and return the state of the newest one."""
        with connect(self._options.home) as compute:
            if self._batch and not self._parts:  # all calls have ended
                return compute.status(self.job)
            if self._parts and self._parts.has_parts:
                self._parts.cancel(compute)
                return compute.status(self.job)
            return compute.cancel(self.job)

    def receipt(self) -> Receipt:
        """Wait until the newest job is settled, and return its receipt. The option `receipts` saves them all."""
        with connect(self._options.home) as compute:
            compute.wait_settled(self.job)
            return compute.receipt(self.job)

    def result(self, timeout_s: float | None = None) -> R:
        """Wait for a single call, and return its value.

        Args:
            timeout_s: How long to wait, in seconds. Default: no limit.

        Raises:
            FunctionFailed: The call failed.
            InvalidField: This handle has several calls; use `results`.
            WorldError: The timeout expired. The job keeps running.
        """
        if self._count != 1:
            raise InvalidField(
                f"result() needs exactly one call, but this batch has {self._count} calls",
                field="result",
                fix="use results()",
            )
        return self.results(timeout_s)[0]

    def results(self, timeout_s: float | None = None) -> list[R]:
        """Wait for all calls, and return their values in the order of the calls.

        Args:
            timeout_s: How long to wait, in seconds. Default: no limit.

        Raises:
            FunctionFailed: The error of the first call that failed. Its `calls` attribute is this handle, so the values
                that were paid for are not lost.
            WorldError: The timeout expired. The jobs keep running.
        """
        self._wait(timeout_s)
        self._raise_first_error()
        return list(self.succeeded().values())

    def as_completed(self) -> Iterator[tuple[int, R]]:
        """Iterate over the values as their jobs finish.

        Yields:
            The index and the return value of each successful call.

        Raises:
            FunctionFailed: A call failed. It is raised after the last successful value.
        """
        given = 0
        while given < len(self._arrivals) or self._step():
            fresh = self._arrivals[given:]
            given += len(fresh)
            yield from ((place, self._ends[place].value) for place in fresh)
        self._raise_first_error()

    def succeeded(self) -> dict[int, R]:
        """Wait for all calls, and return the values of the successful ones by call index."""
        self._wait()
        return {place: end.value for place, end in sorted(self._ends.items()) if end.error is None}

    def failed(self) -> dict[int, FunctionFailed]:
        """Wait for all calls, and return the errors of the failed ones by call index."""
        self._wait()
        return {place: end.error for place, end in sorted(self._ends.items()) if end.error is not None}

    def files(self, place: int = 0) -> dict[str, bytes]:
        """Wait for all calls, and return the files that one call created or changed.

        Args:
            place: The index of the call, counted from 0. Default: the first call.

        Returns:
            The content of each file, by its path.
        """
        self._wait()
        return self._ends[place].files

    def retry(self, **options: Unpack[JobOptions]) -> FunctionCalls[R]:
        """Start the failed calls again, and keep the values of the others.

        An unchanged call fails in the same way, so first change a limit or a file. For a detached map, only
        `memory_mib`, `fuel`, `hours` and `budget` may change, and no file.

        Args:
            **options: Any keyword parameters of `quorate.job` to change, such as `memory_mib`.

        Returns:
            This handle.

        Raises:
            InvalidField: The handle comes from `from_id`, so it does not have the arguments, or the option cannot
                change in a detached map.
        """
        if self._calls is None:
            fix = "call the function again; for a detached map, call spawn_map again and retry on its handle"
            raise InvalidField("a handle from from_id cannot start calls", field="retry", fix=fix)
        if self._batch:
            from quorate.client.functions.detached_maps import require_same_values

            require_same_values(self._options, self._options.changed(options))
        try:
            places: Sequence[int] = list(self.failed())
        except JobError:  # the whole job ended without a result
            places = self._awaited
        self._options = self._options.changed(options)
        self._begin(self._calls, places)
        return self

    def _begin(self, calls: PackedCalls, places: Sequence[int]) -> None:
        if not places:
            return
        if calls.is_detached:
            from quorate.client.functions.detached_maps import Retry, start_map

            retry = Retry(self._batch, self._first_options, places) if self._batch else None
            self._follow(start_map(calls, self._options, retry), places)
            return
        parts = MapParts(calls, places, self._options, self.jobs, self._store_results)
        parts.begin()
        self._parts = parts
        self._awaited = places
        if self._options.here and not parts.has_parts:
            self._wait()

    def _follow(self, batch: Batch, places: Sequence[int]) -> None:
        from quorate.client.functions.stored_calls import BatchReader

        self._batch = batch
        self._parts = BatchReader(batch, set(places), self._options, self._store_results)
        self._awaited = places
        self._refresh_jobs()

    def _wait(self, timeout_s: float | None = None) -> None:
        """Wait for all calls and save their files. If no job gave a result, raise the first job's error. `finish` comes
        last, as it may delete the journal, which an interrupted map needs to find its jobs again."""
        began_s = time.monotonic()
        while self._step(timeout_s, began_s):
            pass
        if (parts := self._parts) is None:
            return
        self._refresh_jobs()
        self._save_all()
        parts.finish()
        if not parts.ended_calls:
            raise next(iter(parts.lost.values()))
        ends = {cause: self._without_result(cause) for cause in set(parts.lost.values())}
        self._ends.update((place, ends[cause]) for place, cause in parts.lost.items())
        self._parts = None

    def _step(self, timeout_s: float | None = None, began_s: float = 0) -> bool:
        """Advance the map by one step. Return False if all calls had already ended."""
        if (parts := self._parts) is None or parts.is_over:
            return False
        parts.step(timeout_s, began_s)
        self._options = parts.options
        if parts.is_over:
            self._save_all()
        elif timeout_s is not None and time.monotonic() - began_s >= timeout_s:
            message = (
                f"timed out waiting for the map: only {parts.ended_calls:,} of {len(self._awaited):,} calls have ended"
            )
            raise WorldError(
                message, field="timeout", limit=f"{timeout_s} s", fix="wait again, or increase the timeout"
            )
        return True

    def _without_result(self, cause: QuorateError) -> FunctionEnd:
        fix = cause.fix or "run the same map again: it pays only for the remaining calls"
        error = FunctionFailed(f"one job of the map has no result: {cause.message}", field=self._name, fix=fix)
        error.__cause__ = cause
        error.calls = self
        return FunctionEnd(None, error, "", "", {}, {})

    def _store_results(self, runs: dict[int, CallRun], record: RunRecord, facts: JobFacts) -> None:
        for line in record.notes(in_python=True):
            if line not in self._noted:
                self._noted.add(line)
                print(f"quorate: {self._name}: {line}", file=sys.stderr)
        self._unsaved.append((list(runs), record))
        for place, (element, log) in runs.items():
            if place in self._ends and self._ends[place].error is None:  # stored before a Ctrl-C interrupted this loop
                continue
            name = self._name if self._count == 1 else f"{self._name}, call {place}"
            end = end_of_call(name, element, log, self._class_named, is_native=facts.is_native)
            if end.error is None and (error := self._find_repeated_draw(name, element)):
                end = end._replace(value=None, error=error)
            self._ends[place] = end
            if end.error is None:
                self._arrivals.append(place)
            else:
                end.error.calls = self
                if facts.is_shrunk and element.status == "out_of_fuel":
                    explain_lowered_fuel(end.error, "budget=")
                if element.status == "output_limit" and facts.has_usual_output and self._options.here:
                    end.error.fix = MORE_OUTPUT_HERE
            sys.stdout.write(end.printed)
            sys.stderr.write(end.logged)

    def _find_repeated_draw(self, name: str, element: Element) -> FunctionFailed | None:
        """Return the error for a call that drew the numbers of another, which no call of a plain loop would do."""
        if UNSENT_STATE in self._options.allow:
            return None
        for state, _, index in (text.partition(" ") for text in list_recorded_texts(element.record, RECORD_KIND)):
            place = self._identity, index
            if self._first_draws.setdefault(state, place) != place:
                message = (
                    "this call drew the same random numbers as another, from a generator that was seeded before it"
                )
                fix = "create and seed the generator inside the function, from one of its arguments"
                return FunctionFailed(message, field=name, fix=f"{fix}, or pass allow=[{UNSENT_STATE!r}]")
        return None

    def _save_all(self) -> None:
        made = {place: end.entries for place, end in self._ends.items() if end.entries and end.error is None}
        out = None if self._options.out is None else Path(self._options.out)
        is_local = not (self.jobs or self._batch)
        if cause := save_call_files(self._name, made, self._unsaved, out, is_local=is_local):
            fix = f"{cause.fix}; the error's calls.succeeded() has the values, and calls.files(N) the files"
            self._save_error = FunctionFailed(cause.message, field=self._name, fix=fix)
            self._save_error.calls = self

    def _raise_first_error(self) -> None:
        for error in (*self.failed().values(), self._save_error):
            if error:
                raise error
