"""Work in a thread outlives a cancellation, and its late error is not printed."""

import asyncio
import gc
import threading

import pytest

from quorate.execute.packages.cache import in_thread


async def test_an_error_after_the_cancellation_is_not_logged():
    logged, may_fail, has_failed = [], threading.Event(), threading.Event()
    asyncio.get_running_loop().set_exception_handler(lambda _, context: logged.append(context))

    def fail():
        may_fail.wait(30)
        has_failed.set()
        raise OSError("No space left on device")

    task = asyncio.create_task(in_thread(fail))
    await asyncio.sleep(0)
    task.cancel()
    for _ in range(3):
        await asyncio.sleep(0)
    may_fail.set()
    with pytest.raises(asyncio.CancelledError):
        await task
    del task
    gc.collect()
    assert (has_failed.is_set(), logged) == (True, [])


async def test_a_caller_that_waits_gets_the_error():
    with pytest.raises(ZeroDivisionError):
        await in_thread(lambda: 1 // 0)
