"""Decides how long a node works without a break, and how long it rests between its turns."""

from __future__ import annotations

from collections.abc import Callable

from quorate.model.units import Millis

TURN_ITEMS_MIN, TURN_ITEMS_MAX = 32, 256
TURN_MS = 100
"""Until this time a turn may take more than the least number of items. They then share its signature and its save."""
BATCH_MACHINES_MIN, BATCH_MS, LINGER_MS = 12, 200, 20
"""After a turn that has changed so many machines, the node pauses between its turns for a while."""


class Pacing:
    def __init__(self, now: Callable[[], Millis]) -> None:
        self._now = now
        self._batch_until = 0

    def linger_ms(self, changed: int, waiting: int) -> int:
        """A node that works on a batch lets the next turn fill up. A job alone never waits for this."""
        if changed >= BATCH_MACHINES_MIN:
            self._batch_until = self._now() + BATCH_MS
        return LINGER_MS if self._now() < self._batch_until and waiting < TURN_ITEMS_MIN else 0
