"""Runs the runs of `quorate run --each` while the command waits, at providers or on this machine."""

from __future__ import annotations

import contextlib
from collections import defaultdict, deque
from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import NamedTuple

from quorate import errors
from quorate.client.blocking import Quorate
from quorate.client.each.file_results import Ending, FileResults
from quorate.client.each.pacing import Pacing
from quorate.client.each.run_window import RunWindow
from quorate.client.each.run_work import RunWork, StartedRuns
from quorate.client.functions.map_journal import JournalEntry, MapJournal
from quorate.client.functions.map_progress import MapProgress
from quorate.client.functions.part_window import Part, can_give_result
from quorate.client.keys.keyring import keyring_of
from quorate.client.local.local_run import open_local_runner
from quorate.client.local.machine_limits import with_machine_limits
from quorate.execute.kinds import kind_of
from quorate.home.config import home_folder
from quorate.model.runs.trap import RunStatus
from quorate.model.units import MicroCredits


class NewJobs(NamedTuple):
    """The number of jobs that a command has started, and what they have cost."""

    jobs: int = 0
    paid_micro: int = 0


class JournalStore:
    """A `RunStore` in a journal, for the runs at the places `missing`. With `is_forced`, it reuses no job."""

    def __init__(self, work: RunWork, journal: MapJournal, missing: Sequence[int], *, is_forced: bool) -> None:
        self.paid_micro = 0
        """What the jobs that this command has started have cost."""
        assert isinstance(work.results, FileResults)
        self._work = work
        self._results = work.results
        self._journal = journal
        self._missing = missing
        self._is_forced = is_forced

    def restore(self, compute: Quorate) -> tuple[list[StartedRuns], list[Part]]:
        if self._is_forced:
            self.forget(self._missing)
            return [], [Part([place]) for place in self._missing]
        names = self._work.drafts.names
        by_key: dict[str, dict[int, JournalEntry]] = defaultdict(dict)
        for place in self._missing:
            # Releases before 0.9.0 noted a job under the run's name alone.
            entry = self._journal.earlier.get(self._name(place)) or self._journal.earlier.get(names[place])
            if entry and entry.key and not (entry.part == names[place] and self._results.has_other_tree(place)):
                by_key[entry.key][place] = entry
        keyring = keyring_of(home_folder())
        running = []
        for key, entries in by_key.items():
            if (job := keyring.job_under(key)) and can_give_result(compute, job.hex()):
                view = compute.status(job.hex())
                held_micro = MicroCredits(view.paid_micro if view.settled else view.price_max_micro)
                draft = replace(self._work.drafts.template, budget_micro=held_micro, elements=view.elements)
                elements = [entry.element for entry in entries.values()]
                entry = next(iter(entries.values()))
                running.append(StartedRuns(Part(list(entries)), draft, view.job, entry, elements=elements))
        resumed = {place for started in running for place in started.part.places}
        return running, [Part([place]) for place in self._missing if place not in resumed]

    def record_key(self, part: Part, key: str) -> None:
        names = map(self._name, part.places)
        self._journal.add(*(JournalEntry(name, key, 0, element=element) for element, name in enumerate(names)))

    def record_job(self, started: StartedRuns) -> None:
        """Record nothing, because the key leads to the job."""

    def record_price(self, started: StartedRuns, price_micro: int) -> int:
        if not started.resumed:
            self.paid_micro += price_micro
            return price_micro
        # An earlier command may have saved some runs of this job, and their shares of its price are counted already.
        share_micro = price_micro * len(started.part.places) // started.draft.elements
        self._work.results.earlier_micro += share_micro
        return share_micro

    def record_end(self, started: StartedRuns, lost: Mapping[int, errors.QuorateError]) -> None:
        """Record nothing, because `FileResults` remembers the runs whose results it has saved."""

    def forget(self, places: Sequence[int]) -> None:
        self._journal.add(*(JournalEntry(self._name(place), "", 0) for place in places))

    def _name(self, place: int) -> str:
        return self._work.drafts.names[place] + self._results.trees[place]


def run_here(work: RunWork, missing: Sequence[int], progress: MapProgress) -> None:
    """Run the runs at the places `missing` on this machine, one job after the other."""
    waiting = deque(Part([place]) for place in missing)
    with open_local_runner() as run, contextlib.ExitStack() as stack:
        stack.callback(progress.clear)
        while waiting:
            if progress.is_due:
                progress.show(len(work.results.endings))
            places = work.group(waiting)
            draft = with_machine_limits(work.drafts.draft(places))
            for _ in places:
                waiting.popleft()
            waiting.extendleft(work.run_here(StartedRuns(Part(places), draft, elements=range(len(places))), run))


def run_away(
    compute: Quorate, work: RunWork, missing: Sequence[int], pacing: Pacing, progress: MapProgress, *, is_forced: bool
) -> NewJobs:
    """Run the runs at the places `missing` as jobs."""
    # Commands in other directories may run the same program meanwhile, and note their jobs in this journal.
    path = keyring_of(home_folder()).folder / "maps" / f"{work.drafts.identity.hex()}.each"
    journal = MapJournal(path, is_shared=True)
    with journal.writing(), contextlib.ExitStack() as stack:
        stack.callback(progress.clear)
        store = JournalStore(work, journal, missing, is_forced=is_forced)
        window = RunWindow(compute, work, store, pacing, progress)
        window.run_to_end(compute)
        endings = work.results.endings
        endings |= {place: Ending(None, error) for place, error in window.lost.items()}
        store.forget([place for place, ending in endings.items() if _may_end_otherwise(work, ending)])
    return NewJobs(len(window.jobs), store.paid_micro)


def _may_end_otherwise(work: RunWork, ending: Ending) -> bool:
    """Return whether a failed run may end differently in a new job. Other failures are shown again for free."""
    if not (ending.error and ending.element) or ending.error.field == "out":  # the latter has only not been saved
        return False
    program = work.drafts.template.program
    is_exact = kind_of(program).is_repeatable(program) and not program.may_split
    return not is_exact or ending.element.status == RunStatus.OUT_OF_FUEL
