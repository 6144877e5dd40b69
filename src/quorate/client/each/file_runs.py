"""Runs the files of `--each`, at providers or on this machine.

The largest files go first, each as a job of its own. If their runs turn out small, further ones share a job as an
array. An element that reaches its share of the array's limits runs again alone, so arrays change no result.
"""

from __future__ import annotations

import contextlib
import secrets
from collections import defaultdict
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from itertools import islice, takewhile
from typing import NamedTuple, Protocol

from quorate import errors
from quorate.api.error_codes import error_named
from quorate.client.blocking import Quorate
from quorate.client.draft import Draft
from quorate.client.drafting.defaults import Fitted
from quorate.client.each.file_results import Ending, measure_results
from quorate.client.formatting.run_endings import find_run_error
from quorate.client.functions.map_journal import JournalEntry, MapJournal
from quorate.client.functions.map_progress import MapProgress
from quorate.client.functions.part_window import RUNNING_MAX, Part, PartWindow, StartedPart, can_give_result
from quorate.client.keys.keyring import keyring_of
from quorate.client.local.local_run import RanHere, open_local_runner
from quorate.client.local.machine_limits import with_machine_limits
from quorate.client.local.run_errors import error_of
from quorate.client.records.run_record_check import RunRecord
from quorate.client.results.array_elements import Element
from quorate.client.results.remarks import Remark, split_off_remarks
from quorate.client.results.result import Result
from quorate.client.results.result_files import SavedFile
from quorate.execute.kinds import kind_of
from quorate.execute.own_files import OWN_FILES_PROTOCOL
from quorate.home.config import home_folder
from quorate.model.job import ARRAY_OUTPUT_BYTES_MAX, INPUT_BYTES_MAX
from quorate.model.runs.output import LIMIT_REMARK
from quorate.model.runs.trap import RunStatus
from quorate.model.units import MIB, Digest, MicroCredits

ARRAY_FILES_MAX = 64
"""With more, an element would have less room for its log than a job."""
ARRAY_FUEL = 2**35
ARRAY_BYTES = 16 * MIB
"""An array is meant to compute for a few seconds, and to have files and results of at most this size."""
PRICE_MARGIN = 16
"""A job's share of the budget also limits its fuel, so the share is at least this multiple of the highest price yet."""
SHARED_LIMITS: dict[str, str] = {RunStatus.OUT_OF_FUEL: "fuel", RunStatus.OUTPUT_LIMIT: "output_bytes"}
"""The elements of an array share these limits, unless the user has set them explicitly."""


class RunDrafts(Protocol):
    """Drafts the jobs of the runs, as `FileDrafts` does. The runs of a detached map are calls instead of files."""

    template: Draft
    identity: Digest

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


@dataclass(frozen=True, eq=False, kw_only=True)
class StartedFiles(StartedPart):
    """A started job. `elements` gives, for each file of the part, the index of its element in the job."""

    elements: Sequence[int]


class OpenedRuns(NamedTuple):
    result: Result
    elements: Sequence[Element]
    logs: Sequence[bytes]


