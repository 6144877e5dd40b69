"""Starts warm workers, which are jailed processes that keep a model or function loaded, and keeps idle ones for reuse.
Some are forked from a *template*, a process that has loaded the function. The calls block, so run them in a thread."""

from __future__ import annotations

import contextlib
import os
import re
import time
from abc import ABC, abstractmethod
from collections.abc import Callable
from pathlib import Path
from subprocess import Popen
from typing import Any, ClassVar, NamedTuple, TypeVar

import msgspec

from quorate.errors import UnsupportedMachine, WorldError
from quorate.execute import frames, worker_jail
from quorate.execute.child_process import ChildProcess
from quorate.execute.engine import Execution, Task
from quorate.execute.limits.cpu_share import cpu_s_of
from quorate.execute.limits.idle_group import IDLE_GROUP
from quorate.execute.pool.placement import PoolSettings
from quorate.execute.pool.task_frames import refusal
from quorate.execute.warm_workers.process import WARM_S, OutOfMemory, WarmWorkerEnded, WarmWorkerSetup
from quorate.execute.warm_workers.templates import (
    ANSWER_BYTES_MAX,
    ONE_THREAD,
    AnyTemplate,
    Fork,
    ForkedProcess,
    Template,
    Templates,
)
from quorate.execute.warm_workers.templates import LOAD_S as LOAD_S
from quorate.model.runs.trap import RunStatus
from quorate.model.units import KIB


class WorkerStopped(WorldError):
    """Raised if a worker has hit a limit or is gone. `cpu_ms` is its processor time for the last request."""

    def __init__(self, status: RunStatus, cpu_ms: int = 0) -> None:
        super().__init__(f"the worker process ended with {status.replace('_', ' ')}", field="worker")
        self.status, self.cpu_ms = status, cpu_ms


class WorkerKey(NamedTuple):
    """Identifies interchangeable workers: each serves one requester with one program and a fixed memory limit."""

    requester: bytes
    digest: bytes
    memory_bytes: int


