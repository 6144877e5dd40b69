"""Starts the jailed processes of models, and keeps them warm. Its calls block, so an event loop gives them a thread."""

from __future__ import annotations

import os
import sys
import time
from importlib.util import find_spec
from typing import Any, NamedTuple

import msgspec

from quorate.errors import MissingExtra, UnsupportedMachine, WorldError
from quorate.execute import frames, jail
from quorate.execute.models.outline import ModelOutline
from quorate.execute.models.task import EXIT_NO_MEMORY, WARM_S, LoadModel, ModelLoaded, ModelSetup
from quorate.execute.pool.answers import refusal
from quorate.execute.pool.child import spawn
from quorate.execute.pool.halts import ticks_of
from quorate.execute.pool.placement import PoolSettings
from quorate.model.tensors import Tensors
from quorate.model.trap import RunStatus
from quorate.model.units import MIB

PACKAGES = ("numpy", "onnx", "onnxruntime", "tokenizers")
COMMAND = (sys.executable, "-I", "-B", "-m", "quorate.execute.models.process")
ONE_THREAD = {"OPENBLAS_NUM_THREADS": "1", "TOKENIZERS_PARALLELISM": "false"}
LOAD_S = 120.0
"""The longest that a worker may take to start, or to load a model."""
ANSWER_BYTES_MAX = Tensors.size_max + MIB


def require_packages() -> None:
    """Raises MissingExtra. It imports none of them."""
    for package in PACKAGES:
        if find_spec(package) is None:
            raise MissingExtra(package, "models")


class WorkerStopped(WorldError):
    """A worker has reached a limit, or is gone. `cpu_ms` is what it has used for the last order."""

    def __init__(self, status: RunStatus, cpu_ms: int = 0) -> None:
        super().__init__(f"it ended with {status.replace('_', ' ')}", field="worker")
        self.status, self.cpu_ms = status, cpu_ms


class WorkerKey(NamedTuple):
    """A worker serves one requester with one model. Its memory limit cannot be changed."""

    requester: bytes
    digest: bytes
    memory_bytes: int


class ModelWorker:
    """One process. It ends with the thread that has made this object. Only `kill` may be called during another call."""

    def __init__(self, key: WorkerKey, settings: PoolSettings) -> None:
        self.key = key
        self.outline: ModelOutline | None = None
        self.layers: tuple[str, ...] = ()
        self.version = ""
        self.used_s = time.monotonic()
        self._settings = settings
        self._ticks_before = 0
        self._socket, self.process = spawn(COMMAND, dict(settings.environment) | ONE_THREAD)
        settings.govern(self.process.pid)

    @property
    def cpu_ms(self) -> int:
        """The processor time of the present order."""
        return 1000 * max(0, ticks_of(self.process.pid) - self._ticks_before) // os.sysconf("SC_CLK_TCK")

    def loaded(self, model: bytes) -> ModelOutline:
        """Loads the model, unless the worker has it. Raises UnsupportedMachine, and the errors of `ask`."""
        if self.outline is None:
            setup = ModelSetup(os.getpid(), self.key.memory_bytes, self._settings.niceness)
            ready = self.ask(setup, frames.WorkerReady | frames.Unfit, LOAD_S)
            if isinstance(ready, frames.Unfit):
                raise UnsupportedMachine(ready.message, field="worker")
            jail.require(ready.layers, self._settings.minimum)
            self.layers, self.version = ready.layers, ready.engine_version
            self.outline = self.ask(LoadModel(model), ModelLoaded, LOAD_S).outline
        return self.outline

    def ask(self, order: frames.Frame, answers: Any, seconds: float) -> Any:
        """Raises the UserError that the worker has found, or WorkerStopped."""
        until, self._ticks_before = time.monotonic() + seconds, ticks_of(self.process.pid)
        try:
            self._socket.settimeout(seconds)
            self._socket.sendall(frames.encode(order))
            size = int.from_bytes(self._read(frames.PREFIX_BYTES, until), "little")
            if size > ANSWER_BYTES_MAX:
                raise EOFError
            answer = msgspec.msgpack.decode(self._read(size, until), type=answers | frames.RefusedTask)
        except (OSError, EOFError, msgspec.MsgspecError, UnicodeDecodeError) as fault:
            cpu_ms = self.cpu_ms
            self.end()
            gone = RunStatus.MEMORY_LIMIT if self.process.returncode == EXIT_NO_MEMORY else RunStatus.WORKER_DEATH
            raise WorkerStopped(self._settings.late if isinstance(fault, TimeoutError) else gone, cpu_ms) from None
        self.used_s = time.monotonic()
        if isinstance(answer, frames.RefusedTask):
            raise refusal(answer)
        return answer

    def _read(self, size: int, until: float) -> bytearray:
        data = bytearray(size)
        rest = memoryview(data)
        while rest:
            if (left_s := until - time.monotonic()) <= 0:
                raise TimeoutError
            self._socket.settimeout(left_s)
            if not (count := self._socket.recv_into(rest)):
                raise EOFError
            rest = rest[count:]
        return data

    def kill(self) -> None:
        self.process.kill()

    def end(self) -> None:
        self.kill()
        self.process.wait()
        self._socket.close()


class WarmWorkers:
    """Keeps up to `most` idle workers, each with its model loaded."""

    def __init__(self, settings: PoolSettings, most: int) -> None:
        self.idle: list[ModelWorker] = []
        self._settings = settings
        self._most = most

    def take(self, key: WorkerKey, busy: int = 0) -> ModelWorker:
        """A warm worker, or a new one. It makes room for itself beside the `busy` ones. Raises OSError."""
        for worker in list(self.idle):
            if worker.process.poll() is not None or time.monotonic() - worker.used_s > WARM_S:
                self._retire(worker)
            elif worker.key == key:
                self.idle.remove(worker)
                return worker
        while self.idle and len(self.idle) + busy >= self._most:
            self._retire(self.idle[0])
        return ModelWorker(key, self._settings)

    def give_back(self, worker: ModelWorker) -> None:
        if worker.outline is None or worker.process.poll() is not None:
            worker.end()
        else:
            self.idle.append(worker)

    def close(self) -> None:
        while self.idle:
            self._retire(self.idle[0])

    def _retire(self, worker: ModelWorker) -> None:
        self.idle.remove(worker)
        worker.end()
