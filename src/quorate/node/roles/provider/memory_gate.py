"""Lets a provider run only as many guests at once as fit into its memory.

A guest with a limit up to `EVERYDAY_BYTES` starts at once, and is counted by its measured use. WebAssembly's use is not
measured, so only the slots bound such guests. A native script of the second edition also starts at once, as its default
limit is all of the provider's memory, which it rarely needs. Any other guest waits until its limit fits. If memory runs
out, the newest large script is evicted, and restarts once its whole limit is free. That does not change its result, and
the evicted run is not billed.

Native apps (*residents*) keep memory between calls, and are counted by their last measured use. Idle ones are stopped
before a job has to wait or is evicted.
"""

from __future__ import annotations

import asyncio
import logging
from collections import defaultdict
from collections.abc import Iterable
from dataclasses import dataclass, field
from heapq import nlargest

from quorate.errors import InvalidField, QuotaReached
from quorate.execute.containers.task import ContainerTask
from quorate.execute.engine import Engine, Execution, Glimpse, Task
from quorate.execute.limits.resident_memory import ResidentMemory
from quorate.model.program import NATIVE
from quorate.model.runs.trap import RunStatus
from quorate.model.units import MIB
from quorate.node.roles.provider.available_memory import EVERYDAY_BYTES

log = logging.getLogger("quorate.node")

POLL_S = 0.1
PASSING_S = 10.0
"""After a guest has waited this long, later guests can no longer overtake it, unless they are small."""
SMALL_BYTES = 128 * MIB
"""A guest that uses at most this is never evicted and blocks nobody. The memory reserved for the system covers it."""
NO_MEMORY = "other jobs hold the memory that it needs; fix: try again later, or give a lower --memory-mib"


@dataclass
class _Guest:
    """A waiting or running task. `stopped_at_bytes` is its memory use when it was last evicted. `admitted` resolves to
    False if it is cancelled while it waits."""

    task: Task
    arrived_s: float
    stopped_at_bytes: int = 0
    is_evicted: bool = False
    admitted: asyncio.Future[bool] = field(default_factory=lambda: asyncio.get_running_loop().create_future())

    @property
    def may_grow(self) -> bool:
        return self.task.limits.allows_large

    @property
    def counts_by_use(self) -> bool:
        return self.may_grow or self.task.limits.memory_bytes <= EVERYDAY_BYTES


_Load = list[tuple[_Guest, int]]
"""Guests, each with the bytes that are counted for it."""


