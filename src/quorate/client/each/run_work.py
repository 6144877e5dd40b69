"""Turns runs into the drafts of jobs, and the results of those jobs into the endings of the runs.

The largest inputs go first, each as a job of its own. If their runs turn out small, further ones share a job as an
array. An element that reaches its share of the array's limits runs again alone, so arrays change no result.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from itertools import islice, takewhile
from typing import NamedTuple, Protocol

from quorate import errors
from quorate.client.batches.terms import describe_outvoted
from quorate.client.blocking import Quorate
from quorate.client.draft import Draft
from quorate.client.each.file_results import Ending, measure_results
from quorate.client.formatting.run_endings import add_last_error_line, find_run_error
from quorate.client.functions.part_window import Part, StartedPart
from quorate.client.local.local_run import RanHere
from quorate.client.local.run_errors import error_of
from quorate.client.records.run_record_check import RunRecord
from quorate.client.results.array_elements import Element
from quorate.client.results.remarks import Remark, split_off_remarks
from quorate.client.results.result import Result
from quorate.client.results.result_files import SavedFile
from quorate.client.results.tree_entries import describe_lost
from quorate.client.results.unchecked import Unchecked
from quorate.execute.kinds import kind_of
from quorate.model.job import ARRAY_OUTPUT_BYTES_MAX, INPUT_BYTES_MAX
from quorate.model.responses.views import JobView
from quorate.model.runs.output import LIMIT_REMARK
from quorate.model.runs.trap import RunStatus
from quorate.model.units import MIB, Digest

ARRAY_FILES_MAX = 64
"""With more, an element would have less room for its log than a job."""
ARRAY_FUEL = 2**35
ARRAY_BYTES = 16 * MIB
"""An array is meant to compute for a few seconds, and to have files and results of at most this size."""
SHARED_LIMITS: dict[str, str] = {RunStatus.OUT_OF_FUEL: "fuel", RunStatus.OUTPUT_LIMIT: "output_bytes"}
"""The elements of an array share these limits, unless the user has set them explicitly."""

Explain = Callable[[Element, bytes], errors.QuorateError | None]
"""Returns the error of a run that has ended with this log, or None if it has succeeded."""


class RunDrafts(Protocol):
    """Drafts the jobs of the runs, as `FileDrafts` does. A run is named by its *place*, which is its index."""

    template: Draft
    identity: Digest
    may_share_jobs: bool

    @property
    def names(self) -> list[str]: ...

    def measure(self, place: int) -> int: ...

    def draft(self, places: Sequence[int]) -> Draft: ...


class RunResults(Protocol):
    """Keeps the results of the runs, as `FileResults` does."""

    endings: dict[int, Ending]
    saved: list[SavedFile]
    notes: list[str]
    earlier_micro: int

    def save(
        self, place: int, element: Element, error: errors.QuorateError | None, job: str, paid_micro: int
    ) -> None: ...

    def add_note(self, place: int, line: str) -> None: ...

    def keep_unchecked(self, place: int, unchecked: Unchecked, job: str) -> None: ...


class RunEndings:
    """Collects how runs have ended, for a batch that stores their results in another way than as files."""

    def __init__(self) -> None:
        self.endings: dict[int, Ending] = {}
        self.saved: list[SavedFile] = []
        self.notes: list[str] = []
        self.earlier_micro = 0

    def save(self, place: int, element: Element, error: errors.QuorateError | None, job: str, paid_micro: int) -> None:
        self.endings[place] = Ending(None, error, job)

    def add_note(self, place: int, line: str) -> None:
        self.notes.append(line)

    def keep_unchecked(self, place: int, unchecked: Unchecked, job: str) -> None:
        """Save nothing, because such a batch has no directory for it. `quorate result` saves it for the job."""


@dataclass(frozen=True, eq=False, kw_only=True)
class StartedRuns(StartedPart):
    """A started job. `elements` gives, for each run of the part, the index of its element in the job."""

    elements: Sequence[int]


class OpenedRuns(NamedTuple):
    result: Result
    elements: Sequence[Element]
    logs: Sequence[bytes]


class UndeliveredResultError(Exception):
    """The providers of a job have voted for files that they do not deliver, so its runs need other providers."""


class RunWork:
    """The runs of a program that each need one job, or one element of a job. Chains and calls extend this.

    `show` gets what the programs have logged, and notes about them. It is None if nobody watches.
    """

    def __init__(self, drafts: RunDrafts, results: RunResults, show: Callable[[str], None] | None = None) -> None:
        self.drafts = drafts
        self.results = results
        self.show = show
        self.agreed: set[int] = set()
        """The numbers of providers that have agreed on the results so far."""
        self.remarks: dict[int, list[Remark]] = {}
        """The sandbox's remarks on each run that has ended. `show` does not get them."""
        self.noted: set[str] = set()
        """The notes about the runs so far."""
        self.alone: set[int] = set()
        """The runs that must not share a job."""
        template = drafts.template
        has_room = len(template.input) + 2 * ARRAY_BYTES <= INPUT_BYTES_MAX
        is_plain_module = kind_of(template.program).is_module and not template.privacy
        self._allows_arrays = drafts.may_share_jobs and is_plain_module and has_room
        self._array_runs = 0
        """How many runs like the last ones fit into an array. It is 0 until a run has succeeded."""

    @property
    def needs_job_for_each(self) -> bool:
        """Whether it is known that the further runs will not share jobs."""
        return self._array_runs == 1 or not self._allows_arrays

    def select_waiting(self, parts: list[Part]) -> list[Part]:
        """Return those of a batch's unsent runs that need a job, in the order in which they should get one."""
        return parts

    def may_start(self, compute: Quorate, place: int) -> bool:
        """Return False if the run has ended instead, without a job."""
        return True

    def group(self, waiting: Iterable[Part]) -> list[int]:
        """Return the first waiting run, and those that can share a job with it."""
        first = next(iter(waiting)).places[0]
        if not self._allows_arrays:
            return [first]
        count = min(self._array_runs, ARRAY_BYTES // max(1, self.drafts.measure(first)))
        parts = takewhile(lambda part: part.places[0] not in self.alone, islice(waiting, count))
        return [part.places[0] for part in parts] or [first]

    def draft(self, compute: Quorate, places: Sequence[int]) -> Draft:
        return self.drafts.draft(places)

    def explain_refusal(self, error: errors.UnaffordableJob) -> errors.UnaffordableJob:
        """Return the error to report if the money does not cover the next job."""
        return error

    def explain_failure(self, started: StartedRuns, error: errors.QuorateError) -> None:
        """Complete the error of a job that has no result."""

    def read(self, compute: Quorate, started: StartedRuns, result: Result) -> OpenedRuns:
        """Open a job's result. Raises a UserError if a script has lacked something."""
        runs = OpenedRuns(result, result.read_runs(), compute.element_logs(started.job))
        if started.draft.origin and (started.draft.origin.script or started.draft.origin.is_container):
            record = RunRecord(compute.origin_of(started.job), runs.elements, is_one_of_many=True)
            # An earlier command may have started the job, before the user followed the advice to add --allow.
            record.accept(started.draft.origin.list_allowed(), skips_missing=started.draft.origin.skips_missing)
            record.require_complete(None)
        return runs

    def accept(self, compute: Quorate, started: StartedRuns, runs: OpenedRuns, *, has_budget: bool) -> list[Part]:
        """Save the results of a job, and return what needs another job. Raises UndeliveredResultError."""
        result, elements, logs = runs
        view = compute.status(started.job)
        self.agreed.add(view.agreed)
        self._note_outvoted(view)
        self._observe(elements, result.outcome.accepted.fuel_bucket)

        def explain(element: Element, log: bytes) -> errors.QuorateError | None:
            error = find_run_error(view, compute.genesis.caps.limits, (element,), log, started.draft.origin)
            has_bought_fuel = has_budget and "fuel" in started.draft.left_open
            is_late = log.endswith(LIMIT_REMARK % b"time")  # a segment has the same status at its time limit
            if error and element.status == RunStatus.OUT_OF_FUEL and has_bought_fuel and not is_late:
                error.fix = "run it again with a higher --budget"
            if error and not self.show:  # nobody sees the log of a run in a batch
                add_last_error_line(error, log, started.draft.origin)
            return error

        return self._keep(started, elements, logs, explain, result.paid_micro)

    def _note_outvoted(self, view: JobView) -> None:
        for line in describe_outvoted(view):
            if self.show and line not in self.noted:
                self.show(line)
            self.noted.add(line)

    def run_here(self, started: StartedRuns, run: Callable[[Draft], RanHere]) -> list[Part]:
        """Run a job on this machine and save its results. Return what has to run again alone."""
        try:
            elements, logs, fuel = run(started.draft)
        except errors.JobError as error:
            if again := self.split_failed_array(started, error):
                return again
            self.results.endings[started.part.places[0]] = Ending(None, error)
            return []
        self._observe(elements, fuel)
        return self._keep(started, elements, logs, lambda one, log: error_of(started.draft, (one,), log), 0)

    def split_failed_array(self, started: StartedRuns, error: errors.QuorateError) -> list[Part]:
        """Return a part for each run of a job that has failed as a whole, or none if the job was no array.

        One run can end a whole array, as by a timeout, and the others must not fail with it.
        """
        self.alone.update(started.part.places)
        if started.draft.elements > 1 and not isinstance(error, errors.JobCancelled):
            return [Part([place]) for place in started.part.places]
        return []

    def _observe(self, elements: Sequence[Element], fuel: int) -> None:
        """Estimate from these runs how many of the next ones fit into an array."""
        if not all(element.ok for element in elements):
            return  # a run that fails early is no measure of the others
        count = len(elements)
        limits = [ARRAY_FILES_MAX, count * ARRAY_FUEL // max(1, fuel)]
        limits.append(count * ARRAY_BYTES // max(1, measure_results(elements)))
        if "output_bytes" not in self.drafts.template.left_open:
            limits.append(ARRAY_OUTPUT_BYTES_MAX // self.drafts.template.limits.output_bytes)
        self._array_runs = max(1, min(limits))

    def _keep(
        self,
        started: StartedRuns,
        elements: Sequence[Element],
        logs: Sequence[bytes],
        explain: Explain,
        paid_micro: int,
    ) -> list[Part]:
        """Save the results of a part, and return what has to run again alone."""
        again = []
        for place, index in zip(started.part.places, started.elements, strict=True):
            element = elements[index]
            if len(elements) > 1 and SHARED_LIMITS.get(element.status) in started.draft.left_open:
                again.append(place)
                continue
            record = RunRecord(started.draft.origin, [element], is_one_of_many=True)
            notes = [line for line in record.notes() if line not in self.noted]
            self.noted.update(notes)
            lost = record.list_unaccepted_losses()
            error = explain(element, logs[index]) or (describe_lost(lost) if lost else None)
            record.explain_by_logged_lack(error, logs[index])
            error = error or record.find_logged_lack(logs[index])
            share_micro = (paid_micro + index) // len(elements)  # these shares add up exactly
            self.results.save(place, element, error, started.job, share_micro)
            log, remarks = split_off_remarks(logs[index])
            self._keep_remarks(place, remarks)
            if self.show:
                for text in filter(None, (log.decode(errors="replace").removesuffix("\n"), *notes)):
                    self.show(text)
        self.alone.update(again)
        return [Part([place]) for place in again]

    def _keep_remarks(self, place: int, remarks: list[Remark]) -> None:
        self.remarks[place] = remarks