class FileRuns(PartWindow[StartedFiles, OpenedRuns]):
    """Runs the files at the indexes `missing`. `show` gets what the programs have logged, and notes about them."""

    def __init__(
        self,
        drafts: RunDrafts,
        results: RunResults,
        missing: Sequence[int],
        show: Callable[[str], None],
        *,
        is_forced: bool = False,
    ) -> None:
        progress = MapProgress(drafts.template.name, len(missing), has_parts=True, unit="files")
        super().__init__((Part([place]) for place in missing), progress)
        self.count = len(missing)
        self.paid_micro = 0
        """What the jobs that this command has started have cost."""
        self.agreed: set[int] = set()
        self.remarks: dict[int, list[Remark]] = {}
        """The sandbox's remarks on the runs that have any, by the index of the file. `show` does not get them."""
        self._drafts = drafts
        self._results = results
        self._show = show
        self._is_forced = is_forced
        has_room = len(drafts.template.input) + 2 * ARRAY_BYTES <= INPUT_BYTES_MAX
        self._allows_arrays = kind_of(drafts.template.program).is_module and has_room and not drafts.template.privacy
        self._array_files = 0
        """How many runs like the last ones fit into an array. It is 0 until a run has succeeded."""
        self._dearest_micro = 0
        self._budget_micro: int | None = None
        self._announce: Callable[[Fitted], None] = lambda fitted: None
        self._alone: set[int] = set()
        self._noted: set[str] = set()
        self._waits_for_payment = True
        self._paid_micro.append(results.earlier_micro)

    def list_shown_notes(self) -> list[str]:
        """Return the notes that `show` has got."""
        return sorted(self._noted)

    def run_here(self) -> None:
        """Run the files on this machine, one job after the other."""
        with open_local_runner() as run, contextlib.ExitStack() as stack:
            stack.callback(self._progress.clear)
            while self._waiting:
                if self._progress.is_due:
                    self._progress.show(self.ended_calls)
                places = self._group()
                draft = with_machine_limits(self._drafts.draft(places))
                for _ in places:
                    self._waiting.popleft()
                started = StartedFiles(Part(places), draft, elements=range(len(places)))
                self._waiting.extendleft(self._run_part_here(started, run))

    def _run_part_here(self, started: StartedFiles, run: Callable[[Draft], RanHere]) -> list[Part]:
        try:
            elements, logs, fuel = run(started.draft)
        except errors.JobError as error:
            return self._failed(started, error)
        self._observe(elements, fuel)
        return self._keep(started, elements, logs, lambda one, log: error_of(started.draft, (one,), log), 0)

    def run_away(self, compute: Quorate, budget_micro: int | None, announce: Callable[[Fitted], None]) -> None:
        """Run the files as jobs, which together cost at most the budget. `announce` is called before the first."""
        self._budget_micro = budget_micro
        self._announce = announce
        # Commands in other directories may run the same program meanwhile, and note their jobs in this journal.
        path = keyring_of(home_folder()).folder / "maps" / f"{self._drafts.identity.hex()}.each"
        self._journal = MapJournal(path, is_shared=True)
        self._observe_providers(compute)
        with self._journal.writing(), contextlib.ExitStack() as stack:
            stack.callback(self._progress.clear)
            self._resume(compute)
            while not self.is_over:
                self._start_some(compute)
                while self.running and not self._look(compute):
                    pass
            self._results.endings |= {place: Ending(None, error) for place, error in self.lost.items()}
            self._forget([place for place, end in self._results.endings.items() if self._may_end_otherwise(end)])

    def _observe_providers(self, compute: Quorate) -> None:
        providers = []
        with contextlib.suppress(errors.UserError):  # a token may lack the scope
            providers = self._find_ready_providers(compute)
        self._allows_arrays &= min((one.protocol for one in providers), default=0) >= OWN_FILES_PROTOCOL

    def _may_end_otherwise(self, ending: Ending) -> bool:
        """Return whether a failed run may end differently in a new job. Other failures are shown again for free."""
        if not (ending.error and ending.element):
            return False
        program = self._drafts.template.program
        is_exact = kind_of(program).is_repeatable(program) and not program.may_split
        return not is_exact or ending.element.status == RunStatus.OUT_OF_FUEL

    def _forget(self, places: Sequence[int]) -> None:
        self._journal.add(*(JournalEntry(self._drafts.names[place], "", 0) for place in places))

    def _resume(self, compute: Quorate) -> None:
        """Resume the jobs that an earlier command has started for the waiting files."""
        places = [part.places[0] for part in self._waiting]
        if self._is_forced:
            self._forget(places)
            return
        by_key: dict[str, dict[int, JournalEntry]] = defaultdict(dict)
        for place in places:
            if (entry := self._journal.earlier.get(self._drafts.names[place])) and entry.key:
                by_key[entry.key][place] = entry
        keyring = keyring_of(home_folder())
        for key, entries in by_key.items():
            if (job := keyring.job_under(key)) and can_give_result(compute, job.hex()):
                view = compute.status(job.hex())
                held_micro = MicroCredits(view.paid_micro if view.settled else view.price_max_micro)
                draft = replace(self._drafts.template, budget_micro=held_micro, elements=view.elements)
                elements = [entry.element for entry in entries.values()]
                entry = next(iter(entries.values()))
                self.running.append(StartedFiles(Part(list(entries)), draft, view.job, entry, elements=elements))
        resumed = {place for started in self.running for place in started.part.places}
        self._waiting.clear()
        self._waiting.extend(Part([place]) for place in places if place not in resumed)

    def _group(self) -> list[int]:
        """Return the first waiting file, and those that can share a job with it."""
        first = self._waiting[0].places[0]
        count = min(self._array_files, ARRAY_BYTES // max(1, self._drafts.measure(first)))
        if not self._allows_arrays:
            return [first]
        parts = takewhile(lambda part: part.places[0] not in self._alone, islice(self._waiting, count))
        return [part.places[0] for part in parts] or [first]

    def _observe(self, elements: Sequence[Element], fuel: int) -> None:
        if not all(element.ok for element in elements):
            return  # a run that fails early is no measure of the others
        count = len(elements)
        limits = [ARRAY_FILES_MAX, count * ARRAY_FUEL // max(1, fuel)]
        limits.append(count * ARRAY_BYTES // max(1, measure_results(elements)))
        if "output_bytes" not in self._drafts.template.left_open:
            limits.append(ARRAY_OUTPUT_BYTES_MAX // self._drafts.template.limits.output_bytes)
        self._array_files = max(1, min(limits))

    def _prepare(self, places: Sequence[int]) -> Draft:
        """Return the draft for these files, and size the window for jobs like it."""
        draft = self._drafts.draft(places)
        replicas = draft.proof.replicas
        self._size_window(replicas)
        if self._array_files == 1 or not self._allows_arrays:  # each job keeps only one slot busy
            self._running_max = min(RUNNING_MAX, max(self._running_max, sum(self._slots) // replicas))
        return draft

    def _fit(self, compute: Quorate, places: Sequence[int]) -> Fitted:
        """Return the job for these files. It shares the remaining budget with the jobs that start at the same time."""
        draft = self._prepare(places)
        if self._budget_micro is not None:
            jobs = max(1, min(-(-len(self._waiting) // len(places)), self._running_max - len(self.running)))
            left_micro = self._budget_micro - self._sum_bound_micro()
            share_micro = min(left_micro, max(left_micro // jobs, self._find_least_share_micro()))
            draft = replace(draft, budget_micro=MicroCredits(max(1, share_micro)))
        fitted = compute.fit(draft)
        if fitted.quote.error == errors.UnaffordableJob.__name__ and self._budget_micro is not None:
            message = "the budget, which is for all files together, does not cover the next job"
            raise errors.UnaffordableJob(message, field="budget", fix="run it again with a higher --budget")
        if fitted.quote.error:
            raise error_named(fitted.quote.error, fitted.quote.detail)
        return fitted

    def _find_least_share_micro(self) -> int:
        """Return the part of the budget that a job needs. Until a price is known, that is all of it."""
        return PRICE_MARGIN * self._dearest_micro or self._budget_micro or 0

    def _start(self, compute: Quorate) -> StartedFiles | None:
        if self.running and self._budget_micro is not None:
            left_micro = self._budget_micro - self._sum_bound_micro()
            if left_micro < self._find_least_share_micro():
                return None
        places = self._group()
        fitted = None
        if len(places) > 1:
            with contextlib.suppress(errors.UserError, errors.JobError):  # a single job may still fit
                fitted = self._fit(compute, places)
        if fitted is None:
            places = places[:1]
            fitted = self._fit(compute, places)
        draft = fitted.draft
        if draft.hold == "shrunk" and self.running:
            return None
        self._announce(fitted)
        self._announce = lambda fitted: None
        # The journal comes first, so that no job exists which the next command could not find.
        key = f"each-{secrets.token_hex(16)}"
        self._record_key(places, key)
        # The program is already chosen. Drop the alternatives, or each use of the key would hash them again.
        job = compute.submit(draft if draft.lanes else replace(draft, choices=()), key)
        for _ in places[1:]:
            self._waiting.popleft()
        part = self._waiting[0]._replace(places=places)
        return StartedFiles(part, replace(draft, input=b""), job, elements=range(len(places)))

    def _record_key(self, places: Sequence[int], key: str) -> None:
        """Record the idempotency key under which the job for these files is about to be submitted."""
        names = (self._drafts.names[place] for place in places)
        self._journal.add(*(JournalEntry(name, key, 0, element=element) for element, name in enumerate(names)))

    def _read(self, compute: Quorate, started: StartedFiles, result: Result) -> OpenedRuns:
        runs = OpenedRuns(result, result.elements(), compute.element_logs(started.job))
        if started.draft.origin and started.draft.origin.script:
            RunRecord(compute.origin_of(started.job), runs.elements, is_one_of_many=True).require_complete(None)
        return runs

    def _accept(self, compute: Quorate, started: StartedFiles, runs: OpenedRuns) -> list[Part]:
        result, elements, logs = runs
        view = compute.status(started.job)
        self.agreed.add(view.agreed)
        self._observe(elements, result.outcome.accepted.fuel_bucket)

        def explain(element: Element, log: bytes) -> errors.QuorateError | None:
            error = find_run_error(view, compute.genesis.caps.limits, (element,), log, started.draft.origin)
            has_bought_fuel = self._budget_micro is not None and "fuel" in started.draft.left_open
            is_late = log.endswith(LIMIT_REMARK % b"time")  # a segment has the same status at its time limit
            if error and element.status == RunStatus.OUT_OF_FUEL and has_bought_fuel and not is_late:
                error.fix = "run it again with a higher --budget"
            return error

        return self._keep(started, elements, logs, explain, result.paid_micro)

    def _keep(
        self,
        started: StartedFiles,
        elements: Sequence[Element],
        logs: Sequence[bytes],
        explain: Callable[[Element, bytes], errors.QuorateError | None],
        paid_micro: int,
    ) -> list[Part]:
        """Save the results of a part, and return what has to run again alone."""
        self._progress.clear()
        again = []
        for place, index in zip(started.part.places, started.elements, strict=True):
            element = elements[index]
            if len(elements) > 1 and SHARED_LIMITS.get(element.status) in started.draft.left_open:
                again.append(place)
                continue
            notes = [line for line in RunRecord(started.draft.origin, [element]).notes() if line not in self._noted]
            self._noted.update(notes)
            share_micro = (paid_micro + index) // len(elements)  # these shares add up exactly
            self._results.save(place, element, explain(element, logs[index]), started.job, share_micro)
            self.ended_calls += 1
            log, remarks = split_off_remarks(logs[index])
            self._keep_remarks(place, remarks)
            for text in filter(None, (log.decode(errors="replace").removesuffix("\n"), *notes)):
                self._show(text)
        self._alone.update(again)
        return [Part([place]) for place in again]

    def _keep_remarks(self, place: int, remarks: list[Remark]) -> None:
        if remarks:
            self.remarks[place] = remarks

    def _failed(self, started: StartedFiles, error: errors.QuorateError) -> list[Part]:
        """Handle a failed job. One run can end a whole array, as by a timeout, so an array's files are retried
        alone."""
        self._alone.update(started.part.places)
        if started.draft.elements > 1 and not isinstance(error, errors.JobCancelled):
            return [Part([place]) for place in started.part.places]
        if isinstance(error, errors.RunTimeout) or not started.job:  # only this file is affected, so go on
            self._results.endings[started.part.places[0]] = Ending(None, error, started.job)
            self.ended_calls += 1
            return []
        if isinstance(error, errors.UnsentFiles | errors.BadScript):  # other providers would fail too
            started = replace(started, part=started.part._replace(retries=1), resumed=None)
        return super()._failed(started, error)

    def _add_price(self, started: StartedFiles, price_micro: int) -> None:
        if started.resumed:  # the files of that job whose results were saved are counted already
            price_micro = price_micro * len(started.part.places) // started.draft.elements
        super()._add_price(started, price_micro)
        self._dearest_micro = max(self._dearest_micro, price_micro)
        if started.resumed:
            self._results.earlier_micro += price_micro
        else:
            self.paid_micro += price_micro
