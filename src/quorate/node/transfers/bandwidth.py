"""Limits a job's downloads to the bandwidth that it requested, and a node's to the bandwidth that it offers. Each range
is charged to a token bucket on arrival, and the download pauses until the bucket is out of debt."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from quorate.execute.limits.token_bucket import TokenBucket
from quorate.jobs.requester.state import JobState
from quorate.node.transfers.range_requests import PAUSE_S

BURST_S = 1.0  # the token bucket's capacity, in seconds of traffic


class Bandwidth:
    """A limit in bytes per second for all downloads that share this object. It expires after `lasts_s`."""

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
    """Return a limit, or None for zero, which means unlimited."""
    return Bandwidth(bytes_per_s) if bytes_per_s else None


def cap_of_results(state: JobState | None) -> Bandwidth | None:
    """Return the limit for a job's results. It ends halfway to the deadline, so it cannot make a paid result late."""
    if state is None or not (bytes_per_s := state.value.core.resources.bandwidth_bytes_per_s):
        return None
    return Bandwidth(bytes_per_s, state.value.core.timeouts.verify_ms / 2000)


async def pay(cap: Bandwidth | None, size: int, is_wanted: Callable[[], bool]) -> None:
    """Charge `size` bytes to `cap`, and wait until the debt is repaid or the download is no longer wanted."""
    if cap is not None:
        cap.spend(size)
        ends_s = asyncio.get_running_loop().time() + cap.rest_s()  # fixed now, so later ranges add no delay
        while is_wanted() and (left_s := ends_s - asyncio.get_running_loop().time()) > 0.001:
            await asyncio.sleep(min(left_s, PAUSE_S))
