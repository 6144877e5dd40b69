"""Runs a long list of runs as jobs, a few at a time, and retries a job that gives no result.

A *part* is the set of runs in one job. `map` and `--each` differ in how they draft a part and use its result. A command
that waits for its runs retries a job once. A batch, which nobody watches, follows the rules of its `Pacer` instead.
"""

from __future__ import annotations

import contextlib
import time
from abc import ABC, abstractmethod
from collections import deque
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Generic, NamedTuple, TypeVar

from quorate import errors
from quorate.client.batches.terms import describe_awaited
from quorate.client.blocking import Quorate
from quorate.client.draft import Draft
from quorate.client.functions.map_journal import JournalEntry
from quorate.client.functions.map_progress import MapProgress
from quorate.client.functions.pacer import Pacer, count_busy_slots, may_draw_again
from quorate.client.local.missing_file_reruns import PRICE_WAIT_S
from quorate.client.results.result import Result
from quorate.model.demands import Proof
from quorate.model.protocols import awaits_upgrade
from quorate.model.responses.monitoring_views import ProviderView
from quorate.model.responses.views import JobView

CHUNKS_MIN = 2
PARTS_PER_COHORT, RUNNING_MAX = 2, 32
LOST_MAX = 3
"""After this many parts have ended without a result, no further part is started."""
LOOK_S = 0.5
SLEEPERS_LOOK_S = 10
STALLED_MAX = 4 * RUNNING_MAX
"""So many jobs that wait for sleeping operators do not count as running, so that others can start meanwhile."""
UPGRADE_POLL_S = 2
LASTING_REFUSALS = (errors.ResultGone, errors.MissingKey, errors.WrongKey, errors.UnknownBlob, errors.TooLarge)


class Part(NamedTuple):
    places: Sequence[int]
    chunks_min: int = CHUNKS_MIN
    retries: int = 0


@dataclass(frozen=True, eq=False)
class StartedPart:
    """A running part. `job` is empty for a local run. `resumed` is the journal entry of an interrupted command."""

    part: Part
    draft: Draft
    job: str = ""
    resumed: JournalEntry | None = None


_Started = TypeVar("_Started", bound=StartedPart)
_Runs = TypeVar("_Runs")


