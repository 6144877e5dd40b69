"""The client's own jailed workers. A stranger's model is read and run only there, never in the user's process."""

from __future__ import annotations

import atexit
import os
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from functools import cache
from typing import TypeVar

from quorate.execute.models.workers import ModelWorker, require_packages
from quorate.execute.pool.placement import PoolSettings
from quorate.execute.warm_workers.workers import WarmWorkers, WorkerKey
from quorate.model.units import MIB

MEMORY_BYTES = 1024 * MIB
WORKERS_MAX = 3
"""A split needs one for its head, one for its tail, and sometimes one to check its middle."""
_T = TypeVar("_T")


@cache
def _own(process: int) -> tuple[ThreadPoolExecutor, WarmWorkers]:
    """One thread starts all workers, because they end with it. A forked `process` needs its own."""
    workers = WarmWorkers(PoolSettings(niceness=0), WORKERS_MAX)
    atexit.register(lambda: workers.close() if os.getpid() == process else None)
    return ThreadPoolExecutor(1, "model"), workers


def with_worker(digest: bytes, memory_bytes: int, work: Callable[[ModelWorker], _T]) -> Future[_T]:
    """Does `work` with a worker for this model, in another thread. To cancel the future kills the worker."""
    require_packages()
    thread, workers = _own(os.getpid())
    answer: Future[_T] = Future()

    def serve() -> None:
        worker = workers.take(ModelWorker, WorkerKey(b"", digest, max(MEMORY_BYTES, memory_bytes)))
        answer.add_done_callback(lambda _: worker.kill() if answer.cancelled() else None)
        try:
            found = work(worker)
        finally:
            workers.give_back(worker)
        answer.set_result(found)

    def pass_on(served: Future[None]) -> None:
        if (fault := served.exception()) and not answer.cancelled():
            answer.set_exception(fault)

    thread.submit(serve).add_done_callback(pass_on)
    return answer
