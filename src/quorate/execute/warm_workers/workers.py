"""Starts the processes of warm workers, and keeps them warm. Its calls block, so an event loop gives them a thread."""

from __future__ import annotations

import os
import time
from abc import ABC, abstractmethod
from typing import Any, ClassVar, NamedTuple, TypeVar

from quorate.errors import UnsupportedMachine, WorldError
from quorate.execute import frames, jail
from quorate.execute.child_process import ChildProcess
from quorate.execute.engine import OUTPUT_BYTES_MAX, Execution, Task
from quorate.execute.pool.frozen_workers import ticks_of
from quorate.execute.pool.placement import PoolSettings
from quorate.execute.pool.task_frames import refusal
from quorate.execute.warm_workers.process import EXIT_NO_MEMORY, WARM_S, WarmWorkerEnded, WarmWorkerSetup
from quorate.model.trap import RunStatus
from quorate.model.units import MIB

ONE_THREAD = {
    **dict.fromkeys(("OPENBLAS_NUM_THREADS", "OMP_NUM_THREADS", "MKL_NUM_THREADS"), "1"),
    "TOKENIZERS_PARALLELISM": "false",
}
LOAD_S = 120.0
"""The longest that a worker may take to start, or to load what it serves."""
ANSWER_BYTES_MAX = OUTPUT_BYTES_MAX + MIB


class WorkerStopped(WorldError):
    """A worker has reached a limit, or is gone. `cpu_ms` is what it has used for the last order."""

    def __init__(self, status: RunStatus, cpu_ms: int = 0) -> None:
        super().__init__(f"it ended with {status.replace('_', ' ')}", field="worker")
        self.status, self.cpu_ms = status, cpu_ms


class WorkerKey(NamedTuple):
    """A worker serves one requester with one program. Its memory limit cannot be changed."""

    requester: bytes
    digest: bytes
    memory_bytes: int


class WarmWorker(ChildProcess, ABC):
    """One process. It ends with the thread that has made this object. Only `kill` may be called during another call."""

    command: ClassVar[tuple[str, ...]]
    runs: ClassVar[type[Task]]
    is_alone: ClassVar[bool] = False
    """Whether idle workers of other requesters with the same program must end before this one starts."""

    def __init__(self, key: WorkerKey, settings: PoolSettings) -> None:
        self.key = key
        self.is_loaded = False
        self.layers: tuple[str, ...] = ()
        self.version = ""
        self.used_s = time.monotonic()
        self.setup = WarmWorkerSetup(os.getpid(), key.memory_bytes, settings.niceness)
        self._settings = settings
        self._ticks_before = 0
        super().__init__(self.command, dict(settings.environment) | ONE_THREAD, frame_bytes_max=ANSWER_BYTES_MAX)
        settings.govern(self.process.pid)

    @abstractmethod
    def execution_of(self, task: Task) -> Execution:
        """Blocks until the run has ended. Raises a UserError for what cannot be loaded, or UnsupportedMachine."""

    def as_execution(self, ended: WarmWorkerEnded, task: Task, began_s: float) -> Execution:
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
            engine_version=self.version,
            layers=self.layers,
        )

    @property
    def cpu_ms(self) -> int:
        """The processor time of the present order."""
        return 1000 * max(0, ticks_of(self.process.pid) - self._ticks_before) // os.sysconf("SC_CLK_TCK")

    def lock_in(self) -> None:
        """Raises UnsupportedMachine, and the errors of `ask`."""
        ready = self.ask(self.setup, frames.WorkerReady | frames.Unfit, LOAD_S)
        if isinstance(ready, frames.Unfit):
            raise UnsupportedMachine(ready.message, field="worker")
        jail.require(ready.layers, self._settings.minimum)
        self.layers, self.version = ready.layers, ready.engine_version

    def ask(self, order: frames.Frame, answers: Any, seconds: float) -> Any:
        """Raises the UserError that the worker has found, or WorkerStopped."""
        self._ticks_before = ticks_of(self.process.pid)
        try:
            answer = self.ask_blocking(order, answers | frames.RefusedTask, seconds)
        except OSError as fault:
            cpu_ms = self.cpu_ms
            gone = RunStatus.MEMORY_LIMIT if self.end() == EXIT_NO_MEMORY else RunStatus.WORKER_DEATH
            raise WorkerStopped(self._settings.late if isinstance(fault, TimeoutError) else gone, cpu_ms) from None
        self.used_s = time.monotonic()
        if isinstance(answer, frames.RefusedTask):
            raise refusal(answer)
        return answer


_Worker = TypeVar("_Worker", bound=WarmWorker)


class WarmWorkers:
    """Keeps up to `most` idle workers, each with its program loaded."""

    def __init__(self, settings: PoolSettings, most: int) -> None:
        self.idle: list[WarmWorker] = []
        self._settings = settings
        self._most = most

    def take(self, kind: type[_Worker], key: WorkerKey, busy: int = 0) -> _Worker:
        """A warm worker, or a new one. It makes room for itself beside the `busy` ones. Raises OSError."""
        for worker in list(self.idle):
            if worker.process.poll() is not None or time.monotonic() - worker.used_s > WARM_S:
                self._retire(worker)
            elif isinstance(worker, kind) and worker.key == key:
                self.idle.remove(worker)
                return worker
            elif kind.is_alone and worker.key.digest == key.digest and worker.key.requester != key.requester:
                self._retire(worker)
        while self.idle and len(self.idle) + busy >= self._most:
            self._retire(self.idle[0])
        return kind(key, self._settings)

    def give_back(self, worker: WarmWorker) -> None:
        if not worker.is_loaded or worker.process.poll() is not None:
            worker.end()
        else:
            self.idle.append(worker)

    def close(self) -> None:
        while self.idle:
            self._retire(self.idle[0])

    def _retire(self, worker: WarmWorker) -> None:
        self.idle.remove(worker)
        worker.end()
