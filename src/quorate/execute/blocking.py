"""Lets blocking code wait for a coroutine."""

from __future__ import annotations

import asyncio
from collections.abc import Coroutine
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
