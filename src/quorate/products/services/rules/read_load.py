"""Measures how busy a member is with the reads of one service."""

from __future__ import annotations

from collections import Counter

from quorate.model.services.service_reads import FULL_LOAD

WINDOW_S = 10


class ReadMeter:
    """Tracks the load: the share of the last ten seconds in which at least one read was running, in thousandths."""

    def __init__(self) -> None:
        self._running = self._counted_ms = 0
        self._busy_ms = Counter[int]()

    def change(self, running: int, now: int) -> None:
        """Update the number of running reads: `running` is 1 when a read begins, and -1 when it ends."""
        first = now // 1000 - WINDOW_S
        for second in range(max(first, self._counted_ms // 1000), now // 1000 + 1) if self._running else ():
            self._busy_ms[second] += min(now, 1000 * second + 1000) - max(self._counted_ms, 1000 * second)
        for second in [one for one in self._busy_ms if one < first]:
            del self._busy_ms[second]
        self._running, self._counted_ms = self._running + running, now

    def load(self, now: int) -> int:
        self.change(0, now)
        return FULL_LOAD * self._busy_ms.total() // (1000 * WINDOW_S + now % 1000)
