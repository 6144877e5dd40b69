"""Runs the files of a stored batch as jobs, and records each step so that another process can continue."""

from __future__ import annotations

from collections import defaultdict, deque
from collections.abc import Callable, Sequence
from dataclasses import replace
from itertools import islice
from pathlib import Path

import msgspec

from quorate import errors
from quorate.client.batches.operator_pool import OperatorPool
from quorate.client.batches.records import Batch, BatchRun, RunState, StoredError
from quorate.client.batches.terms import compute_most_micro
from quorate.client.blocking import Quorate
from quorate.client.draft import Draft
from quorate.client.drafting.defaults import Fitted
from quorate.client.each.file_results import UNCHECKED_FOLDER, Ending
from quorate.client.each.file_runs import ARRAY_FUEL, FileRuns, RunDrafts, RunResults, StartedFiles
from quorate.client.functions.pacer import Pacer
from quorate.client.functions.part_window import Part
from quorate.client.keys.keyring import keyring_of
from quorate.client.results.remarks import Remark
from quorate.client.results.result_files import describe_folded
from quorate.files.private import sync_descriptor, sync_folder, world_error
from quorate.model.units import MicroCredits

NOTES_MAX = 20
FEW_CREDITS = "credits: your balance covers only one job at a time"
ARRAY_FUEL_MAX = 8 * ARRAY_FUEL
"""Runs share a job because earlier ones were short. If they are long after all, this limit ends the job within about a
minute, and each gets its own job with its full limits."""
LACKING_FILES = (errors.UnsentFiles, errors.BadScript)
"""The errors for a result whose job has lacked something, which the further jobs would probably lack too."""
SHARE_MARGIN = 2
"""A share of the budget that is this multiple of a job's highest price leaves its fuel as it is."""


