"""Limits the cores that the programs of one provider use together, whichever engines run them."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator
from dataclasses import dataclass, field

from quorate.errors import InvalidField
from quorate.execute.arrays import array_id_of
from quorate.execute.engine import Batch, Engine, Execution, Glimpse, Task
from quorate.model.runs.trap import RunStatus

BETWEEN_BATCHES_S = 0.1
"""How long an array keeps its cores while it has no batch in the engine."""


class CoreLimit:
    """Hands out `cores` in the order of arrival. With zero, there is no limit and nobody waits.

    Take cores last, after slots, memory, data and packages. Whoever holds cores then never waits for something that
    is held by work in this queue, so the kinds of work cannot deadlock.
    """

    def __init__(self, cores: int) -> None:
        self.cores = cores
        self._free = cores
        self._kept: dict[bytes, int] = {}
        self._queue = asyncio.Lock()
        self._freed = asyncio.Event()

    @contextlib.asynccontextmanager
    async def hold(self, count: int = 1, name: bytes = b"") -> AsyncIterator[None]:
        """Wait for `count` cores, or for all if there are fewer. Cores that were kept for `name` need no wait."""
        if not self.cores:
            yield
            return
        if self._kept.get(name):
            count = self._kept.pop(name)
        else:
            count = min(count, self.cores)
            await self.acquire(count)
        try:
            yield
        finally:
            if name in self._kept:
                self._kept[name] = count
            else:
                self.release(count)

    def keep_after_hold(self, name: bytes) -> None:
        """Let the next `hold` of this name pass its cores to the one after it, unless `release_kept` comes first."""
        if self.cores:
            self._kept.setdefault(name, 0)

    def release_kept(self, name: bytes) -> None:
        if name in self._kept:
            self.release(self._kept.pop(name))

    async def acquire(self, count: int) -> None:
        # Only the first in the queue takes cores, so that small programs cannot keep a large one out.
        async with self._queue:
            while self._free < count:
                self._freed.clear()
                await self._freed.wait()
            self._free -= count

    def release(self, count: int) -> None:
        self._free += count
        self._freed.set()


NO_CORE_LIMIT = CoreLimit(0)


@dataclass
class _ArrayCores:
    """The cores of one array, and how many of its batches use them or wait for them."""

    count: int = 0
    batches: int = 0
    acquiring: asyncio.Lock = field(default_factory=asyncio.Lock)


class WithCoreLimit:
    """An `Engine` that passes a task to `engine` once it has a core. `engine` runs `slots` tasks on one core each.

    An array takes a core for each slot, and keeps them from one batch to the next. Its clock is running then, so it
    must not queue behind a long job.
    """

    def __init__(self, engine: Engine, slots: int, cores: CoreLimit) -> None:
        self._engine = engine
        self._cores = cores
        self._slots = asyncio.Semaphore(slots)  # a task in the engine's own queue would hold a core without using it
        self._waiting: dict[bytes, asyncio.Task[Execution]] = {}
        self._cores_per_array = min(slots, cores.cores)
        self._arrays: dict[bytes, _ArrayCores] = {}

    async def start(self) -> None:
        await self._engine.start()

    async def run(self, task: Task) -> Execution:
        if task.id in self._waiting:
            raise InvalidField("a task with this id is already waiting for a core", field="id")
        running = self._waiting[task.id] = asyncio.create_task(self._run(task))
        try:
            await asyncio.wait([running])
            return Execution(status=RunStatus.CANCELLED) if running.cancelled() else running.result()
        finally:
            self._waiting.pop(task.id, None)
            if running.cancel():
                await asyncio.wait([running])

    def is_running(self, task_id: bytes) -> bool:
        return self._engine.is_running(task_id)

    def glimpse(self, task_id: bytes) -> Glimpse | None:
        return self._engine.glimpse(task_id)

    async def cancel(self, task_id: bytes) -> bool:
        if task_id in self._waiting:
            return self._waiting[task_id].cancel()
        return await self._engine.cancel(task_id)

    async def close(self) -> None:
        for waiting in self._waiting.values():
            waiting.cancel()
        await self._engine.close()

    async def _run(self, task: Task) -> Execution:
        async with self._hold_for_array(array_id_of(task)) if isinstance(task, Batch) else self._hold_one(task.id):
            self._waiting.pop(task.id, None)
            return await self._engine.run(task)

    @contextlib.asynccontextmanager
    async def _hold_one(self, task_id: bytes) -> AsyncIterator[None]:
        async with self._slots, self._cores.hold(name=task_id):
            yield

    @contextlib.asynccontextmanager
    async def _hold_for_array(self, array_id: bytes) -> AsyncIterator[None]:
        held = self._arrays.setdefault(array_id, _ArrayCores())
        held.batches += 1
        try:
            async with held.acquiring:
                if not held.count:
                    await self._cores.acquire(self._cores_per_array)
                    held.count = self._cores_per_array
            yield
        finally:
            held.batches -= 1
            asyncio.get_running_loop().call_later(BETWEEN_BATCHES_S, self._release_if_idle, array_id)

    def _release_if_idle(self, array_id: bytes) -> None:
        if array_id in self._arrays and not self._arrays[array_id].batches:
            self._cores.release(self._arrays.pop(array_id).count)
