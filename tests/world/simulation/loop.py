"""The loop of a world: its clock jumps to the next event.

Most of what a world does is to wake idle nodes, so this loop plans and runs callbacks with less work than asyncio's.
Their order is the same, also among timers of one moment; `test_loop.py` compares the two.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable
from contextvars import Context, copy_context
from heapq import heapify, heappop, heappush
from typing import Any

STEP_S_MAX = 24 * 3600
CANCELLED_KEPT = 100
"""A heap of more timers is rebuilt when half of them are cancelled. Both numbers are asyncio's."""


class Asleep(RuntimeError):
    """Everybody waits and nothing is planned: the world would stand still for ever."""


class _Call(float):
    """A planned callback. It is its own time, so that the heap compares two of them without running Python."""

    __slots__ = ("_args", "_callback", "_cancelled", "_context", "_timer_of")
    _callback: Any
    _args: Any
    _context: Context
    _cancelled: bool
    _timer_of: LeapingLoop | None

    def __bool__(self) -> bool:
        return True

    def cancel(self) -> None:
        if self._timer_of is not None:
            self._timer_of.cancelled_timers += 1
        self._cancelled, self._callback, self._args, self._timer_of = True, None, None, None

    def cancelled(self) -> bool:
        return self._cancelled

    def when(self) -> float:
        return float(self)


class LeapingLoop(asyncio.SelectorEventLoop):
    """Where a loop would sleep until a socket moves, time moves."""

    _ready: deque[_Call]
    _scheduled: list[_Call]
    _stopping: bool
    _closed: bool
    _clock_resolution: float

    def __init__(self) -> None:
        self.now_s = 0.0
        self.cancelled_timers = 0
        super().__init__()

    def time(self) -> float:
        return self.now_s

    def call_soon(self, callback: Callable[..., object], *args: Any, context: Context | None = None) -> Any:  # type: ignore[override]
        if self._closed:
            raise RuntimeError("Event loop is closed")
        call = _Call()
        call._callback, call._args, call._cancelled = callback, args, False
        call._context, call._timer_of = copy_context() if context is None else context, None
        self._ready.append(call)
        return call

    def call_at(self, when: float, callback: Callable[..., object], *args: Any, context: Context | None = None) -> Any:  # type: ignore[override]
        return self._timer(when, callback, args, context)

    def call_later(  # type: ignore[override]
        self, delay: float, callback: Callable[..., object], *args: Any, context: Context | None = None
    ) -> Any:
        return self._timer(self.now_s + delay, callback, args, context)

    def _timer(self, when: float, callback: Callable[..., object], args: Any, context: Context | None) -> _Call:
        if self._closed:
            raise RuntimeError("Event loop is closed")
        call = _Call(when)
        call._callback, call._args, call._cancelled = callback, args, False
        call._context, call._timer_of = copy_context() if context is None else context, self
        heappush(self._scheduled, call)
        return call

    def _run_once(self) -> None:
        timers, ready = self._scheduled, self._ready
        if len(timers) > CANCELLED_KEPT and 2 * self.cancelled_timers > len(timers):
            timers[:] = [timer for timer in timers if not timer._cancelled]
            heapify(timers)
            self.cancelled_timers = 0
        while timers and timers[0]._cancelled:
            self.cancelled_timers -= 1
            heappop(timers)
        if not (ready or self._stopping):
            if not timers:
                raise Asleep("nothing is planned any more")
            self.now_s += min(max(0.0, timers[0] - self.now_s), STEP_S_MAX)
        end_s = self.now_s + self._clock_resolution
        while timers and timers[0] < end_s:
            timers[0]._timer_of = None
            ready.append(heappop(timers))
        for _ in range(len(ready)):
            call = ready.popleft()
            try:
                if not call._cancelled:
                    call._context.run(call._callback, *call._args)
            except (SystemExit, KeyboardInterrupt):
                raise
            except BaseException as fault:
                self.call_exception_handler({"message": f"Exception in {call._callback!r}", "exception": fault})
