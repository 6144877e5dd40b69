"""A node frees cyclic garbage by the clock, however few objects it has, and its threads share one heap."""

import asyncio
import gc
import subprocess
import sys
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


def test_freed_chunks_are_reused_without_page_faults():
    program = """
import resource
from quorate.files.large_buffers import reuse_large_buffers
reuse_large_buffers()
for _ in range(3):
    before = resource.getrusage(resource.RUSAGE_SELF).ru_minflt
    chunks = [b"x" * (4 << 20) for _ in range(4)]
    del chunks
print(resource.getrusage(resource.RUSAGE_SELF).ru_minflt - before)
"""
    assert int(subprocess.run([sys.executable, "-c", program], capture_output=True, check=True).stdout) < 100


def test_threads_share_one_heap():
    program = """
import ctypes, threading
from quorate.api.memory_release import share_one_heap
share_one_heap()
thread = threading.Thread(target=bytearray, args=(10_000,))
thread.start()
thread.join()
ctypes.CDLL(None).malloc_stats()
"""
    report = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True).stderr
    assert report.count("Arena ") == 1