class WarmWorker(ABC):
    """One worker process. It dies with its template, or with the thread that created this object. Only `kill` may be
    called concurrently with another method."""

    command: ClassVar[tuple[str, ...]]
    """The command that starts the process. It is empty for a worker that uses `fork_from` instead."""
    runs: ClassVar[type[Task]]  # the type of task that it runs
    is_alone: ClassVar[bool] = False
    """Whether idle workers of other requesters with the same program must end before this one starts."""

    def __init__(self, key: WorkerKey, settings: PoolSettings, templates: Templates | None = None) -> None:
        self.key = key
        self.is_loaded = False
        self.layers: tuple[str, ...] = ()
        self.version = ""
        self.used_s = time.monotonic()
        self.setup = WarmWorkerSetup(os.getpid(), key.memory_bytes, settings.niceness)
        self._settings = settings
        self._templates = templates
        self._child: ChildProcess | Fork | None = None
        self._is_killed = False
        self._cpu_s = self._request_cpu_s = self._metered_cpu_s = 0.0
        self._inherited_bytes = 0
        if self.command:
            environment = dict(settings.environment) | ONE_THREAD
            self._child = ChildProcess(self.command, environment, frame_bytes_max=ANSWER_BYTES_MAX)
            settings.govern(self.process.pid)

    @property
    def process(self) -> Popen[bytes] | ForkedProcess:
        assert self._child is not None
        return self._child.process

    def is_usable(self) -> bool:
        return self.is_loaded and not self._is_killed and self.process.poll() is None

    def template(self, name: str, make: Callable[[], AnyTemplate]) -> AnyTemplate:
        assert self._templates is not None
        return self._templates.loaded(name, make, lambda: not self._is_killed)

    def fork_from(self, template: Template) -> bool:
        """Fork this worker from `template`, or return False if it is retired. Raises UnsupportedMachine or OSError."""
        if (fork := template.fork()) is None:
            return False
        self._child = fork
        if self._is_killed:
            raise InterruptedError("the job has ended during the fork")
        self.setup = msgspec.structs.replace(self.setup, parent=fork.parent)
        self._inherited_bytes = self._peak_bytes()
        if self.process.pid != template.pid:  # the template may itself become the worker, and is already throttled
            self._settings.govern(self.process.pid)
        return True

    def kill(self) -> None:
        self._is_killed = True
        if self._child is not None:
            if self.process.poll() is None:
                IDLE_GROUP.release(self.process.pid)
            self.process.kill()

    def end(self) -> None:
        """Kill the process, and wait until it is gone."""
        self.kill()
        if self._child is not None:
            self._child.close()
            self.process.wait()

    @abstractmethod
    def execution_of(self, task: Task) -> Execution:
        """Run the task and wait for it. Raises a UserError if its program cannot be loaded, or UnsupportedMachine."""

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
            is_confirmed=ended.is_confirmed,
        )

    @property
    def cpu_ms(self) -> int:
        """The processor time used for the current request."""
        return int(1000 * (self._read_cpu_s() - self._request_cpu_s))

    def metered(self, ended: WarmWorkerEnded) -> WarmWorkerEnded:
        """Return `ended` with the kernel's CPU time since the last call, and the memory beyond the template's."""
        before_s, self._metered_cpu_s = self._metered_cpu_s, self._read_cpu_s()
        cpu_ms = 1 + int(1000 * (self._metered_cpu_s - before_s))
        peak_bytes = max(0, self._peak_bytes() - self._inherited_bytes)
        return msgspec.structs.replace(ended, cpu_ms=cpu_ms, memory_peak_bytes=peak_bytes)

    def _read_cpu_s(self) -> float:
        with contextlib.suppress(OSError):  # keep the last value if the process is gone
            self._cpu_s = cpu_s_of(self.process.pid)
        return self._cpu_s

    def _peak_bytes(self) -> int:
        try:
            status = Path(f"/proc/{self.process.pid}/status").read_bytes()
        except OSError:
            return 0
        return KIB * sum(map(int, re.findall(rb"\nVmHWM:\s+(\d+)", status)))

    def enter_jail(self) -> None:
        """Make the worker enter its jail, and check its protections. Raises UnsupportedMachine or as `ask` does."""
        ready = self.ask(self.setup, frames.WorkerReady | frames.Unfit, LOAD_S)
        if isinstance(ready, frames.Unfit):
            raise UnsupportedMachine(ready.message, field="worker")
        worker_jail.require(ready.layers, self._settings.minimum)
        self.layers, self.version = ready.layers, ready.engine_version
        self._metered_cpu_s = self._read_cpu_s()

    def ask(self, order: frames.Frame, answers: Any, seconds: float) -> Any:
        """Send a request and return the response. Raises the UserError that the worker reports, or WorkerStopped."""
        assert self._child is not None
        self._request_cpu_s = self._read_cpu_s()
        try:
            response = self._child.request_blocking(order, answers | frames.RefusedTask | OutOfMemory, seconds)
        except TimeoutError:
            raise self._stopped(self._settings.late) from None
        except OSError:
            raise self._stopped(RunStatus.WORKER_DEATH) from None
        if isinstance(response, OutOfMemory):
            raise self._stopped(RunStatus.MEMORY_LIMIT)
        self.used_s = time.monotonic()
        if isinstance(response, frames.RefusedTask):
            raise refusal(response)
        return response

    def _stopped(self, status: RunStatus) -> WorkerStopped:
        stop = WorkerStopped(status, self.cpu_ms)
        self.end()
        return stop


_Worker = TypeVar("_Worker", bound=WarmWorker)


class WarmWorkers:
    """A cache of idle workers with their programs loaded. It keeps idle and busy workers within `workers_max`."""

    def __init__(self, settings: PoolSettings, workers_max: int) -> None:
        self.idle: list[WarmWorker] = []
        self._settings = settings
        self._workers_max = workers_max
        self.templates = Templates()

    def take(self, kind: type[_Worker], key: WorkerKey, busy: int = 0) -> _Worker:
        """Return a matching idle worker or a new one. Idle ones stop to leave room for `busy` others. Raises
        OSError."""
        for worker in list(self.idle):
            if not worker.is_usable() or time.monotonic() - worker.used_s > WARM_S:
                self._retire(worker)
            elif isinstance(worker, kind) and worker.key == key:
                self.idle.remove(worker)
                return worker
            elif kind.is_alone and worker.key.digest == key.digest and worker.key.requester != key.requester:
                self._retire(worker)
        while self.idle and len(self.idle) + busy >= self._workers_max:
            self._retire(self.idle[0])
        return kind(key, self._settings, self.templates)

    def give_back(self, worker: WarmWorker) -> None:
        if not worker.is_usable():
            worker.end()
        else:
            self.idle.append(worker)

    def close(self) -> None:
        while self.idle:
            self._retire(self.idle[0])
        self.templates.close()

    def _retire(self, worker: WarmWorker) -> None:
        self.idle.remove(worker)
        worker.end()
