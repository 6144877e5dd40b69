"""Virtual time for asyncio: a loop whose clock jumps to the next event, and lives, which are all that a node does until
it is killed.

A wait of an hour takes no time; a computation takes no virtual time. Work that a thread would do is done at once, so
that nothing depends on the machine.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from contextvars import ContextVar
from random import Random
from typing import Any

from tests.world.simulation.loop import LeapingLoop

from quorate.errors import QuorateError
from quorate.model.units import Millis

START_MS = 1_800_000_000_000
_RUNNING: list[VirtualLoop] = []
"""Nodes read the clock all the time, and asking asyncio for its loop takes a call of the kernel."""


class VirtualLoop(LeapingLoop):
    """Its tasks belong to the life in which they were begun."""

    def __init__(self) -> None:
        super().__init__()
        self.set_task_factory(_born)

    def run_forever(self) -> None:
        _RUNNING.append(self)
        try:
            super().run_forever()
        finally:
            _RUNNING.remove(self)

    def leap(self, seconds: float) -> None:
        """Lets a long time pass in which nothing happens."""
        self.now_s += seconds
        self._clock_resolution = 1e-6  # after half a year, a float has no room for asyncio's nanosecond

    def run_in_executor(self, executor: Any, func: Callable[..., Any], *args: Any) -> asyncio.Future[Any]:
        done = self.create_future()
        try:
            done.set_result(func(*args))
        except Exception as fault:  # told to whoever waits, as a thread would
            done.set_exception(fault)
        return done


class Life:
    """One process from its start to its death. `faults` are what its tasks ended by; only a QuorateError may be."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.over = False
        self.faults: list[BaseException] = []
        self._tasks: dict[asyncio.Task[Any], None] = {}

    def begin(self, work: Coroutine[Any, Any, Any]) -> asyncio.Task[Any]:
        """A task of this life. It is cancelled when the life ends."""
        before = _LIFE.set(self)
        try:
            return asyncio.get_running_loop().create_task(work)
        finally:
            _LIFE.reset(before)

    def bear(self, task: asyncio.Task[Any]) -> None:
        self._tasks[task] = None
        task.add_done_callback(self._gone)

    def _gone(self, task: asyncio.Task[Any]) -> None:
        self._tasks.pop(task, None)
        fault = None if task.cancelled() else task.exception()
        if fault is not None and not isinstance(fault, (QuorateError, TimeoutError)):
            self.faults.append(fault)

    async def end(self) -> None:
        """Nothing of it goes on. What it began is cancelled in the order in which it was begun."""
        self.over = True
        while tasks := list(self._tasks):
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)


_LIFE: ContextVar[Life | None] = ContextVar("life", default=None)


def _born(loop: asyncio.AbstractEventLoop, work: Any, **options: Any) -> asyncio.Task[Any]:
    task = asyncio.Task(work, loop=loop, **options)
    life = _LIFE.get()
    if life is not None:
        life.bear(task)
    return task


class VirtualClock:
    """The `Clock` port. `ahead_ms` is how far the civil time of a node is off."""

    def __init__(self, ahead_ms: int = 0) -> None:
        self.ahead_ms = ahead_ms

    def monotonic_ms(self) -> Millis:
        return Millis(int(1000 * (_RUNNING[-1].now_s if _RUNNING else asyncio.get_running_loop().time())))

    def now_ms(self) -> Millis:
        return Millis(START_MS + self.ahead_ms + self.monotonic_ms())


class VirtualTime:
    """Stands for the module `time` where a client or an API reads it."""

    @staticmethod
    def monotonic() -> float:
        return asyncio.get_running_loop().time()

    @staticmethod
    def time_ns() -> int:
        return (START_MS + VirtualClock().monotonic_ms()) * 1_000_000


class SeededEntropy:
    """The `Entropy` port, the same in every run of one seed."""

    def __init__(self, dice: Random) -> None:
        self._dice = dice

    def draw(self, size: int) -> bytes:
        return self._dice.randbytes(size)
