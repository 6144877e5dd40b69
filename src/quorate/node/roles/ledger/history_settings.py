"""How often the sequencer takes a snapshot, how fast it checks its history, and how long it keeps it."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import NamedTuple

from quorate.model.units import DAY_MS, HOUR_MS

REST_S_MAX = 5
"""The longest pause. A batch of work may seem long only because the process was suspended."""


class HistorySettings(NamedTuple):
    """The settings for snapshots, checks and pruning. Only tests and benchmarks change anything but `keep_ms`."""

    snapshot_work: int = 1_500
    """A snapshot is taken when replaying the blocks since the last one would cost this much (`replica.replay_work`)."""
    period_ms: int = DAY_MS
    """Each period with blocks ends with a snapshot. The blocks of a period are removed together."""
    keep_ms: int = 28 * DAY_MS
    """How long blocks are kept, so that anybody who doubts a balance has time to request them."""
    check_after_ms: int = HOUR_MS
    """New blocks are checked at this age, so that a burst of jobs does not share the processor with its own check."""
    look_ms: int = 10_000
    """The interval at which the sequencer looks for history to check or prune, and the delay after its start."""
    rest: int = 3
    """After each batch of background work, the sequencer pauses for this multiple of the batch's duration."""

    def keeping(self, days: int) -> HistorySettings:
        """Return these settings with `keep_ms` raised to at least `days`."""
        return self._replace(keep_ms=max(self.keep_ms, days * DAY_MS))

    @asynccontextmanager
    async def portion(self) -> AsyncIterator[None]:
        """Time the enclosed work, and then sleep `rest` times as long."""
        loop = asyncio.get_running_loop()
        began = loop.time()
        yield
        await asyncio.sleep(min(self.rest * (loop.time() - began), REST_S_MAX))


USUAL_PACE = HistorySettings()
