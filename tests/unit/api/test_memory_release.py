"""A node frees cyclic garbage by the clock, however few objects it has."""

import asyncio
import gc
import weakref

from quorate.api import memory_release


async def test_a_single_cycle_is_freed(monkeypatch):
    monkeypatch.setattr(memory_release, "PAUSE_S_MIN", 0)
    is_freed = asyncio.Event()
    garbage = asyncio.Queue()
    garbage.put_nowait(garbage)
    weakref.finalize(garbage, is_freed.set)
    gc.collect()  # it survives, and so joins the generation that is seldom searched
    del garbage
    releasing = asyncio.create_task(memory_release.release_memory_regularly())
    assert await asyncio.wait_for(is_freed.wait(), 30)
    releasing.cancel()
