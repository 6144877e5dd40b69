"""Decides when a node yields to the event loop during a turn (one batch of work), and how long it pauses afterwards.

The API shares the node's event loop, so long work is split into steps and yields between them. No other turn begins
meanwhile, and the API sees each state machine only between two events. Yielding slows down a busy node, so a node
yields only while it is *watched*: for a minute after an interactive API request.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from typing import TypeVar

from quorate.model.units import Millis

T = TypeVar("T")

TURN_ITEMS_MIN, TURN_ITEMS_MAX = 32, 256
TURN_MS = 100
"""Until this time is up, a turn may take more than the minimum of items. They share one signature and one save."""
BATCH_MACHINES_MIN = 12
BATCH_MS = 200
LINGER_MS = 20
"""After a turn that changed `BATCH_MACHINES_MIN` state machines, the node pauses between turns for `BATCH_MS`."""
WATCHED_MS = 60_000  # how long the node keeps yielding after a call of `Pacing.watched`
LOOPS_PER_REQUEST = 3
"""The iterations of the event loop that are needed to receive a request, handle it, and send the response."""


class Pacing:
    """Paces the work of one node. If `gives_way` is false, the node never yields during a turn."""

    def __init__(self, now: Callable[[], Millis]) -> None:
        self._now = now
        self._batch_until = self._watched_until = 0
        self._signer = ThreadPoolExecutor(1, "signer")  # a separate thread, so that signing never waits for disk I/O
        self.gives_way = True

    def watched(self) -> None:
        """Record an API request that should not wait for a whole turn. More such requests are likely to follow."""
        self._watched_until = self._now() + WATCHED_MS

    @property
    def is_watched(self) -> bool:
        return self._now() < self._watched_until

    async def work_through(self, steps: Iterable[object]) -> None:
        """Run all `steps`. While the node is watched, yield to the event loop once per millisecond."""
        began = self._now()
        for _ in steps:
            if self.gives_way and self._is_due(began):
                await self.give_way()
                began = self._now()

    async def give_way(self) -> None:
        for _ in range(LOOPS_PER_REQUEST if self.gives_way else 0):
            await asyncio.sleep(0)

    def _is_due(self, began: Millis) -> bool:
        return self.is_watched and self._now() != began

    async def aside(self, signing: Callable[[], T]) -> T:
        """Run `signing`, in a thread if the node is watched. A signature takes up to 5 ms, but releases the GIL."""
        if self.gives_way and self.is_watched:
            return await asyncio.get_running_loop().run_in_executor(self._signer, signing)
        return signing()

    async def each(self, items: Iterable[T]) -> list[T]:
        """Collect `items` into a list, yielding to the event loop as in `work_through`."""
        made: list[T] = []
        await self.work_through(map(made.append, items))
        return made

    def close(self) -> None:
        self._signer.shutdown(wait=False)

    def linger_ms(self, changed: int, waiting: int) -> int:
        """Return the pause that lets the next turn fill up during a batch of jobs. A single job is never delayed."""
        if changed >= BATCH_MACHINES_MIN:
            self._batch_until = self._now() + BATCH_MS
        return LINGER_MS if self._now() < self._batch_until and waiting < TURN_ITEMS_MIN else 0
