"""Bounds how often one member is answered, for messages that cost it nothing and this node something."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable

from quorate.access.limits import RateBucket
from quorate.errors import TooFast
from quorate.model.units import NodeId


class RateLimits:
    """Each sender has `per_s` answers a second, and those of five seconds at once. Only members are heard, so the table
    is no larger than the network."""

    def __init__(self, now: Callable[[], int], per_s: int) -> None:
        self._now, self._per_s = now, per_s
        self._buckets = defaultdict[NodeId, RateBucket](RateBucket)

    def takes(self, sender: NodeId) -> bool:
        try:
            self._buckets[sender].take(1, self._per_s, self._now())
        except TooFast:
            return False
        return True
