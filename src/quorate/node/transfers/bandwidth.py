"""Holds the downloads of a job to the bandwidth that it asked for, and those of a node to the one that it offers.

A range is paid for when it has arrived. The download then rests until the bucket is out of debt.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from quorate.execute.limits.token_bucket import TokenBucket
from quorate.jobs.requester.state import JobState
from quorate.node.transfers.range_requests import PAUSE_S

BURST_S = 1.0


class Bandwidth:
    """A cap in bytes a second, for all downloads that share this object. It ends after `lasts_s`."""

    def __init__(self, bytes_per_s: int, lasts_s: float = float("inf")) -> None:
        self.bytes_per_s = bytes_per_s
        self._now = asyncio.get_running_loop().time
        self._bucket = TokenBucket(bytes_per_s, BURST_S, self._now())
        self._ends_s = self._now() + lasts_s

    def spend(self, size: int) -> None:
        self._bucket.spend(size, self._now())

    def rest_s(self) -> float:
        return max(0.0, min(self._bucket.rest_s(self._now()), self._ends_s - self._now()))


def bandwidth_of(bytes_per_s: int) -> Bandwidth | None:
    """None for zero, which means no cap."""
    return Bandwidth(bytes_per_s) if bytes_per_s else None


def cap_of_results(state: JobState | None) -> Bandwidth | None:
    """It ends after half of the time for delivery, so that no result that has to be paid for is lost to it."""
    if state is None or not (bytes_per_s := state.value.core.resources.bandwidth_bytes_per_s):
        return None
    return Bandwidth(bytes_per_s, state.value.core.timeouts.verify_ms / 2000)


async def pay(cap: Bandwidth | None, size: int, is_wanted: Callable[[], bool]) -> None:
    """Pays for `size` bytes. Returns when the debt is paid, or the download is no longer wanted."""
    if cap is not None:
        cap.spend(size)
        ends_s = asyncio.get_running_loop().time() + cap.rest_s()  # later ranges of others do not hold this one up
        while is_wanted() and (left_s := ends_s - asyncio.get_running_loop().time()) > 0.001:
            await asyncio.sleep(min(left_s, PAUSE_S))
