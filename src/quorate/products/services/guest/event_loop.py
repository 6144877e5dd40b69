"""asyncio without sockets and threads. What would go to a thread runs at once, and may wait for the loop in turn."""

from __future__ import annotations

import asyncio
import contextvars
import heapq
import time
from collections.abc import Awaitable, Callable
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any

from .failures import NO_SOCKETS, Unsupported

STEP_S = 0.00001
"""A step counts as this long, so that timers end while a task is always ready."""
WAITS_FOR_EVER = "the app waits for something outside its request; write events for browsers to /out/stream/NAME"


class Loop(asyncio.BaseEventLoop):
    """It has a clock of its own, because the runtime's begins anew in each request."""

    _ready: Any
    _scheduled: list[Any]
    _now_s = 0.0

    def __del__(self) -> None:
        """It has nothing to close, and the inherited finalizer fails while Python exits."""

    def time(self) -> float:
        return self._now_s

    def has_timers(self) -> bool:
        return any(not timer.cancelled() for timer in self._scheduled)

    def is_idle(self) -> bool:
        return not self._ready

    def step(self) -> bool:
        """Runs one callback, or says that none will ever be due. A callback may call it again."""
        self._now_s += STEP_S
        while self._scheduled and (not self._ready or self._scheduled[0].when() <= self._now_s):
            if not (timer := heapq.heappop(self._scheduled)).cancelled():
                time.sleep(wait_s := max(0.0, timer.when() - self._now_s))
                self._now_s += wait_s
                self._ready.append(timer)
        if not self._ready:
            return False
        if not (handle := self._ready.popleft()).cancelled():
            handle._run()
        return True

    def run_until(self, is_done: Callable[[], object]) -> None:
        """Also returns when nothing is left to do."""
        outer = asyncio._get_running_loop()
        asyncio._set_running_loop(self)
        try:
            while not is_done() and self.step():
                pass
        finally:
            asyncio._set_running_loop(outer)

    def is_running(self) -> bool:
        return asyncio._get_running_loop() is self

    def _run_once(self) -> None:
        if not self.step():
            raise Unsupported(WAITS_FOR_EVER)

    def _write_to_self(self) -> None:
        """No other thread can wake the loop."""

    def add_signal_handler(self, *_: Any) -> None:  # type: ignore[override]
        """A service gets no signals."""

    async def shutdown_default_executor(self, timeout: float | None = None) -> None:
        """It has no threads to wait for."""

    async def getaddrinfo(self, *_: Any, **__: Any) -> Any:
        raise OSError(NO_SOCKETS)


LOOP = Loop()


def install() -> None:
    vars(asyncio)["new_event_loop"] = vars(asyncio.events)["new_event_loop"] = Loop
    asyncio.set_event_loop(LOOP)
    ThreadPoolExecutor.submit = _submit  # type: ignore[method-assign]


def wait_for(awaitable: Awaitable[Any], context: contextvars.Context | None = None) -> Any:
    async def awaited() -> Any:
        return await awaitable

    task = LOOP.create_task(awaited(), context=context)
    LOOP.run_until(task.done)
    if not task.done():
        raise Unsupported(WAITS_FOR_EVER)
    return task.result()


def as_in_thread(function: Callable[..., Any], /, *arguments: Any, **named: Any) -> Any:
    """The function sees no running loop: Django checks that, and `asyncio.run` needs it."""
    loop = asyncio._get_running_loop()
    task = asyncio.current_task() if loop else None
    if loop and task:
        asyncio._leave_task(loop, task)
    asyncio._set_running_loop(None)
    try:
        return function(*arguments, **named)
    finally:
        asyncio._set_running_loop(loop)
        if loop and task:
            asyncio._enter_task(loop, task)


def _submit(executor: Any, function: Callable[..., Any], /, *arguments: Any, **named: Any) -> Future[Any]:
    if "worker" not in vars(executor):
        executor.worker = executor._create_worker_context()
        as_in_thread(executor.worker.initialize)
    future = Future[Any]()
    try:
        future.set_result(as_in_thread(function, *arguments, **named))
    except Exception as fault:
        future.set_exception(fault)
    return future
