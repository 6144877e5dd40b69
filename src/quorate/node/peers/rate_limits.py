"""Limits the rate of responses to each member, for requests that are cheap to send but costly to serve."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable

from quorate.access.limits import RateBucket
from quorate.errors import TooFast
from quorate.model.units import NodeId


class RateLimits:
    """Allows each sender `per_s` responses a second, with bursts of five seconds' worth. Only members' messages are
    accepted, so the table is no larger than the network."""

    def __init__(self, now: Callable[[], int], per_s: int) -> None:
        self._now, self._per_s = now, per_s
        self._buckets = defaultdict[NodeId, RateBucket](RateBucket)

    def takes(self, sender: NodeId) -> bool:
        """Count one response to `sender`, or return False if it is over its limit."""
        try:
            self._buckets[sender].take(1, self._per_s, self._now())
        except TooFast:
            return False
        return True
