"""Runs the runs of a stored batch as jobs, and records each step so that another process can continue."""

from __future__ import annotations

import contextlib
from collections import defaultdict
from collections.abc import Callable, Mapping
from dataclasses import replace
from itertools import islice
from pathlib import Path

from quorate import errors
from quorate.client.batches.records import Batch, BatchKind, BatchRun, RunState, StoredError
from quorate.client.batches.terms import describe_awaited
from quorate.client.blocking import Quorate
from quorate.client.each.file_results import UNCHECKED_FOLDER, Ending
from quorate.client.each.pacing import BatchPacing
from quorate.client.each.results_index import write_batch_index
from quorate.client.each.run_window import LACKING_FILES, RunWindow
from quorate.client.each.run_work import RunWork, StartedRuns
from quorate.client.functions.map_progress import MapProgress
from quorate.client.functions.part_window import Part
from quorate.client.results.result_files import describe_folded
from quorate.files.operating_system import IS_WINDOWS, sync_folder
from quorate.files.private import sync_descriptor, world_error
from quorate.model.responses.views import JobView
from quorate.model.units import MicroCredits

NOTES_MAX = 20
FEW_CREDITS = "credits: your balance covers only one job at a time"


def restore_notes(batch: Batch, work: RunWork) -> None:
    if batch.read_order().kind not in (BatchKind.CHAIN, BatchKind.JOB):  # for a single run, `result` prints the notes
        work.noted.update(batch.read_activity().notes)
        if work.drafts.template.votes_on_files:
            work.noted.add(f"the logs, the printed output and other files are unchecked, in {UNCHECKED_FOLDER}/")


def _list_notes(work: RunWork) -> tuple[str, ...]:
    return tuple(sorted(work.noted)[:NOTES_MAX])


def feed_batch(compute: Quorate, batch: Batch, work: RunWork, is_wanted: Callable[[], bool]) -> None:
    """Submit and collect jobs until all runs have ended, the batch has to stop, or `is_wanted` returns False."""
    template = work.drafts.template
    restore_notes(batch, work)
    pacing = BatchPacing(batch, template.limits.run_ms, is_wanted)
    done = batch.read_progress().done
    window = RunWindow(compute, work, BatchStore(batch, work), pacing, MapProgress(template.name, 0, has_parts=True))
    window.ended_calls = done
    batch.update_activity(state="running")
    known: set[str] = set()
    while not window.is_over:
        if not is_wanted():
            return
        unfinished = window.advance_batch(compute)
        running = {view.job for view in unfinished if view.state == "running"}
        begun = (started for started in window.running if started.job in running and started.job not in known)
        batch.record_states((place, "running", one.job, None) for one in begun for place in one.part.places)
        known = running
        window.jobs.clear()  # a batch never reads this list, which would grow with its runs
        batch.update_activity(waits_for=_describe_wait(window, pacing, unfinished), notes=_list_notes(work))
    if batch.read_order().kind.saves_elements:
        with contextlib.suppress(errors.WorldError):  # `result` tries again, and reports the error
            write_batch_index(batch)
    has_unfinished = bool(batch.list_runs(("waiting", "running"), limit=1))
    if window.stopped_by and (has_unfinished or isinstance(window.stopped_by, LACKING_FILES)):
        batch.update_activity(state="stopped", waits_for="", error=StoredError.of(window.stopped_by))
    else:
        batch.update_activity(state="ended", waits_for="")


def _describe_wait(window: RunWindow, pacing: BatchPacing, unfinished: list[JobView]) -> str:
    if window.stopped_by:
        return f"its last jobs, and then stops: {window.stopped_by.message}"
    if (awaited := describe_awaited(unfinished)) or not window.has_waiting_runs:
        return awaited
    if window.held_by:
        return f"the next job to become possible: {window.held_by.message}"
    return FEW_CREDITS if pacing.is_short_of_credits else ""


