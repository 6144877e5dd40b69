"""The engine for models. It passes all other tasks on. No worker exists before the first job with a model."""

from __future__ import annotations

import asyncio
import logging
import time
from concurrent.futures import ThreadPoolExecutor

import msgspec

from quorate.crypto.digests import blob_digest
from quorate.errors import InvalidField, UnsupportedMachine
from quorate.execute.engine import Engine, Execution, Glimpse, Task
from quorate.execute.models.task import ModelEnded, ModelTask, RunModel
from quorate.execute.models.workers import ModelWorker, WarmWorkers, WorkerKey, WorkerStopped
from quorate.execute.pool.placement import PoolSettings
from quorate.execute.pool.slots import slots_default
from quorate.model.claim import FUEL_PER_CPU_MS
from quorate.model.trap import LATE, RunStatus

log = logging.getLogger("quorate.node")

LOOK_S = 0.1


class WithModels:
    """An `Engine`. It has as many workers for models as `settings` has slots, idle ones included."""

    def __init__(self, others: Engine, settings: PoolSettings) -> None:
        slots = settings.slots or slots_default()
        self.workers = WarmWorkers(settings, slots)
        self._others = others
        self._slots = asyncio.Semaphore(slots)
        self._threads = ThreadPoolExecutor(slots, "model")
        self._runs: dict[bytes, asyncio.Task[Execution]] = {}
        self._busy: dict[bytes, ModelWorker] = {}

    async def start(self) -> None:
        await self._others.start()

    async def run(self, task: Task) -> Execution:
        if not isinstance(task, ModelTask):
            return await self._others.run(task)
        if task.id in self._runs:
            raise InvalidField("a model with this id is already running", field="id")
        running = self._runs[task.id] = asyncio.create_task(self._run(task))
        try:
            await asyncio.wait([running])
            return Execution(status=RunStatus.CANCELLED) if running.cancelled() else running.result()
        except (UnsupportedMachine, OSError) as fault:
            log.error("no worker for the model of %s: %s", task.id.hex()[:8], fault)
            return Execution(status=RunStatus.WORKER_DEATH)
        finally:
            await _stop(self._runs.pop(task.id))

    def is_running(self, task_id: bytes) -> bool:
        """Loading counts as compiling does: the clock of the run starts after it."""
        worker = self._busy.get(task_id)
        return worker.outline is not None if worker else self._others.is_running(task_id)

    def glimpse(self, task_id: bytes) -> Glimpse | None:
        if (worker := self._busy.get(task_id)) is None:
            return self._others.glimpse(task_id)
        return Glimpse(worker.cpu_ms) if worker.outline else None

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

    async def _run(self, task: ModelTask) -> Execution:
        async with self._slots:
            key = WorkerKey(task.requester, task.digest, task.limits.memory_bytes)
            worker = self._busy[task.id] = self.workers.take(key, len(self._busy))
            work = asyncio.get_running_loop().run_in_executor(self._threads, execution_of, worker, task)
            try:
                return await _within_fuel(work, worker, task.limits.fuel // FUEL_PER_CPU_MS)
            finally:
                if not work.done():
                    worker.kill()
                    await asyncio.gather(work, return_exceptions=True)
                    worker.end()
                del self._busy[task.id]
                self.workers.give_back(worker)


async def _within_fuel(work: asyncio.Future[Execution], worker: ModelWorker, paid_ms: int) -> Execution:
    """The fuel of a job bounds its bill. So a run that needs more processor time is stopped, and gives no result."""
    is_stopped = False
    while not work.done():
        await asyncio.wait([work], timeout=LOOK_S)
        if not work.done() and worker.outline and worker.cpu_ms > paid_ms:
            is_stopped = True
            worker.kill()
    ran = work.result()
    if not is_stopped and ran.cpu_ms <= paid_ms:
        return ran
    worker.end()  # loading computes all that is constant, and a warm worker would give it to the next job unpaid
    return msgspec.structs.replace(
        ran, status=RunStatus.OUT_OF_FUEL, exit_code=0, output=b"", log=b"", cpu_ms=max(paid_ms, ran.cpu_ms)
    )


async def _stop(running: asyncio.Task[Execution]) -> None:
    if not running.cancelling():  # a second time would interrupt the wait for its process
        running.cancel()
    await asyncio.wait([running])


def execution_of(worker: ModelWorker, task: Task) -> Execution:
    """Blocks until the run has ended. Raises a UserError for a model that cannot be loaded, or UnsupportedMachine."""
    began_s = time.monotonic()
    if worker.outline is None and blob_digest(task.module) != task.digest:
        raise InvalidField("the model has another one", field="digest")
    try:
        worker.loaded(task.module)
        ended = worker.ask(RunModel(task.stdin, task.limits.output_bytes), ModelEnded, task.limits.run_ms / 1000)
    except WorkerStopped as stop:
        is_loading = stop.status in LATE and worker.outline is None
        ended = ModelEnded(RunStatus.COMPILE_CLOCK if is_loading else stop.status, cpu_ms=stop.cpu_ms)
    return Execution(
        status=ended.status,
        exit_code=int(ended.status is RunStatus.NONZERO_EXIT),
        output=ended.output[: task.limits.output_bytes],
        log=ended.log[: task.limits.log_bytes],
        counts_fuel=False,
        cpu_ms=ended.cpu_ms,
        memory_peak_bytes=ended.memory_peak_bytes,
        in_bytes=len(task.stdin),
        wall_ms=int(1000 * (time.monotonic() - began_s)),
        engine_version=worker.version,
        layers=worker.layers,
    )
