"""Accounts for the memory of *residents*: guests that keep running between calls, such as native apps."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass

from quorate.errors import WorldError

WAIT_S = 5.0
POLL_S = 0.02


@dataclass(eq=False)
class Resident:
    """A guest that last used `held_bytes` of memory. `stop` ends its processes, and its next call restarts them."""

    stop: Callable[[], None]
    held_bytes: int = 0


class ResidentMemory:
    """The residents of one provider. They share `memory_bytes` with jobs, whose usage `count_job_bytes` returns.
    `on_idle` is called when a resident keeps memory after its call."""

    def __init__(
        self, memory_bytes: int, count_job_bytes: Callable[[], int], on_idle: Callable[[], None] = lambda: None
    ) -> None:
        self._memory_bytes = memory_bytes
        self._count_job_bytes = count_job_bytes
        self._on_idle = on_idle
        self._idle: dict[Resident, None] = {}
        self._busy: dict[Resident, int] = {}
        self._queue = asyncio.Lock()

    @property
    def held_bytes(self) -> int:
        return sum(item.held_bytes for item in (*self._idle, *self._busy))

    def make_room(self, needed_bytes: int) -> None:
        """Stop idle residents, the least recently used first, until `needed_bytes` fit beside the remaining ones."""
        spare_bytes = self._memory_bytes - needed_bytes - sum(item.held_bytes for item in self._idle)
        while spare_bytes < 0 and self._idle:
            resident = next(iter(self._idle))
            spare_bytes += resident.held_bytes
            self.forget(resident)
            resident.stop()

    def forget(self, resident: Resident) -> None:
        """Record that the processes of a resident have ended."""
        resident.held_bytes = 0
        self._idle.pop(resident, None)

    @contextlib.asynccontextmanager
    async def admit_call(self, resident: Resident, limit_bytes: int) -> AsyncIterator[None]:
        """Reserve `limit_bytes` for a resident during a call. Raise WorldError if other calls hold the memory too long.
        One call is always admitted even if jobs fill the memory, because a job can last for hours."""
        try:
            async with asyncio.timeout(WAIT_S), self._queue:
                while self._busy and self._count_working_bytes() + limit_bytes > self._memory_bytes:
                    await asyncio.sleep(POLL_S)
        except TimeoutError:
            raise WorldError("other services hold the memory that the app needs", field="service") from None
        self._idle.pop(resident, None)
        self._busy[resident] = limit_bytes
        try:
            self.make_room(self._count_working_bytes())
            yield
        finally:
            del self._busy[resident]
            if resident.held_bytes:
                self._idle[resident] = None
                self._on_idle()

    def _count_working_bytes(self) -> int:
        return self._count_job_bytes() + sum(self._busy.values())
