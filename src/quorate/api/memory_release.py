"""Gives a node's unused memory back to the system, so that its size follows its present work and not its worst hour."""

from __future__ import annotations

import asyncio
import ctypes
import gc
import time

PAUSE_S_MIN = 10.0
TIME_SHARE_MAX = 0.005
"""A ledger with many accounts takes longer to search, and is searched less often."""


async def release_memory_regularly() -> None:
    """Python collects cycles by their number, although a few can hold large buffers. glibc keeps freed pages."""
    trim = getattr(ctypes.CDLL(None), "malloc_trim", None)
    spent_s = 0.0
    while True:
        await asyncio.sleep(max(PAUSE_S_MIN, spent_s / TIME_SHARE_MAX))
        began = time.thread_time()
        gc.collect()
        if trim:
            trim(0)
        spent_s = time.thread_time() - began
