"""Keeps the jobs of a list of runs under way at providers, for a command that waits and for a batch alike.

The *work* says what a run is, the *store* remembers the jobs for a later process, and the *pacing* decides when the
next job starts and what it may cost.
"""

from __future__ import annotations

import contextlib
import secrets
from collections import deque
from collections.abc import Mapping, Sequence
from dataclasses import replace
from itertools import islice
from typing import Protocol

from quorate import errors
from quorate.client.batches.terms import REDRAWS_MAX
from quorate.client.blocking import Quorate
from quorate.client.drafting.defaults import Fitted
from quorate.client.each.file_results import Ending
from quorate.client.each.pacing import Pacing
from quorate.client.each.run_work import OpenedRuns, RunWork, StartedRuns, UndeliveredResultError
from quorate.client.functions.map_progress import MapProgress
from quorate.client.functions.pacer import count_busy_slots
from quorate.client.functions.part_window import RUNNING_MAX, Part, PartWindow
from quorate.client.results.result import Result
from quorate.model.units import MicroCredits

LACKING_FILES = (errors.UnsentFiles, errors.BadScript)
"""The errors for a result whose job has lacked something, which the further jobs would probably lack too."""


class RunStore(Protocol):
    """Remembers the jobs of the runs, so that the process that continues after a kill pays for none of them twice."""

    def restore(self, compute: Quorate) -> tuple[list[StartedRuns], list[Part]]:
        """Return the jobs that an earlier process has started, and the runs that have none."""

    def record_key(self, part: Part, key: str) -> None:
        """Record the idempotency key under which the job for these runs is about to be submitted."""

    def record_job(self, started: StartedRuns) -> None: ...

    def record_price(self, started: StartedRuns, price_micro: int) -> int:
        """Record the price of a job that has ended, and return how much of it was not counted before."""

    def record_end(self, started: StartedRuns, lost: Mapping[int, errors.QuorateError]) -> None:
        """Record that the job was collected. The runs in `lost` have ended without a result."""


