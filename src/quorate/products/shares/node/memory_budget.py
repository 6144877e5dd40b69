"""Parties have slots of their own, but they share the memory of the offer with all other guests."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator
from heapq import nlargest

from quorate.execute.engine import Engine, Execution, Task
from quorate.model.trap import RunStatus


class OfferedMemory:
    """Counts each task at its limit. While no party wants memory, no guest waits here."""

    def __init__(self, slots: int, slot_bytes: int) -> None:
        self._slots = slots
        self._bytes_max = slots * slot_bytes
        self._guests: list[int] = []
        self._party_bytes = 0
        self._waiting: dict[bytes, asyncio.Event] = {}
        self._freed = asyncio.Event()

    def _fits(self, *more: int) -> bool:
        """The engine has its own queue, and may run the largest of its guests at once."""
        used = self._party_bytes
        return not used or used + sum(nlargest(self._slots, (*self._guests, *more))) <= self._bytes_max

    def _wake(self) -> None:
        self._freed.set()
        if self._waiting:
            next(iter(self._waiting.values())).set()

    @contextlib.asynccontextmanager
    async def for_party(self, task: Task) -> AsyncIterator[None]:
        """A party counts while it waits, so later guests cannot keep it out."""
        self._party_bytes += task.limits.memory_bytes
        try:
            while not self._fits():
                self._freed.clear()
                await self._freed.wait()
            yield
        finally:
            self._party_bytes -= task.limits.memory_bytes
            self._wake()

    async def run_guest(self, engine: Engine, task: Task) -> Execution:
        size = task.limits.memory_bytes
        if not self._fits(size) and not await self._waited(task):
            return Execution(status=RunStatus.CANCELLED)
        self._guests.append(size)
        try:
            return await engine.run(task)
        finally:
            self._guests.remove(size)
            self._wake()

    async def _waited(self, task: Task) -> bool:
        turn = self._waiting[task.id] = asyncio.Event()
        try:
            while task.id in self._waiting and not self._fits(task.limits.memory_bytes):
                turn.clear()
                await turn.wait()
            return task.id in self._waiting
        finally:
            self._waiting.pop(task.id, None)
            self._wake()

    def cancel(self, task_id: bytes) -> bool:
        """Whether that guest was waiting here."""
        if turn := self._waiting.pop(task_id, None):
            turn.set()
        return turn is not None
