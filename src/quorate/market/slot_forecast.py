"""Predicts when a provider's waiting jobs start, and combines the predictions of several providers.

The predictions are only shown to users (docs/adr/jobs.md).
"""

from __future__ import annotations

import heapq
from collections import Counter, deque
from collections.abc import Iterable, Mapping, Sequence
from statistics import median_low
from typing import NamedTuple

from quorate.market.slots import choose_next_user
from quorate.model.market.slot_queue import ESTIMATE_MS_MAX, SlotEstimate

FREE = SlotEstimate(wait_ms=0, is_by_limits=False)
UNKNOWN = SlotEstimate(wait_ms=None, is_by_limits=False)
STARTS_MAX = 512
"""The forecast ends after this many starts, which bounds its cost. Later jobs wait for an unknown time."""
OVERRUN_PERCENT = 25
"""A run that has outlasted all similar runs by more than this is of unknown length."""


class Duration(NamedTuple):
    """How long a job will still hold a slot. With `is_limit`, only its time limit is known."""

    ms: int
    is_limit: bool


class ForecastJob(NamedTuple):
    """A job at a provider. Each `engine` has slots of its own. `user` is None for a job that takes no turns."""

    key: bytes
    user: bytes | None
    engine: str
    duration: Duration


def estimate_duration(similar_ms: Sequence[int], elapsed_ms: int, limit_ms: int) -> Duration:
    """Return the remaining time of a run that has lasted `elapsed_ms`, from the lengths of similar runs."""
    if longer := [length for length in similar_ms if length > elapsed_ms]:
        return Duration(max(1, min(median_low(longer), limit_ms) - elapsed_ms), is_limit=False)
    overrun_end_ms = min(max(similar_ms, default=0) * (100 + OVERRUN_PERCENT) // 100, limit_ms)
    if elapsed_ms < overrun_end_ms:
        return Duration(overrun_end_ms - elapsed_ms, is_limit=False)
    return Duration(max(1, limit_ms - elapsed_ms), is_limit=True)


def forecast_starts(
    slots: int, entered: Iterable[ForecastJob], queues: Mapping[bytes, Iterable[ForecastJob]]
) -> dict[bytes, SlotEstimate]:
    """Return when each job gets a slot, by its key, if no further job arrives. Jobs after `STARTS_MAX` are left out.

    `entered` are the jobs in the engines, with the running ones first. `queues` has the jobs that wait for their users'
    turns, as in `node/roles/provider/selling/user_turns.py`, whose decisions are played through here.
    """
    turns = {user: queue for user, jobs in queues.items() if (queue := deque(jobs))}
    ready = list(entered)
    held = Counter(job.user for job in ready if job.user is not None)
    used = Counter[str]()
    ends: list[tuple[int, bool, int, ForecastJob]] = []
    starts: dict[bytes, SlotEstimate] = {}
    now_ms = 0
    is_by_limits = False
    while True:
        while (user := choose_next_user(slots, held, turns.keys())) is not None:
            queue = turns.pop(user)
            ready.append(queue.popleft())
            held[user] += 1
            if queue:
                turns[user] = queue
        blocked = []
        for job in ready:
            if used[job.engine] >= slots:
                blocked.append(job)
                continue
            used[job.engine] += 1
            starts[job.key] = _round_up(now_ms, is_by_limits)
            heapq.heappush(ends, (now_ms + job.duration.ms, is_by_limits or job.duration.is_limit, len(starts), job))
        ready = blocked
        if not (ready or turns) or len(starts) >= STARTS_MAX:
            return starts
        now_ms, is_by_limits, _, ended = heapq.heappop(ends)
        used[ended.engine] -= 1
        if ended.user is not None:
            held -= Counter([ended.user])


def _round_up(wait_ms: int, is_by_limits: bool) -> SlotEstimate:
    """Return the estimate in whole seconds, so that it does not disclose the exact length of another user's run."""
    if wait_ms > ESTIMATE_MS_MAX:
        return UNKNOWN
    return SlotEstimate(wait_ms=-(-wait_ms // 1000) * 1000, is_by_limits=is_by_limits)


def select_estimate(estimates: Iterable[SlotEstimate], needed: int) -> SlotEstimate:
    """Return the time after which `needed` of these providers have started. A provider that the job can do without
    cannot move it beyond the estimates of the others."""
    return sorted(estimates, key=lambda one: (one.wait_ms is None, one.wait_ms or 0))[needed - 1]


def estimate_for_draw(estimates: Sequence[SlotEstimate], needed: int, places: int) -> SlotEstimate:
    """Return the typical wait of a job that draws `places` of these providers at random, and needs `needed` of them."""
    # This is the expected rank, among all providers, of the last one that the job needs.
    rank = round(needed * (len(estimates) + 1) / (places + 1))
    return select_estimate(estimates, min(max(1, rank), len(estimates)))
