"""An ordered feed of job changes, from which event streams are served.

Each change gets a *mark*, a sequence number derived from the clock. Only a job's newest mark is kept: in memory while
the job is open, and in the database once it is settled. A reader's only state is its cursor, so a slow reader costs
nothing. After a restart all open jobs get new marks, so no reader misses a change.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections import OrderedDict
from collections.abc import Collection
from functools import partial
from itertools import takewhile

from quorate.jobs.requester.state import JobState
from quorate.model.units import DAY_MS, DIGEST_BYTES, JobId
from quorate.node.loop.loop_turn import Turn
from quorate.node.retention.expiry_index import ExpiryIndex
from quorate.node.roles.requester.job_history import Accounts
from quorate.ports import Clock

FEED_DAYS = 7
MARKS_PER_MS = 1_000
PORTION = 256  # the most changes in one batch
EVERY_JOB = b""  # the topic of readers that follow all jobs
_SETTLED = "settled_job"  # the table of settled jobs, by mark
_HIGHEST = ("feed", b"mark")  # the row with the highest saved mark


class Feed:
    def __init__(self, expiry_index: ExpiryIndex, clock: Clock) -> None:
        self._expiry_index = expiry_index
        self._clock = clock
        self._last_mark = max(self._read_clock_mark(), int.from_bytes(expiry_index.rows.load(*_HIGHEST) or b""))
        self._published_mark = self._last_mark
        self._unsaved: OrderedDict[int, JobState] = OrderedDict()
        self._open: OrderedDict[JobId, tuple[int, JobState]] = OrderedDict()
        self._readers: dict[bytes, set[asyncio.Event]] = {}

    def _read_clock_mark(self) -> int:
        return self._clock.now_ms() * MARKS_PER_MS

    def changed(self, state: JobState, turn: Turn) -> None:
        mark = self._last_mark = max(self._last_mark + 1, self._read_clock_mark())
        if state.stage == "done":
            turn.save(_SETTLED, mark.to_bytes(8), state.job_id + state.job.signer)
            turn.save(*_HIGHEST, mark.to_bytes(8))
            self._expiry_index.plan([(_SETTLED, mark.to_bytes(8))], FEED_DAYS, self._expiry_index.hour())
            self._expiry_index.use([_HIGHEST], FEED_DAYS)
        turn.put(self._unsaved, mark, state)
        turn.after.append(partial(self._publish_saved, mark))

    def _publish_saved(self, mark: int) -> None:
        """Publish the changes up to `mark`. Saves happen in order, but their callbacks may run in any order."""
        while self._unsaved and next(iter(self._unsaved)) <= mark:
            self._published_mark, state = self._unsaved.popitem(last=False)
            self._open.pop(state.job_id, None)
            if state.stage != "done":
                self._open[state.job_id] = self._published_mark, state
            for topic in (state.job_id, state.job.signer, EVERY_JOB):
                for reader in self._readers.get(topic, ()):
                    reader.set()

    def present(self) -> int:
        """Return the mark up to which readers can see all changes. It also advances with the clock."""
        if not self._unsaved:
            self._published_mark = self._last_mark = max(self._last_mark, self._read_clock_mark())
        return self._published_mark

    def knows(self, mark: int) -> bool:
        return self._read_clock_mark() - FEED_DAYS * DAY_MS * MARKS_PER_MS <= mark <= self.present()

    def after(self, cursor: int, accounts: Accounts) -> tuple[list[tuple[int, JobId]], int]:
        """Return the next batch of changes after `cursor`, and the mark up to which the batch is complete."""
        rows = self._expiry_index.rows.store.scan(_SETTLED, after=cursor.to_bytes(8), limit=PORTION)
        found = [(int.from_bytes(key), JobId(row[:DIGEST_BYTES]), row[DIGEST_BYTES:]) for key, row in rows]
        newer = takewhile(lambda entry: entry[0] > cursor, reversed(self._open.values()))
        found = sorted((*found, *((mark, state.job_id, state.job.signer) for mark, state in newer)))[:PORTION]
        end = min(self.present(), found[-1][0]) if len(found) == PORTION else self.present()
        return [
            (mark, job) for mark, job, owner in found if mark <= end and (accounts is None or owner in accounts)
        ], end

    def is_beyond(self, cursor: int) -> bool:
        return self._published_mark > cursor

    def open_state(self, job: JobId) -> JobState | None:
        """Return the last saved state of an open job, or None if the job is not open."""
        return self._open[job][1] if job in self._open else None

    async def next_change(self, topics: Collection[bytes], timeout_s: float) -> bool:
        """Wait for a change to one of the jobs or accounts in `topics`. Return False on a timeout."""
        woken = asyncio.Event()
        for topic in topics:
            self._readers.setdefault(topic, set()).add(woken)
        try:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(timeout_s):
                    await woken.wait()
            return woken.is_set()
        finally:
            for topic in topics:
                self._readers[topic].remove(woken)
                if not self._readers[topic]:
                    del self._readers[topic]
