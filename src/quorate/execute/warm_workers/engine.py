"""The engine for warm workers: jailed processes that keep one model or function loaded for one requester. It starts
them on demand, and passes all other tasks to another engine."""

from __future__ import annotations

import asyncio
import logging
from concurrent.futures import ThreadPoolExecutor

import msgspec

from quorate.errors import InvalidField, UnsupportedMachine
from quorate.execute.core_limit import NO_CORE_LIMIT, CoreLimit
from quorate.execute.engine import Engine, Execution, Glimpse, Task
from quorate.execute.pool.placement import PoolSettings
from quorate.execute.pool.worker_count import slots_default
from quorate.execute.warm_workers.workers import WarmWorker, WarmWorkers, WorkerKey
from quorate.model.claim import FUEL_PER_CPU_MS
from quorate.model.runs.trap import RunStatus

log = logging.getLogger("quorate.node")

POLL_S = 0.1


class WithWarmWorkers:
    """An `Engine` that runs the tasks of `kinds` in warm workers, at most `settings.slots` of them in total."""

    def __init__(
        self, others: Engine, settings: PoolSettings, *kinds: type[WarmWorker], cores: CoreLimit = NO_CORE_LIMIT
    ) -> None:
        slots = settings.slots or slots_default()
        self.workers = WarmWorkers(settings, slots)
        self._others = others
        self._kinds = {kind.runs: kind for kind in kinds}
        self._slots = asyncio.Semaphore(slots)
        self._cores = cores
        self._threads = ThreadPoolExecutor(slots, "warm worker")
        self._runs: dict[bytes, asyncio.Task[Execution]] = {}
        self._busy: dict[bytes, WarmWorker] = {}

    async def start(self) -> None:
        await self._others.start()

    async def run(self, task: Task) -> Execution:
        if type(task) not in self._kinds:
            return await self._others.run(task)
        if task.id in self._runs:
            raise InvalidField("a task with this id is already running", field="id")
        running = self._runs[task.id] = asyncio.create_task(self._run(task))
        try:
            await asyncio.wait([running])
            return Execution(status=RunStatus.CANCELLED) if running.cancelled() else running.result()
        except (UnsupportedMachine, OSError) as error:
            log.error("no worker for %s: %s", task.id.hex()[:8], error)
            return Execution(status=RunStatus.WORKER_DEATH)
        finally:
            await _stop(self._runs.pop(task.id))

    def is_running(self, task_id: bytes) -> bool:
        """Return whether the run has started. Like compiling, loading happens before the run's timer starts."""
        worker = self._busy.get(task_id)
        return worker.is_loaded if worker else self._others.is_running(task_id)

    def glimpse(self, task_id: bytes) -> Glimpse | None:
        if (worker := self._busy.get(task_id)) is None:
            return self._others.glimpse(task_id)
        return Glimpse(worker.cpu_ms) if worker.is_loaded else None

    async def cancel(self, task_id: bytes) -> bool:
        if task_id not in self._runs:
            return await self._others.cancel(task_id)
        await _stop(self._runs[task_id])
        return True

    async def close(self) -> None:
        await asyncio.gather(*map(_stop, self._runs.values()))
        self.workers.close()
        self._threads.shutdown()
        await self._others.close()

    async def _run(self, task: Task) -> Execution:
        async with self._slots, self._cores.hold():
            key = WorkerKey(task.requester, task.digest, task.limits.memory_bytes)
            worker = self._busy[task.id] = self.workers.take(self._kinds[type(task)], key, len(self._busy))
            work = asyncio.get_running_loop().run_in_executor(self._threads, worker.execution_of, task)
            try:
                return await _within_fuel(work, worker, task.limits.fuel // FUEL_PER_CPU_MS)
            finally:
                if not work.done():
                    worker.kill()
                    await asyncio.gather(work, return_exceptions=True)
                    worker.end()
                del self._busy[task.id]
                self.workers.give_back(worker)


async def _within_fuel(work: asyncio.Future[Execution], worker: WarmWorker, paid_ms: int) -> Execution:
    """Await `work`. Fuel limits a job's bill, so a run that needs more processor time is stopped with no result."""
    is_stopped = False
    while not work.done():
        await asyncio.wait([work], timeout=POLL_S)
        if not work.done() and worker.is_loaded and worker.cpu_ms > paid_ms:
            is_stopped = True
            worker.kill()
    ran = work.result()
    if not is_stopped and ran.cpu_ms <= paid_ms:
        return ran
    worker.end()  # a retry would otherwise reuse, unpaid, the constants that loading has computed
    return msgspec.structs.replace(
        ran, status=RunStatus.OUT_OF_FUEL, exit_code=0, output=b"", log=b"", cpu_ms=max(paid_ms, ran.cpu_ms)
    )


async def _stop(running: asyncio.Task[Execution]) -> None:
    if not running.cancelling():  # a second cancel would interrupt the wait for its process
        running.cancel()
    await asyncio.wait([running])