class MemoryGate:
    """Wraps `engine` with memory admission. Scripts, containers and all other guests each have `slots` slots."""

    def __init__(self, engine: Engine, slots: int, memory_bytes: int) -> None:
        self._engine = engine
        self._slots = slots
        self._memory_bytes = memory_bytes
        self._waiting: dict[bytes, _Guest] = {}
        self._admitted: dict[bytes, _Guest] = {}
        self._watching: asyncio.Task[None] | None = None
        self.residents = ResidentMemory(
            memory_bytes, lambda: self._sum_bytes(self._measure_load()), self._start_watching
        )

    async def start(self) -> None:
        await self._engine.start()

    async def run(self, task: Task) -> Execution:
        if task.id in self._waiting or task.id in self._admitted:
            raise InvalidField(
                "a task with this id is already running on this provider, or is waiting for memory", field="id"
            )
        guest = _Guest(task, asyncio.get_running_loop().time())
        execution = await self._run_when_admitted(guest, task.memory_wait_ms)
        while guest.is_evicted and execution.status is RunStatus.CANCELLED:
            guest = _Guest(task, guest.arrived_s, guest.stopped_at_bytes)
            # The job's time limit is already running, so wait for at most half of it.
            execution = await self._run_when_admitted(guest, task.memory_wait_ms and task.limits.run_ms // 2)
        return execution

    def is_running(self, task_id: bytes) -> bool:
        return self._engine.is_running(task_id)

    def glimpse(self, task_id: bytes) -> Glimpse | None:
        return self._engine.glimpse(task_id)

    async def cancel(self, task_id: bytes) -> bool:
        if (guest := self._waiting.get(task_id) or self._admitted.get(task_id)) is None:
            return await self._engine.cancel(task_id)
        guest.is_evicted = False  # it must not start again
        was_waiting = self._waiting.pop(task_id, None) is not None
        if was_waiting and not guest.admitted.done():
            guest.admitted.set_result(False)
        self._admitted.pop(task_id, None)
        await self._engine.cancel(task_id)
        return True

    async def close(self) -> None:
        for task_id in list(self._waiting):
            await self.cancel(task_id)
        for guest in self._admitted.values():
            guest.is_evicted = False
        if self._watching is not None:
            self._watching.cancel()
        await self._engine.close()

    async def _run_when_admitted(self, guest: _Guest, wait_ms: int) -> Execution:
        """Wait for admission and run the guest. Raise QuotaReached if it is not admitted within `wait_ms`."""
        task_id = guest.task.id
        try:
            if guest.counts_by_use and not guest.stopped_at_bytes:
                self._admitted[task_id] = guest
                self._start_watching()
            else:
                self._waiting[task_id] = guest
                self._admit()
                if not guest.admitted.done():
                    await asyncio.wait([guest.admitted], timeout=wait_ms / 1000 or None)
                if not guest.admitted.done():
                    raise QuotaReached(NO_MEMORY)
            # A guest can also be cancelled after its admission, before this coroutine resumes.
            if task_id not in self._admitted:
                return Execution(status=RunStatus.CANCELLED)
            return await self._engine.run(guest.task)
        finally:
            self._waiting.pop(task_id, None)
            self._admitted.pop(task_id, None)
            self._admit()

    def _admit(self) -> None:
        """Admit the waiting guests that fit. They may overtake a guest that does not fit, until that is overdue."""
        load = self._measure_load() if self._waiting else []
        overdue_s = asyncio.get_running_loop().time() - PASSING_S
        for guest in sorted(self._waiting.values(), key=lambda guest: guest.arrived_s):
            is_overdue, needed = guest.arrived_s <= overdue_s, (guest, guest.task.limits.memory_bytes)
            # Later scripts do not block an overdue guest, because they are evicted if memory runs short.
            others = [
                one for one in load if not (is_overdue and one[0].may_grow and one[0].arrived_s > guest.arrived_s)
            ]
            if (needed_bytes := self._sum_bytes([*others, needed])) <= self._memory_bytes or not others:
                self.residents.make_room(needed_bytes)
            if not others or self._fits([*others, needed]):
                self._admitted[guest.task.id] = self._waiting.pop(guest.task.id)
                guest.admitted.set_result(True)
                load.append((guest, self._counted_bytes(guest)))
            elif is_overdue:
                break
        self._start_watching()

    def _start_watching(self) -> None:
        if (self._watching is None or self._watching.done()) and self._needs_watching():
            self._watching = asyncio.create_task(self._watch())

    def _needs_watching(self) -> bool:
        is_shared = len(self._admitted) > 1 or self.residents.held_bytes > 0
        may_overflow = is_shared and any(guest.may_grow for guest in self._admitted.values())
        return may_overflow or bool(self._waiting)

    async def _watch(self) -> None:
        while self._needs_watching():
            await asyncio.sleep(POLL_S)
            load = self._measure_load()
            self.residents.make_room(self._sum_bytes(load))
            growing = [one for one in load if one[0].may_grow and self.is_running(one[0].task.id)]
            if growing and len(load) > 1 and not self._fits(load):
                youngest, used_bytes = max(reversed(growing), key=lambda one: one[0].arrived_s)
                log.info("job %s will restart when there is enough memory for it", youngest.task.id.hex()[:8])
                youngest.is_evicted, youngest.stopped_at_bytes = True, used_bytes
                await self._engine.cancel(youngest.task.id)
            self._admit()

    def _measure_load(self) -> _Load:
        """Return the admitted guests that count for more than `SMALL_BYTES`, with their sizes."""
        counted = ((guest, self._counted_bytes(guest)) for guest in self._admitted.values())
        return [(guest, size) for guest, size in counted if size > SMALL_BYTES]

    def _fits(self, load: Iterable[tuple[_Guest, int]]) -> bool:
        return self._sum_bytes(load) + self.residents.held_bytes <= self._memory_bytes

    def _sum_bytes(self, load: Iterable[tuple[_Guest, int]]) -> int:
        """Return the worst-case total: each engine has its own queue, and may run its largest guests together."""
        sizes_by_engine = defaultdict(list)
        for guest, size in load:
            sizes_by_engine[guest.task.profile == NATIVE, isinstance(guest.task, ContainerTask)].append(size)
        return sum(sum(nlargest(self._slots, sizes)) for sizes in sizes_by_engine.values())

    def _counted_bytes(self, guest: _Guest) -> int:
        if not guest.counts_by_use:
            return guest.task.limits.memory_bytes
        seen = self._engine.glimpse(guest.task.id)
        return max(guest.stopped_at_bytes, seen.memory_bytes if seen else 0)
