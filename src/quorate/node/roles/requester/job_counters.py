"""Statistics of settled jobs, per account and in total, by minute for one day and by hour for 90 days."""

from __future__ import annotations

import asyncio
from collections import Counter, defaultdict
from collections.abc import Iterable
from itertools import accumulate

import msgspec

from quorate.jobs.requester.state import JobState
from quorate.jobs.timeline import classify_vote
from quorate.model.responses.monitoring_views import PERIODS_KEPT, Period, PeriodCount
from quorate.model.units import HOUR_MS, MicroCredits
from quorate.node.loop.rows import pack, unpack
from quorate.node.retention.expiry_index import ExpiryIndex
from quorate.node.roles.requester.job_history import Accounts
from quorate.node.roles.requester.lost_jobs import LostJob

PERIOD_MS: dict[Period, int] = {"minute": 60_000, "hour": HOUR_MS}
_ALL = bytes(32)  # the account key under which the totals of all accounts are stored
_ROWS_PER_PAUSE = 64


class Sums(msgspec.Struct, array_like=True):
    """A period's totals: `counted` by `PeriodCount` field, and `took_ms` as a histogram of rounded durations."""

    counted: dict[str, int] = {}
    took_ms: dict[int, int] = {}

    def add(self, more: Sums) -> None:
        self.counted |= {name: self.counted.get(name, 0) + count for name, count in more.counted.items()}
        self.took_ms |= {time: self.took_ms.get(time, 0) + count for time, count in more.took_ms.items()}

    def subtract(self, less: Sums) -> None:
        self.counted = dict(Counter(self.counted) - Counter(less.counted))
        self.took_ms = dict(Counter(self.took_ms) - Counter(less.took_ms))

    def view(self, start_ms: int) -> PeriodCount:
        times, counted = sorted(self.took_ms), Counter(self.counted)
        cumulative = zip(times, accumulate(self.took_ms[time] for time in times), strict=True)
        median_ms = next((time for time, count in cumulative if 2 * count >= counted["completed"]), 0)
        names = (
            "jobs",
            "completed",
            "failed",
            "timed_out",
            "cancelled",
            "rejected",
            "voted",
            "unanimous",
            "checkpoints",
        )
        paid = MicroCredits(counted["paid_micro"])
        return PeriodCount(start_ms=start_ms, median_ms=median_ms, paid_micro=paid, **{n: counted[n] for n in names})


def sums_of(state: JobState) -> Sums:
    slots = (slot for past in state.rounds for slot in past.slots if classify_vote(state, past, slot) != "failed")
    votes = {slot.opening.body.vote for slot in slots if slot.opening}
    took_ms, settled = max(0, state.ended_ms - state.submitted_ms), state.settled
    counted = {"jobs": 1, state.state: 1, "voted": int(bool(votes)), "unanimous": int(len(votes) == 1)}
    counted["paid_micro"] = settled.paid_micro if settled else 0
    if state.is_checkpoint:
        counted["checkpoints"] = 1
    return Sums(counted, {round(took_ms, 2 - len(str(took_ms))): 1} if state.state == "completed" else {})


def add_to_counts(expiry_index: ExpiryIndex, account: bytes, more: Sums, now_ms: int) -> None:
    """Add `more` to the counters. They are saved together with the settled job, so a crash cannot count it twice."""
    for per, period_ms in PERIOD_MS.items():
        for account_key in (account, _ALL):
            name = f"count_{per}", account_key + (now_ms // period_ms).to_bytes(4)
            row = expiry_index.rows.load(*name)
            if row is None:
                expiry_index.plan([name], PERIODS_KEPT[per] * period_ms // (24 * HOUR_MS), expiry_index.hour())
            sums = unpack(row, Sums) if row else Sums()
            sums.add(more)
            expiry_index.rows.put(*name, pack(sums))


def count_restored(expiry_index: ExpiryIndex, state: JobState) -> None:
    """Count a job that was restored from a backup copy, in the period in which it was settled."""
    add_to_counts(expiry_index, state.job.signer, sums_of(state), _settled_ms(state))


def uncount(expiry_index: ExpiryIndex, state: JobState) -> None:
    """Subtract a job from the counters when a backup copy replaces its state, so that it is counted only once."""
    for per, period_ms in PERIOD_MS.items():
        for account_key in (state.job.signer, _ALL):
            name = f"count_{per}", account_key + (_settled_ms(state) // period_ms).to_bytes(4)
            if row := expiry_index.rows.load(*name):
                sums = unpack(row, Sums)
                sums.subtract(sums_of(state))
                expiry_index.rows.put(*name, pack(sums))


def _settled_ms(state: JobState) -> int:
    """Return the time of settlement. If the ledger has forgotten the job, use the time of its last note instead."""
    return max(state.ended_ms, state.settled_ms, *(note.time_ms for note in state.notes))


async def counted(
    expiry_index: ExpiryIndex, accounts: Accounts, per: Period, last: int, now_ms: int, lost: Iterable[LostJob] = ()
) -> tuple[tuple[PeriodCount, ...], PeriodCount]:
    """Return the counts of each of the `last` periods, and their total."""
    period_ms = PERIOD_MS[per]
    total = Sums()
    found = defaultdict[int, Sums](Sums)
    first = now_ms // period_ms - last + 1
    for account_key in (_ALL,) if accounts is None else tuple(accounts):
        rows = expiry_index.rows.store.scan(f"count_{per}", after=account_key + (first - 1).to_bytes(4), limit=last)
        end = account_key + (first + last).to_bytes(4)
        for read, (key, row) in enumerate(rows):
            if key >= end:
                break
            sums = unpack(row, Sums)
            found[int.from_bytes(key[-4:])].add(sums)
            total.add(sums)
            if read % _ROWS_PER_PAUSE == 0:
                await asyncio.sleep(0)
    for job in lost:  # No stored counter includes lost jobs, because they may still be restored from a backup.
        if first <= (number := job.settled_ms // period_ms) < first + last:
            sums = Sums({"jobs": 1, "failed": 1, "paid_micro": job.paid_micro})
            found[number].add(sums)
            total.add(sums)
    periods = tuple(found[number].view(number * period_ms) for number in range(first, first + last))
    return periods, total.view(first * period_ms)
