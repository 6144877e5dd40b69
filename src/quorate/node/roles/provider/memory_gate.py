"""Lets a provider run only as many guests at once as fit into its memory.

A guest normally counts with its limit. But by default a native script of the second edition may use all the memory of
its provider, and few scripts do. Counting that limit would leave one script running at a time. So such a script counts
with what it is seen to use, and at least with the memory of everyday work. If the guests then outgrow the provider, the
youngest such script is stopped, and starts again once its whole limit is free. Its result does not change by that, and
the stopped run is not billed.
"""

from __future__ import annotations

import asyncio
import logging
from collections import defaultdict
from dataclasses import dataclass, field
from heapq import nlargest

from quorate.errors import InvalidField
from quorate.execute.containers.task import ContainerTask
from quorate.execute.engine import Engine, Execution, Glimpse, Task
from quorate.model.program import NATIVE
from quorate.model.trap import RunStatus
from quorate.node.roles.provider.available_memory import EVERYDAY_BYTES

log = logging.getLogger("quorate.node")

POLL_S = 0.1


@dataclass
class _Guest:
    """A guest that `may_grow` counts with the memory that it uses. `admitted` becomes false if it is cancelled while it
    waits."""

    task: Task
    may_grow: bool
    is_evicted: bool = False
    admitted: asyncio.Future[bool] = field(default_factory=lambda: asyncio.get_running_loop().create_future())


class MemoryGate:
    """An `Engine` in front of `engine`, which has `slots` places each for scripts, containers and all other guests."""

    def __init__(self, engine: Engine, slots: int, memory_bytes: int) -> None:
        self._engine = engine
        self._slots = slots
        self._memory_bytes = memory_bytes
        self._least_bytes = min(EVERYDAY_BYTES, memory_bytes // slots)
        self._waiting: dict[bytes, _Guest] = {}
        self._admitted: dict[bytes, _Guest] = {}
        self._watching: asyncio.Task[None] | None = None

    async def start(self) -> None:
        await self._engine.start()

    async def run(self, task: Task) -> Execution:
        if task.id in self._waiting or task.id in self._admitted:
            raise InvalidField("a task with this id is already running", field="id")
        guest = _Guest(task, may_grow=task.limits.allows_large and task.limits.memory_bytes > self._least_bytes)
        execution = await self._run_when_admitted(guest)
        if guest.is_evicted and execution.status is RunStatus.CANCELLED:
            return await self._run_when_admitted(_Guest(task, may_grow=False))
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

    async def _run_when_admitted(self, guest: _Guest) -> Execution:
        task_id = guest.task.id
        self._waiting[task_id] = guest
        try:
            self._admit()
            # A guest can also be cancelled between its admission and the moment at which it goes on here.
            if not await guest.admitted or task_id not in self._admitted:
                return Execution(status=RunStatus.CANCELLED)
            return await self._engine.run(guest.task)
        finally:
            self._waiting.pop(task_id, None)
            self._admitted.pop(task_id, None)
            self._admit()

    def _admit(self) -> None:
        """Admit guests in the order of their arrival, so that small ones cannot keep a large one out for ever."""
        while guest := next(iter(self._waiting.values()), None):
            if self._admitted and not self._fits(guest):
                break
            self._admitted[guest.task.id] = self._waiting.pop(guest.task.id)
            if not guest.admitted.done():
                guest.admitted.set_result(True)
        if self._may_overflow() and (self._watching is None or self._watching.done()):
            self._watching = asyncio.create_task(self._watch())

    def _may_overflow(self) -> bool:
        return len(self._admitted) > 1 and any(guest.may_grow for guest in self._admitted.values())

    async def _watch(self) -> None:
        while self._may_overflow():
            await asyncio.sleep(POLL_S)
            growing = [guest for guest in self._admitted.values() if guest.may_grow and self.is_running(guest.task.id)]
            if growing and len(self._admitted) > 1 and not self._fits():
                youngest = growing[-1]
                log.info("%s starts again when there is memory for it", youngest.task.id.hex()[:8])
                youngest.is_evicted = True
                await self._engine.cancel(youngest.task.id)

    def _fits(self, *more: _Guest) -> bool:
        """The engines have queues of their own, and each may run its largest guests at the same time."""
        sizes_by_engine = defaultdict(list)
        for guest in (*self._admitted.values(), *more):
            engine = (guest.task.profile == NATIVE, isinstance(guest.task, ContainerTask))
            sizes_by_engine[engine].append(self._counted_bytes(guest))
        return sum(sum(nlargest(self._slots, sizes)) for sizes in sizes_by_engine.values()) <= self._memory_bytes

    def _counted_bytes(self, guest: _Guest) -> int:
        if not guest.may_grow:
            return guest.task.limits.memory_bytes
        seen = self._engine.glimpse(guest.task.id)
        return max(self._least_bytes, seen.memory_bytes if seen else 0)