class BatchRuns(FileRuns):
    """The unfinished runs of a batch. After an error, make a new one: it continues from what is stored."""

    def __init__(self, drafts: RunDrafts, results: RunResults, batch: Batch) -> None:
        super().__init__(drafts, results, (), lambda text: None)
        self._batch = batch
        self._order = order = batch.read_order()
        self._pool = OperatorPool(order.operators, order.operators_min, batch.read_activity().holders)
        self.pacer = Pacer(self._pool, order.proof.replicas, drafts.template.limits.run_ms)
        self._budget_micro = order.most_micro if order.has_budget else None
        payments = batch.read_payments().values()
        self._spent_micro = sum(payments)
        self._dearest_micro = max(payments, default=0)
        self._next_micro = 0
        """The most that the job which was quoted last can cost."""
        self._is_short_of_credits = False
        self._has_seen_providers = False
        self._is_wanted: Callable[[], bool] = lambda: True
        self._begun: set[str] = set()
        self._noted.update(batch.read_activity().notes)
        if drafts.template.votes_on_files:
            self._noted.add(f"the logs, the printed output and other files are unchecked, in {UNCHECKED_FOLDER}/")
        self.ended_calls = batch.read_progress().done

    def feed(self, compute: Quorate, is_wanted: Callable[[], bool]) -> None:
        """Submit and collect jobs until all runs have ended, the batch has to stop, or `is_wanted` returns False."""
        self._is_wanted = is_wanted
        self._restore(compute)
        self._batch.update_activity(state="running")
        while not self.is_over:
            if not is_wanted():
                return
            begun = {view.job for view in self.advance_batch(compute) if view.state == "running"}
            fresh = (started for started in self.running if started.job in begun and started.job not in self._begun)
            self._batch.record_states((place, "running", one.job, None) for one in fresh for place in one.part.places)
            self._begun = begun
            self.jobs.clear()
            notes = tuple(sorted(self._noted)[:NOTES_MAX])
            self._batch.update_activity(waits_for=self._describe_wait(), notes=notes, holders=self._pool.holders)
        has_unfinished = bool(self._batch.list_runs(("waiting", "running"), limit=1))
        if self._stopped_by and (has_unfinished or isinstance(self._stopped_by, LACKING_FILES)):
            self._batch.update_activity(state="stopped", waits_for="", error=StoredError.of(self._stopped_by))
        else:
            self._batch.update_activity(state="ended", waits_for="")

    def _describe_wait(self) -> str:
        if self._stopped_by:
            return f"its last jobs, and then stops: {self._stopped_by.message}"
        if not self._waiting:
            return ""
        if self._pool.shortage:
            return f"providers: {self._pool.shortage}"
        if self.held_by:
            return f"the next job to become possible: {self.held_by.message}"
        return FEW_CREDITS if self._is_short_of_credits else ""

    def _restore(self, compute: Quorate) -> None:
        """Continue with each job that the node knows, even one that has ended: it may have been paid for."""
        by_key: dict[str, list[BatchRun]] = defaultdict(list)
        for run in self._batch.list_runs(("waiting", "running")):
            by_key[run.key].append(run)
        unsent = by_key.pop("", [])
        keyring = keyring_of(self._batch.home)
        for key, runs in by_key.items():
            job = keyring.job_under(key)
            try:
                view = compute.status(job.hex()) if job else None
            except errors.UnknownJob:
                view = None
            if view is None:
                unsent += runs
                continue
            held_micro = MicroCredits(view.paid_micro if view.settled else view.price_max_micro)
            draft = replace(self._drafts.template, budget_micro=held_micro, elements=view.elements)
            part = Part([run.place for run in runs], retries=runs[0].redraws)
            self.running.append(StartedFiles(part, draft, view.job, elements=[run.element for run in runs]))
        unsent.sort(key=lambda run: -self._drafts.measure(run.place))
        self._waiting = deque(Part([run.place], retries=run.redraws) for run in unsent)
        self._alone.update(run.place for run in unsent if run.redraws)

    def _prepare(self, places: Sequence[int]) -> Draft:
        """Return the draft with the quoted vote, so that a pool that has shrunk does not get a weaker one."""
        draft = self._drafts.draft(places)
        if len(places) > 1 and "fuel" in draft.left_open:
            fuel = min(draft.limits.fuel, ARRAY_FUEL_MAX // len(places))
            draft = replace(draft, limits=msgspec.structs.replace(draft.limits, fuel=fuel))
        return replace(draft, proof=self._order.proof, left_open=draft.left_open - {"proof"}, is_placed=True)

    def _fit(self, compute: Quorate, places: Sequence[int]) -> Fitted:
        fitted = super()._fit(compute, places)
        self._pool.observe_quote(fitted.quote)
        fitted = fitted._replace(draft=self._pool.leave_out_holders(fitted.draft))
        self._is_short_of_credits = fitted.draft.hold == "shrunk"
        self._next_micro = compute_most_micro(fitted.quote)
        if self._sum_bound_micro() + self._next_micro > self._order.most_micro:
            message = "the next job could take the batch above its highest price"
            raise errors.UnaffordableJob(message, field="budget", fix="submit it again with a higher --budget")
        if len(places) == 1:
            self._require_enough_fuel(fitted)
        return fitted

    def _require_enough_fuel(self, fitted: Fitted) -> None:
        """Raise UnaffordableJob if the money that is left buys less fuel than an earlier job has used. Such a job would
        probably be paid for, and fail."""
        if "fuel" not in fitted.draft.left_open or fitted.quote.most_micro >= self._dearest_micro:
            return
        if self._is_short_of_credits:
            fix = "add credits to your account, and submit the batch again"
            raise errors.UnaffordableJob("your balance does not cover the next run", field="balance", fix=fix)
        if self._budget_micro is not None and fitted.draft.budget_micro < self._find_least_share_micro():
            fix = "submit it again with a higher --budget"
            raise errors.UnaffordableJob("the rest of the budget does not cover the next run", field="budget", fix=fix)

    def _find_least_share_micro(self) -> int:
        """Return no more than a job can use, so that long runs need not wait for each other to learn their price."""
        share_micro = super()._find_least_share_micro()
        return min(share_micro, SHARE_MARGIN * self._order.run_most_micro or share_micro)

    def _sum_bound_micro(self) -> int:
        return self._spent_micro + sum(one.draft.budget_micro for one in self.running)

    def _record_key(self, places: Sequence[int], key: str) -> None:
        self._batch.record_key(places, key, self._waiting[0].retries)

    def _start(self, compute: Quorate) -> StartedFiles | None:
        if not self._is_wanted():
            return None
        if not self._has_seen_providers:  # not earlier, because a node that has just started knows no provider
            self._observe_providers(compute)
            self._has_seen_providers = True
        started = super()._start(compute)
        if started is None:
            return None
        self._batch.record_states((place, "waiting", started.job, None) for place in started.part.places)
        return replace(started, draft=replace(started.draft, budget_micro=MicroCredits(self._next_micro)))

    def _collect(self, compute: Quorate, started: StartedFiles, wait_s: float) -> bool:
        lost_before = len(self.lost)
        try:
            if not super()._collect(compute, started, wait_s):
                return False
        except LACKING_FILES as error:  # the other jobs are paid for too, so they are still collected
            self._add_price(started, compute.wait_settled(started.job).paid_micro)
            self.running.remove(started)
            self.lost.update(dict.fromkeys(started.part.places, error))
            self._drop_waiting(self._stopped_by or error)
        # The price is recorded by now. Until the runs are too, a new process would only fetch their results again.
        lost = islice(reversed(self.lost.items()), len(self.lost) - lost_before)
        endings = self._results.endings | {place: Ending(None, error) for place, error in lost}
        self._sync_saved_files()
        self._batch.record_states(
            (place, _find_state(end), started.job, end.error if end else None)
            for place, end in (dict.fromkeys(started.part.places) | endings).items()
        )
        unsaved = (file for file in self._results.saved if file.how in ("withheld", "beside"))
        for file in islice(unsaved, max(0, NOTES_MAX - len(self._noted))):
            misplaced = f"the result {file.path} of job {started.job[:12]} could not be saved at its own path"
            self._noted.add(describe_folded([file]) or misplaced)
        self._noted.update(self._results.notes[: max(0, NOTES_MAX - len(self._noted))])
        self._results.notes.clear()
        self._results.endings.clear()
        self._results.saved.clear()
        return True

    def _keep_remarks(self, place: int, remarks: list[Remark]) -> None:
        self._batch.record_remarks(place, remarks)

    def _sync_saved_files(self) -> None:
        """Write the new results to the disk, or a power cut could leave empty files for runs that count as done."""
        places = [file.place for file in self._results.saved if file.how != "withheld"]
        out = Path(self._order.out or ".")
        try:
            for place in places:
                with place.open("rb") as file:
                    sync_descriptor(file.fileno())
            for folder in {folder for place in places for folder in place.parents if folder.is_relative_to(out)}:
                sync_folder(folder)
        except FileNotFoundError:
            pass  # the user has moved the results already
        except OSError as error:
            raise world_error(error, Path(self._order.results), "syncing") from None

    def _failed(self, started: StartedFiles, error: errors.QuorateError) -> list[Part]:
        """Count a failed array as a draw of each of its runs, because the printed odds allow only so many."""
        return [part._replace(retries=started.part.retries + 1) for part in super()._failed(started, error)]

    def _redraw(self, started: StartedFiles) -> list[Part]:
        self._alone.update(started.part.places)
        return [Part([place], retries=started.part.retries + 1) for place in started.part.places]

    def _add_price(self, started: StartedFiles, price_micro: int) -> None:
        if self._batch.record_payment(started.job, price_micro):
            self._spent_micro += price_micro
        self._dearest_micro = max(self._dearest_micro, price_micro)

    def _drop_waiting(self, error: errors.QuorateError) -> None:
        """Start no more jobs. The runs stay stored as waiting, for the next command that submits this batch."""
        self._waiting.clear()
        self._stopped_by = error


def _find_state(ending: Ending | None) -> RunState:
    """Return the state of a run whose job has ended. Without an `ending`, it needs another job."""
    if ending is None:
        return "waiting"
    return "failed" if ending.error else "done"
