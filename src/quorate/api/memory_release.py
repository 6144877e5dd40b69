"""Gives a node's unused memory back to the system, so that its size follows its present work and not its worst hour."""

from __future__ import annotations

import asyncio
import ctypes
import gc
import time

PAUSE_S_MIN = 10.0
TIME_SHARE_MAX = 0.005
"""A ledger with many accounts takes longer to search, and is searched less often."""
_M_ARENA_MAX = -8


def share_one_heap() -> None:
    """Make all threads that start later allocate from one heap.

    By default glibc has eight heaps for each core. Threads come and go with every repaired link, so each heap would
    slowly grow to the worst moment of any thread, and `malloc_trim` shortens only the first.
    """
    if set_option := getattr(ctypes.CDLL(None), "mallopt", None):
        set_option(_M_ARENA_MAX, 1)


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
