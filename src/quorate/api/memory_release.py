"""Returns a node's unused memory to the system, so that its size follows its current load and not its peak."""

from __future__ import annotations

import asyncio
import ctypes
import gc
import time

PAUSE_S_MIN = 10.0
TIME_SHARE_MAX = 0.005
"""The largest share of time spent on garbage collection. A large heap is slower to scan, so it is scanned less
often."""
_M_ARENA_MAX = -8


def share_one_heap() -> None:
    """Make all threads that start later allocate from one heap.

    By default glibc has eight heaps for each core. Threads come and go with every repaired link, so each heap would
    slowly grow to the worst moment of any thread, and `malloc_trim` shortens only the first.
    """
    if set_option := getattr(ctypes.CDLL(None), "mallopt", None):
        set_option(_M_ARENA_MAX, 1)


async def release_memory_regularly() -> None:
    """Collect garbage and trim the heap: Python's collector ignores object sizes, and glibc keeps freed pages."""
    trim = getattr(ctypes.CDLL(None), "malloc_trim", None)
    spent_s = 0.0
    while True:
        await asyncio.sleep(max(PAUSE_S_MIN, spent_s / TIME_SHARE_MAX))
        began = time.thread_time()
        gc.collect()
        if trim:
            trim(0)
        spent_s = time.thread_time() - began
