"""Where there are no sockets and no threads, asyncio gets a loop that needs neither."""

from __future__ import annotations

import sys

from . import for_concurrent_futures, for_threading, part

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

ROUND_S = 0.00002
"""A round of the loop counts as this long, so that timers end while a task is always ready."""


def adapt(asyncio: Any) -> None:
    if not for_threading.LACKS_THREADS:
        return
    for_concurrent_futures.adapt(sys.modules["concurrent.futures"])
    kind = asyncio.selector_events.BaseSelectorEventLoop

    def begin(loop: Any, selector: object = None) -> None:
        asyncio.BaseEventLoop.__init__(loop)
        loop._selector, loop._transports = Selector(loop), {}
        part("scheduler").STEPS[kind._do_shutdown] = _shut_down

    kind.__init__ = begin
    kind.time = lambda loop: part("scheduler").now
    kind._close_self_pipe = kind._write_to_self = lambda loop: None
    # A job gets no signals.
    asyncio.SelectorEventLoop.add_signal_handler = lambda *_: None
    existing = asyncio.get_event_loop

    def get_event_loop() -> Any:
        """Before 3.14, Python makes the main thread's loop at this call. Most scripts were written for that."""
        try:
            return existing()
        except RuntimeError:
            if for_threading.ident:
                raise
        asyncio.set_event_loop(loop := asyncio.new_event_loop())
        return loop

    if sys.version_info >= (3, 14):
        asyncio.get_event_loop = asyncio.events.get_event_loop = get_event_loop


def _shut_down(loop: Any, future: Any) -> Any:
    """`asyncio.run` ends with a thread that waits for the loop's executor. It must pause, so that the loop goes on."""
    yield from part("generator_rewrite").call(loop._default_executor.shutdown)
    loop._do_shutdown(future)


class Selector:
    def __init__(self, loop: Any) -> None:
        self._loop, self._turns = loop, part("scheduler")

    def select(self, timeout: float | None) -> list[object]:
        if timeout == 0:
            self._turns.now += ROUND_S
        if timeout != 0 or len(self._turns.tasks) > 1:
            self._turns.block(lambda: self._loop._ready, timeout)
        return []

    def close(self) -> None:
        pass