class RunWindow(PartWindow[StartedRuns, OpenedRuns]):
    """The unfinished runs in `store`. After an error, make a new one: it continues from what is stored."""

    def __init__(self, compute: Quorate, work: RunWork, store: RunStore, pacing: Pacing, progress: MapProgress) -> None:
        running, waiting = store.restore(compute)
        super().__init__(waiting, progress, pacing.pacer)
        self.running = running
        self.has_parts = len(waiting) + sum(len(started.part.places) for started in running) > 1
        self._compute = compute
        self._work = work
        self._store = store
        self._pacing = pacing
        self._has_seen_providers = False
        self._waits_for_payment = True

    @property
    def has_waiting_runs(self) -> bool:
        return bool(self._waiting)

    @property
    def stopped_by(self) -> errors.QuorateError | None:
        """The error because of which no further job starts, if there is one."""
        return self._stopped_by

    def run_to_end(self, compute: Quorate) -> None:
        while not self.is_over:
            self._start_some(compute)
            while self.running and not self._look(compute):
                pass

    def _sum_held_micro(self) -> int:
        return sum(started.draft.budget_micro for started in self.running)

    def _observe_providers(self, compute: Quorate) -> None:
        with contextlib.suppress(errors.UserError):  # a token may lack the scope
            self._find_ready_providers(compute)
        self._has_seen_providers = True

    def _fit(self, compute: Quorate, places: Sequence[int]) -> Fitted:
        """Return the job for these runs. Without a pacer, this also sizes the window for jobs like it."""
        draft = self._work.draft(compute, places)
        if not self.pacer:
            self._size_window(draft.proof)
            if self._work.needs_job_for_each:  # each job keeps only one slot of a provider busy
                filling = int(sum(self._slots) // count_busy_slots(draft.proof, self._operators))
                self._running_max = min(RUNNING_MAX, max(self._running_max, filling))
        jobs = max(1, min(-(-len(self._waiting) // len(places)), self._count_room()))
        try:
            return self._pacing.fit(compute, draft, self._sum_held_micro(), jobs)
        except errors.UnaffordableJob as error:
            raise self._work.explain_refusal(error) from None

    def _start(self, compute: Quorate) -> StartedRuns | None:
        if not self._work.may_start(compute, self._waiting[0].places[0]):
            self._waiting.popleft()
            return None
        if not self._pacing.is_wanted() or (self.running and not self._pacing.has_share(self._sum_held_micro())):
            return None
        if not self._has_seen_providers:  # not earlier, because a node that has just started knows no provider
            self._observe_providers(compute)
        places = self._work.group(self._waiting)
        fitted = None
        if len(places) > 1:
            with contextlib.suppress(errors.UserError, errors.JobError):  # a single job may still fit
                fitted = self._fit(compute, places)
        if fitted is None:
            places = places[:1]
            fitted = self._fit(compute, places)
        draft = fitted.draft
        if draft.hold == "shrunk" and self.running:  # the jobs under way will return credits
            return None
        held_micro = MicroCredits(self._pacing.begin_job(fitted))
        # The key is stored first, so that no job exists which the next process could not find.
        part = self._waiting[0]._replace(places=places)
        key = f"each-{secrets.token_hex(16)}"
        self._store.record_key(part, key)
        # The program is already chosen. Drop the alternatives, or each use of the key would hash them again.
        job = compute.submit(draft if draft.lanes else replace(draft, choices=(), named_choices=()), key)
        for _ in places[1:]:
            self._waiting.popleft()
        kept = replace(draft, input=b"", budget_micro=held_micro)
        started = StartedRuns(part, kept, job, elements=range(len(places)))
        self._store.record_job(started)
        return started

    def _collect(self, compute: Quorate, started: StartedRuns, wait_s: float) -> bool:
        lost_before = len(self.lost)
        try:
            if not super()._collect(compute, started, wait_s):
                return False
        except LACKING_FILES as error:
            if not self.pacer:
                raise
            # Nobody watches a batch, so it collects its other jobs, which are paid for too, before it stops.
            self._add_price(started, compute.wait_settled(started.job).paid_micro)
            self.running.remove(started)
            self.lost.update(dict.fromkeys(started.part.places, error))
            self._drop_waiting(self._stopped_by or error)
        self._store.record_end(started, dict(islice(reversed(self.lost.items()), len(self.lost) - lost_before)))
        return True

    def _read(self, compute: Quorate, started: StartedRuns, result: Result) -> OpenedRuns:
        return self._work.read(compute, started, result)

    def _accept(self, compute: Quorate, started: StartedRuns, runs: OpenedRuns) -> list[Part]:
        try:
            again = self._work.accept(compute, started, runs, has_budget=self._pacing.budget_micro is not None)
        except UndeliveredResultError as cause:
            if started.part.retries < REDRAWS_MAX:
                return self._redraw(started)
            message = f"the providers did not deliver the state, even after {REDRAWS_MAX} further draws: {cause}"
            fix = "run the same command again, which repeats the segment"
            return self._failed(started, errors.JobFailed(message, field="result", fix=fix))
        self.ended_calls += len(started.part.places) - len(again)
        return again

    def _failed(self, started: StartedRuns, error: errors.QuorateError) -> list[Part]:
        self._work.explain_failure(started, error)
        if again := self._work.split_failed_array(started, error):
            # A batch allows each run only so many draws, and the array was one of them.
            return self._redraw(started) if self.pacer else again
        if isinstance(error, errors.RunTimeout):  # only this run is affected, so go on
            place = started.part.places[0]
            if unfinished := self._compute.unfinished(started.job):
                self._work.results.keep_unchecked(place, unfinished, started.job)
            self._work.results.endings[place] = Ending(None, error, started.job)
            self.ended_calls += 1
            return []
        if isinstance(error, LACKING_FILES):  # other providers would fail too, so the run gets no retry
            started = replace(started, part=started.part._replace(retries=1), resumed=None)
        return super()._failed(started, error)

    def _redraw(self, started: StartedRuns) -> list[Part]:
        self._work.alone.update(started.part.places)
        return [Part([place], retries=started.part.retries + 1) for place in started.part.places]

    def _add_price(self, started: StartedRuns, price_micro: int) -> None:
        self._pacing.add_price(self._store.record_price(started, price_micro))

    def _drop_waiting(self, error: errors.QuorateError) -> None:
        if self.pacer:  # a batch's runs stay stored as waiting, for the next command that submits it
            self._waiting = deque()
        super()._drop_waiting(error)
