"""Runs a long list of runs as jobs, a few at a time, and retries a job once if it gives no result.

A *part* is the set of runs in one job. `map` and `--each` differ in how they draft a part and use its result.
"""

from __future__ import annotations

import contextlib
from abc import ABC, abstractmethod
from collections import deque
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Generic, NamedTuple, TypeVar

from quorate import errors
from quorate.client.blocking import Quorate
from quorate.client.draft import Draft
from quorate.client.functions.map_journal import JournalEntry
from quorate.client.functions.map_progress import MapProgress
from quorate.client.local.missing_file_reruns import PRICE_WAIT_S
from quorate.client.results.result import Result
from quorate.model.responses.monitoring_views import ProviderView

CHUNKS_MIN = 2
PARTS_PER_COHORT, RUNNING_MAX = 2, 32
LOST_MAX = 3
"""After this many parts have ended without a result, no further part is started."""
LOOK_S = 0.5
LASTING_REFUSALS = (errors.ResultGone, errors.MissingKey, errors.WrongKey, errors.UnknownBlob, errors.TooLarge)


class Part(NamedTuple):
    places: Sequence[int]
    chunks_min: int = CHUNKS_MIN
    is_second_try: bool = False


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

    def __init__(self, parts: Iterable[Part], progress: MapProgress) -> None:
        self.jobs: list[str] = []
        self.lost: dict[int, errors.QuorateError] = {}
        self.running: list[_Started] = []
        self.ended_calls = 0
        self._waiting = deque(parts)
        self.has_parts = len(self._waiting) > 1
        self._progress = progress
        self._slots: list[int] = []
        self._running_max = 1
        self._stopped_by: errors.QuorateError | None = None
        self._paid_micro: list[int | None] = []
        self._waits_for_payment = False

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
        ready = [one for one in compute.providers().providers if one.state == "ready"]
        self._slots = [one.slots for one in ready]
        return ready

    def _size_window(self, replicas: int) -> None:
        cohorts = max(1, len(self._slots) // max(1, replicas))
        self._running_max = min(RUNNING_MAX, PARTS_PER_COHORT * cohorts)

    def _sum_bound_micro(self) -> int:
        """Return the amount paid so far plus the most that the running parts can still cost."""
        return sum(filter(None, self._paid_micro)) + sum(one.draft.budget_micro for one in self.running)

    def _add_price(self, started: _Started, price_micro: int) -> None:
        self._paid_micro.append(price_micro)

    def _start_some(self, compute: Quorate) -> None:
        if self._stopped_by:
            self._drop_waiting(self._stopped_by)
        try:
            while self._waiting and len(self.running) < self._running_max and (started := self._start(compute)):
                self.running.append(started)
                self.jobs.append(started.job)
                self._waiting.popleft()
        except (errors.UserError, errors.JobError) as error:
            if self.running:  # retry when a running job ends and frees credits and quota
                return
            if not self.ended_calls:
                raise
            self._drop_waiting(error)

    def _look(self, compute: Quorate) -> bool:
        """Poll the running jobs, and return whether a part has ended."""
        if self._progress.is_due:
            with contextlib.suppress(errors.QuorateError):
                shares = (len(one.part.places) * (compute.live(one.job).progress or 0) for one in self.running)
                self._progress.show(self.ended_calls + int(sum(shares)))
        for started in self.running:
            try:
                result = compute.wait(started.job, LOOK_S / len(self.running), final=self._waits_for_payment)
                runs = self._read(compute, started, result)
            except errors.WorldError as error:
                if error.field == "timeout":
                    continue
                raise
            except errors.QuorateError as error:
                _raise_if_transient(compute, started.job, error)
                again = self._failed(started, error)
            else:
                self._progress.clear()
                again = self._accept(compute, started, runs)
            if self._waiting or again or self.running[1:] or self._waits_for_payment:
                self._add_price(started, _price(compute, started))
            self._waiting.extendleft(again)
            self.running.remove(started)
            return True
        return False

    def _failed(self, started: _Started, error: errors.QuorateError) -> list[Part]:
        """Return the failed part for a retry with another cohort, or record it as lost if a retry is pointless."""
        part = started.part
        if not isinstance(error, errors.JobCancelled | errors.RunTimeout):
            if started.resumed:
                return [part]
            if self.has_parts and not part.is_second_try:
                return [part._replace(is_second_try=True)]
        self.lost.update(dict.fromkeys(part.places, error))
        if isinstance(error, errors.JobCancelled) or len(set(self.lost.values())) >= LOST_MAX:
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