class BatchStore:
    """A `RunStore` in the database of a batch."""

    def __init__(self, batch: Batch, work: RunWork) -> None:
        self._batch = batch
        self._order = batch.read_order()
        self._work = work

    def restore(self, compute: Quorate) -> tuple[list[StartedRuns], list[Part]]:
        """Continue with each job that the node knows, even one that has ended: it may have been paid for."""
        by_key: dict[str, list[BatchRun]] = defaultdict(list)
        for run in self._batch.list_runs(("waiting", "running")):
            by_key[run.key].append(run)
        unsent = by_key.pop("", [])
        running = []
        for key, runs in by_key.items():
            job = self._batch.find_job(key)
            try:
                view = compute.status(job) if job else None
            except errors.UnknownJob:
                view = None
            if view is None:
                unsent += runs
                continue
            held_micro = MicroCredits(view.paid_micro if view.settled else view.price_max_micro)
            draft = replace(self._work.drafts.template, budget_micro=held_micro, elements=view.elements)
            part = Part([run.place for run in runs], retries=runs[0].redraws)
            running.append(StartedRuns(part, draft, view.job, elements=[run.element for run in runs]))
        unsent.sort(key=lambda run: -self._work.drafts.measure(run.place))
        self._work.alone.update(run.place for run in unsent if run.redraws)
        return running, self._work.select_waiting([Part([run.place], retries=run.redraws) for run in unsent])

    def record_key(self, part: Part, key: str) -> None:
        self._batch.record_key(part.places, key, part.retries)

    def record_job(self, started: StartedRuns) -> None:
        self._batch.record_states((place, "waiting", started.job, None) for place in started.part.places)

    def record_price(self, started: StartedRuns, price_micro: int) -> int:
        return price_micro if self._batch.record_payment(started.job, price_micro) else 0

    def record_end(self, started: StartedRuns, lost: Mapping[int, errors.QuorateError]) -> None:
        """Record how the job's runs have ended. After a kill before this, their results are only fetched again."""
        results = self._work.results
        endings = results.endings | {place: Ending(None, error) for place, error in lost.items()}
        self._sync_saved_files()
        for place, remarks in self._work.remarks.items():
            self._batch.record_remarks(place, remarks)
        self._batch.update_activity(notes=_list_notes(self._work))
        self._batch.record_states(
            (place, _find_state(end), started.job, end.error if end else None)
            for place, end in (dict.fromkeys(started.part.places) | endings).items()
        )
        noted = self._work.noted
        unsaved = (file for file in results.saved if file.how in ("withheld", "beside"))
        for file in islice(unsaved, max(0, NOTES_MAX - len(noted))):
            misplaced = f"the result {file.path} of job {started.job[:12]} could not be saved at its own path"
            noted.add(describe_folded([file]) or misplaced)
        noted.update(results.notes[: max(0, NOTES_MAX - len(noted))])
        for recorded in (results.notes, results.endings, results.saved, self._work.remarks):
            recorded.clear()

    def _sync_saved_files(self) -> None:
        """Write the new results to the disk, or a power cut could leave empty files for runs that count as done."""
        places = [file.place for file in self._work.results.saved if file.how != "withheld"]
        out = Path(self._order.out or ".")
        try:
            for place in (place for place in places if place.is_file() and not place.is_symlink()):
                with place.open("r+b" if IS_WINDOWS else "rb") as file:  # Windows syncs only what it may write
                    sync_descriptor(file.fileno())
            for folder in {folder for place in places for folder in place.parents if folder.is_relative_to(out)}:
                sync_folder(folder)
        except FileNotFoundError:
            pass  # the user has moved the results already
        except OSError as error:
            raise world_error(error, Path(self._order.results), "syncing") from None


def _find_state(ending: Ending | None) -> RunState:
    """Return the state of a run whose job has ended. Without an `ending`, it needs another job."""
    if ending is None:
        return "waiting"
    return "failed" if ending.error else "done"
