"""Keeps a few jobs of a long list of runs under way, and gives a job without a result a second try.

A part is the runs that one job has. `map` and `--each` differ in how they draft a part, and in what they do with its
result.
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
"""After so many parts without a result, no further one is paid for."""
LOOK_S = 0.5
LASTING_REFUSALS = (errors.ResultGone, errors.MissingKey, errors.WrongKey, errors.UnknownBlob, errors.TooLarge)


class Part(NamedTuple):
    places: Sequence[int]
    chunks_min: int = CHUNKS_MIN
    is_second_try: bool = False


@dataclass(frozen=True, eq=False)
class StartedPart:
    """`job` is empty on this machine. `resumed` is its entry, if an interrupted run has sent it."""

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
        """Submit the first waiting part, or return None if it should wait for the credits that others hold."""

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
        """Return what is paid, and what the running parts may still cost."""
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
        except (errors.UserError, errors.JobError) as fault:
            if self.running:  # their ends free credits and quotas
                return
            if not self.ended_calls:
                raise
            self._drop_waiting(fault)

    def _look(self, compute: Quorate) -> bool:
        """Whether a part has ended."""
        if self._progress.is_due:
            with contextlib.suppress(errors.QuorateError):
                shares = (len(one.part.places) * (compute.live(one.job).progress or 0) for one in self.running)
                self._progress.show(self.ended_calls + int(sum(shares)))
        for started in self.running:
            try:
                result = compute.wait(started.job, LOOK_S / len(self.running), final=self._waits_for_payment)
                runs = self._read(compute, started, result)
            except errors.WorldError as fault:
                if fault.field == "timeout":
                    continue
                raise
            except errors.QuorateError as fault:
                _raise_if_passing(compute, started.job, fault)
                again = self._failed(started, fault)
            else:
                self._progress.clear()
                again = self._accept(compute, started, runs)
            if self._waiting or again or self.running[1:] or self._waits_for_payment:
                self._add_price(started, _price(compute, started))
            self._waiting.extendleft(again)
            self.running.remove(started)
            return True
        return False

    def _failed(self, started: _Started, fault: errors.QuorateError) -> list[Part]:
        """A part gets a second cohort, unless that would end the same way."""
        part = started.part
        if not isinstance(fault, errors.JobCancelled | errors.RunTimeout):
            if started.resumed:
                return [part]
            if self.has_parts and not part.is_second_try:
                return [part._replace(is_second_try=True)]
        self.lost.update(dict.fromkeys(part.places, fault))
        if isinstance(fault, errors.JobCancelled) or len(set(self.lost.values())) >= LOST_MAX:
            self._drop_waiting(fault)
        return []

    def _drop_waiting(self, fault: errors.QuorateError) -> None:
        self.lost.update((place, fault) for part in self._waiting for place in part.places)
        self._waiting.clear()
        self._stopped_by = fault


def can_give_result(compute: Quorate, job: str) -> bool:
    try:
        view = compute.status(job)
    except errors.UnknownJob:
        return False
    return view.has_result or not view.ended


def _raise_if_passing(compute: Quorate, job: str, fault: errors.QuorateError) -> None:
    """A refused request loses no part: its result can be asked for again. But a job can end with a UserError too."""
    if (
        isinstance(fault, errors.UserError)
        and not isinstance(fault, LASTING_REFUSALS)
        and can_give_result(compute, job)
    ):
        raise fault


def _price(compute: Quorate, started: StartedPart) -> int:
    """Also waits for the refund, which the next part may need. A job that is not settled counts in full."""
    with contextlib.suppress(errors.WorldError, errors.UserError):
        return compute.wait_settled(started.job, PRICE_WAIT_S).paid_micro
    return started.draft.budget_micro
