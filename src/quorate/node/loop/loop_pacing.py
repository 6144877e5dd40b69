"""Decides how long a node works without a break, and how long it rests between its turns.

The API shares the node's loop. So long work comes in steps, and gives way between them. No other turn begins
meanwhile, and the API sees each machine only between two of its events. Giving way slows a batch down on a busy
machine, so a node does it only while somebody is watching.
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
"""Until this time a turn may take more than the least number of items. They then share its signature and its save."""
BATCH_MACHINES_MIN = 12
BATCH_MS = 200
LINGER_MS = 20
"""After a turn that has changed so many machines, the node pauses between its turns for a while."""
WATCHED_MS = 60_000
ROUNDS_OF_A_READ = 3
"""The loop goes round so often to receive a question, to answer it, and to send the answer."""


class Pacing:
    """Only a node that `gives_way` breaks its work."""

    def __init__(self, now: Callable[[], Millis]) -> None:
        self._now = now
        self._batch_until = self._watched_until = 0
        self._signer = ThreadPoolExecutor(1, "signer")  # its own, so that no signature waits behind a disk
        self.gives_way = True

    def watched(self) -> None:
        """Somebody has asked the API a question that should not wait for a whole turn. More will follow."""
        self._watched_until = self._now() + WATCHED_MS

    @property
    def is_watched(self) -> bool:
        return self._now() < self._watched_until

    async def work_through(self, steps: Iterable[object]) -> None:
        """Gives way whenever the clock has moved on by its millisecond."""
        began = self._now()
        for _ in steps:
            if self.gives_way and self._is_due(began):
                await self.give_way()
                began = self._now()

    async def give_way(self) -> None:
        for _ in range(ROUNDS_OF_A_READ if self.gives_way else 0):
            await asyncio.sleep(0)

    def _is_due(self, began: Millis) -> bool:
        return self.is_watched and self._now() != began

    async def aside(self, signing: Callable[[], T]) -> T:
        """A signature takes up to 5 ms in one piece, but does not need Python's lock."""
        if self.gives_way and self.is_watched:
            return await asyncio.get_running_loop().run_in_executor(self._signer, signing)
        return signing()

    async def each(self, items: Iterable[T]) -> list[T]:
        """Like `list`, for items that take time to make."""
        made: list[T] = []
        await self.work_through(map(made.append, items))
        return made

    def close(self) -> None:
        self._signer.shutdown(wait=False)

    def linger_ms(self, changed: int, waiting: int) -> int:
        """A node that works on a batch lets the next turn fill up. A job alone never waits for this."""
        if changed >= BATCH_MACHINES_MIN:
            self._batch_until = self._now() + BATCH_MS
        return LINGER_MS if self._now() < self._batch_until and waiting < TURN_ITEMS_MIN else 0
