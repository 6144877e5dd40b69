"""Waits for asynchronous work from blocking code, or from a task that must not cancel it."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Coroutine
from concurrent.futures import ThreadPoolExecutor
from typing import Any, TypeVar

_Done = TypeVar("_Done")


def run_blocking(coroutine: Coroutine[Any, Any, _Done]) -> _Done:
    """Run a coroutine to completion. Use a new thread, because in a notebook this thread already runs an event loop."""
    loop = asyncio.new_event_loop()
    work = loop.create_task(coroutine)
    try:
        with ThreadPoolExecutor(1) as thread:
            try:
                return thread.submit(loop.run_until_complete, work).result()
            finally:
                loop.call_soon_threadsafe(work.cancel)  # after Ctrl-C, this ends the guest
    finally:
        loop.close()


async def await_shielded(work: Awaitable[_Done]) -> _Done:
    """Like `asyncio.shield`, but drop an error that comes after the caller was cancelled.

    Since Python 3.14, `asyncio.shield` logs such an error with its traceback. That would reach the user's terminal
    beside the error that has ended the command, and its message may quote a job's input.
    """
    future = asyncio.ensure_future(work)
    future.add_done_callback(lambda done: done.cancelled() or done.exception())
    if not future.done():
        await asyncio.wait([future])
    return future.result()