class PartWindow(ABC, Generic[_Started, _Runs]):
    """The waiting and the running parts. `lost` has the error of each run whose job gave no result."""

    def __init__(self, parts: Iterable[Part], progress: MapProgress, pacer: Pacer | None = None) -> None:
        self.pacer = pacer
        self.held_by: errors.QuorateError | None = None
        """The error that keeps the next part from starting for now, if there is one."""
        self.jobs: list[str] = []
        self.lost: dict[int, errors.QuorateError] = {}
        self.running: list[_Started] = []
        self.ended_calls = 0
        self._waiting = deque(parts)
        self.has_parts = len(self._waiting) > 1
        self._progress = progress
        self._slots: list[int] = []
        self._operators = 0
        self._running_max = 1
        self._stalled = 0
        self._awaited = ""
        self._looked_s = time.monotonic()
        self._stopped_by: errors.QuorateError | None = None
        self._paid_micro: list[int | None] = []
        self._waits_for_payment = False
        self._waits_for_upgrade = pacer is None  # the feeder of a batch does its own waiting

    @abstractmethod
    def _start(self, compute: Quorate) -> _Started | None:
        """Submit the first waiting part, or return None if it must wait for credits that running jobs hold."""

    @abstractmethod
    def _read(self, compute: Quorate, started: _Started, result: Result) -> _Runs:
        """Open the result of a part. An error counts as a failure of its job."""

    @abstractmethod
    def _accept(self, compute: Quorate, started: _Started, runs: _Runs) -> list[Part]:
        """Deliver the runs of a part, and return what has to run again."""

    @property
    def is_over(self) -> bool:
        return not (self._waiting or self.running)

    def _find_ready_providers(self, compute: Quorate) -> list[ProviderView]:
        """Return the providers that take jobs, and note their slots."""
        providers = compute.providers().providers
        ready = [one for one in providers if one.state == "ready"]
        self._slots = [one.slots for one in ready]
        self._operators = len({one.operator for one in providers})
        return ready

    def _size_window(self, proof: Proof) -> None:
        cohorts = max(1, int(len(self._slots) // count_busy_slots(proof, self._operators)))
        self._running_max = min(RUNNING_MAX, PARTS_PER_COHORT * cohorts)

    def _count_room(self) -> int:
        return self._running_max + self._stalled - len(self.running)

    def advance_batch(self, compute: Quorate) -> list[JobView]:
        """Wait briefly, collect the parts that have ended, and start as many as the pool has room for.

        Return the states of the jobs that were running before, and still are.
        """
        assert self.pacer is not None
        views = {view.job: view for view in compute.poll([one.job for one in self.running], self.pacer.poll_s)}
        for started in list(self.running):
            view = views[started.job]
            # Waiting for a job also sends its keys, if an earlier process was killed before it could.
            if (view.settled or view.needs_wraps) and self._collect(compute, started, 0):
                del views[started.job]
        unfinished = list(views.values())
        self._running_max = len(self.running) + self.pacer.count_room(compute.providers().providers, unfinished)
        self._start_some(compute)
        return unfinished

    def _sum_bound_micro(self) -> int:
        """Return the amount paid so far plus the most that the running parts can still cost."""
        return sum(filter(None, self._paid_micro)) + sum(one.draft.budget_micro for one in self.running)

    def _add_price(self, started: _Started, price_micro: int) -> None:
        self._paid_micro.append(price_micro)

    def _start_some(self, compute: Quorate) -> None:
        if self._stopped_by:
            self._drop_waiting(self._stopped_by)
        was_held_by = self.held_by
        self.held_by = None
        try:
            while self._waiting and self._count_room() > 0 and (started := self._start(compute)):
                self.running.append(started)
                self.jobs.append(started.job)
                self._waiting.popleft()
        except (errors.UserError, errors.JobError) as error:
            # Retry when a running job ends and frees credits and quota. A batch also waits for providers.
            if self.running or (self.pacer and isinstance(error, errors.CohortTooLarge | errors.MatchTimeout)):
                self.held_by = error
                return
            if not self.ended_calls:
                raise
            self._drop_waiting(error)
        except errors.NotServing as error:
            if not (self._waits_for_upgrade and awaits_upgrade(error)):
                raise
            if not (was_held_by and awaits_upgrade(was_held_by)):
                self._progress.show_wait(error)
            self.held_by = error
            if not self.running:
                time.sleep(UPGRADE_POLL_S)

    def _look(self, compute: Quorate) -> bool:
        """Poll the running jobs, and return whether another part may be able to start."""
        if time.monotonic() >= self._looked_s + SLEEPERS_LOOK_S and self._observe_sleepers(compute):
            return True
        if self._progress.is_due:
            with contextlib.suppress(errors.QuorateError):
                shares = (len(one.part.places) * (compute.live(one.job).progress or 0) for one in self.running)
                self._progress.show(self.ended_calls + int(sum(shares)))
        return any(self._collect(compute, started, LOOK_S / len(self.running)) for started in self.running)

    def _observe_sleepers(self, compute: Quorate) -> bool:
        """Name the operators that jobs wait for, and return whether further jobs have begun to wait."""
        self._looked_s = time.monotonic()
        views = list(compute.poll([one.job for one in self.running], 0))
        if (awaited := describe_awaited(views)) and awaited != self._awaited:
            self._progress.say(f"waiting for {awaited}")
        self._awaited = awaited
        before, self._stalled = self._stalled, min(STALLED_MAX, sum(bool(view.awaited) for view in views))
        return self._stalled > before and bool(self._waiting)

    def _collect(self, compute: Quorate, started: _Started, wait_s: float) -> bool:
        """Deliver a part's runs or handle its failure, if its job ends within `wait_s`. Return whether it has."""
        try:
            result = compute.wait(started.job, wait_s, final=self._waits_for_payment)
            runs = self._read(compute, started, result)
        except errors.WorldError as error:
            if error.field == "timeout":
                return False
            raise
        except errors.QuorateError as error:
            _raise_if_transient(compute, started.job, error)
            if self.pacer and may_draw_again(compute.status(started.job), started.part.retries):
                again = self._redraw(started)
            else:
                again = self._failed(started, error)
        else:
            self._progress.clear()
            again = self._accept(compute, started, runs)
        if self.pacer:  # a batch stores the price for good, so an estimate will not do
            self._add_price(started, compute.wait_settled(started.job).paid_micro)
        elif self._waiting or again or self.running[1:] or self._waits_for_payment:
            self._add_price(started, _price(compute, started))
        self._waiting.extendleft(again)
        self.running.remove(started)
        return True

    def _redraw(self, started: _Started) -> list[Part]:
        """Return the parts that repeat one whose job has lost its providers."""
        return [started.part._replace(retries=started.part.retries + 1)]

    def _failed(self, started: _Started, error: errors.QuorateError) -> list[Part]:
        """Return the failed part for a retry with another cohort, or record it as lost if a retry is pointless."""
        part = started.part
        is_cancelled = isinstance(error, errors.JobCancelled)
        if not (self.pacer or is_cancelled or isinstance(error, errors.RunTimeout)):
            if started.resumed:
                return [part]
            if self.has_parts and not part.retries:
                return self._redraw(started)
        self.lost.update(dict.fromkeys(part.places, error))
        if self.pacer:
            # A few failures do not stop a batch, but a program whose votes keep splitting must not use up the budget.
            if len(self.lost) >= LOST_MAX + self.ended_calls and not is_cancelled:
                self._drop_waiting(error)
        elif is_cancelled or len(set(self.lost.values())) >= LOST_MAX:
            self._drop_waiting(error)
        return []

    def _drop_waiting(self, error: errors.QuorateError) -> None:
        self.lost.update((place, error) for part in self._waiting for place in part.places)
        self._waiting.clear()
        self._stopped_by = error


def can_give_result(compute: Quorate, job: str) -> bool:
    try:
        view = compute.status(job)
    except errors.UnknownJob:
        return False
    return view.has_result or not view.ended


def _raise_if_transient(compute: Quorate, job: str, error: errors.QuorateError) -> None:
    """Raise a UserError that only rejected the request and did not end the job, whose result can still be fetched."""
    if (
        isinstance(error, errors.UserError)
        and not isinstance(error, LASTING_REFUSALS)
        and can_give_result(compute, job)
    ):
        raise error


def _price(compute: Quorate, started: StartedPart) -> int:
    """Return the price after settlement, whose refund the next part may need. An unsettled job counts in full."""
    with contextlib.suppress(errors.WorldError, errors.UserError):
        return compute.wait_settled(started.job, PRICE_WAIT_S).paid_micro
    return started.draft.budget_micro
