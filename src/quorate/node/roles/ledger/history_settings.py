"""How often the sequencer takes a snapshot, how fast it checks its history, and how long it keeps it."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import NamedTuple

from quorate.model.units import DAY_MS, HOUR_MS

REST_S_MAX = 5
"""A portion may seem long only because the process stood still."""


class HistorySettings(NamedTuple):
    """Only tests and benchmarks change anything but `keep_ms`."""

    snapshot_work: int = 1_500
    """A snapshot follows after this much work for a replay (`replica.replay_work`)."""
    period_ms: int = DAY_MS
    """Each period with blocks ends with a snapshot. The blocks of a period are removed together."""
    keep_ms: int = 28 * DAY_MS
    """Whoever doubts a balance needs time to ask for the blocks."""
    check_after_ms: int = HOUR_MS
    """New blocks are checked at this age, so that a burst of jobs does not share the processor with its own check."""
    look_ms: int = 10_000
    """How long the sequencer waits before it looks for something to check or remove, also after its start."""
    rest: int = 3
    """After each portion of this work, the sequencer leaves so many times as long to everything else."""

    def keeping(self, days: int) -> HistorySettings:
        """The same pace, but everything is kept for at least so many days."""
        return self._replace(keep_ms=max(self.keep_ms, days * DAY_MS))

    @asynccontextmanager
    async def portion(self) -> AsyncIterator[None]:
        """Rests after the work inside."""
        loop = asyncio.get_running_loop()
        began = loop.time()
        yield
        await asyncio.sleep(min(self.rest * (loop.time() - began), REST_S_MAX))


USUAL_PACE = HistorySettings()
