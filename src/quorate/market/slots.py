"""Schedules a provider's execution slots among three classes of job (docs/adr/market.md).

Reserved machines (slots) are held for their buyer, used or not. A *firm* job, which is never interrupted, starts only
if it cannot overlap a reservation of its slot. *Stoppable* jobs get the rest, and the newest is preempted first.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from typing import NamedTuple

from quorate.market.reservations import count_peak_reserved
from quorate.model.buying import Hold
from quorate.model.market.preemption import NOTICE_MS, STOPPED_UNSAVED, StopCause


class SlotUser(NamedTuple):
    """A job that occupies `slots` slots, or 0 while it waits. An array job can use one slot for each of its `elements`.
    `reservation` is empty unless the job runs on reserved machines. `has_notice` means that it was told to stop."""

    key: bytes
    is_stoppable: bool
    reservation: bytes
    elements: int
    run_ms: int
    slots: int = 0
    began_ms: int = 0
    has_notice: bool = False
    user: bytes = b""  # the job's requester

    @property
    def is_firm(self) -> bool:
        return not self.is_stoppable and not self.reservation


class Moves(NamedTuple):
    """Decisions by job key: the slots to start a job with, the cause to stop it, or the reason to refuse it."""

    start: dict[bytes, int]
    stop: dict[bytes, StopCause]
    refuse: dict[bytes, str]


def moves(slots: int, kept: Mapping[bytes, Hold], jobs: Sequence[SlotUser], now_ms: int, *, drains: bool) -> Moves:
    """Return which `jobs` (in order of arrival) to start, stop and refuse now. `kept` has the reservations. A job is
    told to stop `NOTICE_MS` in advance. A provider that `drains` stops and refuses all stoppable jobs."""
    found = Moves({}, {}, {})
    for reservation in dict.fromkeys(job.reservation for job in jobs if job.reservation):
        _plan_reserved(kept.get(reservation), [job for job in jobs if job.reservation == reservation], now_ms, found)
    firm = _plan_firm(slots, kept, [job for job in jobs if job.is_firm], now_ms, found)
    room = slots - firm - count_peak_reserved(kept.values(), now_ms, now_ms + NOTICE_MS)
    _plan_stoppable(0 if drains else room, [job for job in jobs if job.is_stoppable], drains, found)
    return found


def _plan_reserved(hold: Hold | None, jobs: Sequence[SlotUser], now_ms: int, found: Moves) -> None:
    is_over = hold is None or now_ms >= hold.until_ms - NOTICE_MS
    free = hold.machines - sum(job.slots for job in jobs) if hold and now_ms >= hold.from_ms else 0
    for job in jobs:
        if is_over and not job.slots:
            found.refuse[job.key] = "its reservation is over"
        elif is_over and not job.has_notice:
            found.stop[job.key] = "reservation over"
        elif not job.slots and free > 0:
            found.start[job.key] = min(free, job.elements)
            free -= found.start[job.key]


def _plan_firm(slots: int, kept: Mapping[bytes, Hold], jobs: Sequence[SlotUser], now_ms: int, found: Moves) -> int:
    """Add the decisions for firm jobs to `found`, and return how many slots these jobs occupy or wait for."""
    used, waiting = sum(job.slots for job in jobs), 0
    held = Counter(job.user for job in jobs for _ in range(job.slots))
    for job in sorted((job for job in jobs if not job.slots), key=lambda job: held[job.user]):
        room = slots - count_peak_reserved(kept.values(), now_ms, now_ms + NOTICE_MS + job.run_ms)
        if room <= 0:
            found.refuse[job.key] = "its machines are reserved"
        elif used < room:
            found.start[job.key] = min(room - used, job.elements)
            used += found.start[job.key]
        else:
            waiting += 1
    return used + waiting


def _plan_stoppable(room: int, jobs: Sequence[SlotUser], drains: bool, found: Moves) -> None:
    for job in (job for job in jobs if job.slots and not job.has_notice):
        if job.slots > room:
            found.stop[job.key] = "draining" if drains else "needed"
        else:
            room -= job.slots
    room -= sum(job.slots for job in jobs if job.has_notice or job.key in found.stop)
    for job in (job for job in jobs if not job.slots):
        if drains:
            found.refuse[job.key] = STOPPED_UNSAVED
        elif room > 0:
            found.start[job.key] = min(room, job.elements)
            room -= found.start[job.key]


def choose_next_user(slots: int, held: Counter[bytes], waiting: Collection[bytes]) -> bytes | None:
    """Return which of the `waiting` users may pass a job to the engine now, if any. `held` counts the jobs that each
    user has there, and has no zeros. Among equals, the user who comes first in `waiting` is chosen."""
    if not waiting:
        return None
    user = min(waiting, key=held.__getitem__)
    share = max(1, slots // len({*held, *waiting}))
    return user if held.total() < slots or held[user] < share else None


def free_for(slots: int, kept: Mapping[bytes, Hold], jobs: Sequence[SlotUser], wanted: Hold, now_ms: int) -> int:
    """Return how many machines can be reserved for the period of `wanted`, if firm jobs run until their time limits."""
    firm = [job for job in jobs if job.is_firm and job.slots]
    if sum(job.slots for job in firm) > slots:  # some jobs are still queued, so their run limits have not started
        busy = slots if now_ms + sum(job.run_ms for job in firm) > wanted.from_ms else 0
    else:
        busy = sum(job.slots for job in firm if job.began_ms + job.run_ms > wanted.from_ms)
    return max(0, slots - busy - count_peak_reserved(kept.values(), wanted.from_ms, wanted.until_ms))
