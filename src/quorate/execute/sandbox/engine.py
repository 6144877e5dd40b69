"""The base class of the engines for containers and native scripts: concurrency, live progress and cancellation."""

from __future__ import annotations

import asyncio
import logging
from abc import ABC, abstractmethod
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import msgspec

from quorate.errors import InvalidField, UnsupportedMachine, WorldError
from quorate.execute.core_limit import NO_CORE_LIMIT
from quorate.execute.engine import Engine, Execution, Glimpse, Task
from quorate.execute.sandbox.command import NO_HANDLES, JailCommand, JailHandles
from quorate.execute.sandbox.supervisors import JailSupervisors
from quorate.execute.trees.input_trees import arrange_inputs, find_tree
from quorate.model.runs.trap import RunStatus
from quorate.model.runs.workspace import files_bytes

log = logging.getLogger("quorate.node")


class SandboxEngine(ABC):
    """Runs up to `slots` commands at once. After `start`, `lack` is the reason why it cannot run any, or ""."""

    field: str
    """The name of the option with which users select this engine."""
    logs_failures = True
    """Whether failures of the jail are logged. If not, the caller shows `Execution.failure` to the user."""

    def __init__(self, slots: int, cpu_per_mille: int, *, is_own: bool = False) -> None:
        """Allow `slots` runs at once, each with `cpu_per_mille` thousandths of its cores. `is_own` marks the local
        user's runs, which may use the tracer."""
        self.lack = "the jail's self-test has not run yet"
        self.supervisors = JailSupervisors(cpu_per_mille, is_own=is_own)
        self.glimpses: dict[bytes, Glimpse] = {}
        """The latest progress of each command that has started, by task id."""
        self.cores = NO_CORE_LIMIT
        """The limit on cores that all engines of a provider share. A run takes its slot first, then its cores."""
        self.result_root: Path | None = None
        """The directory in which a provider keeps the files of runs, and in which the self-test tries that."""
        self._runs: dict[bytes, asyncio.Task[Execution]] = {}
        self._slots = asyncio.Semaphore(slots)

    @abstractmethod
    def takes(self, task: Task) -> bool:
        """Return whether this engine runs tasks of this kind."""

    @abstractmethod
    async def start(self) -> None:
        """Test whether this machine can run sandboxes. Set `lack` to why it cannot, or to an empty string."""

    @abstractmethod
    async def _run(self, task: Task) -> Execution:
        """Prepare the task, wait for a free slot, run it with `_run_command`, and return how it ended."""

    async def run(self, task: Task) -> Execution:
        """Run a task, and return its execution. A cancellation or a failure of the jail is reported as its status.

        Raises UnsupportedMachine if this machine cannot run jails, and InvalidField if the task is already running.
        """
        if self.lack:
            raise UnsupportedMachine(self.lack, field=self.field)
        if task.id in self._runs:
            raise InvalidField("a task with this id is already running", field="id")
        running = self._runs[task.id] = asyncio.create_task(self._run(task))
        try:
            await asyncio.wait([running])
            return Execution(status=RunStatus.CANCELLED) if running.cancelled() else running.result()
        except TimeoutError:
            return Execution(status=RunStatus.COMPILE_CLOCK)
        except (WorldError, OSError) as error:
            if self.logs_failures:
                log.error("the jail of %s failed: %s", task.id.hex()[:8], error)
            return Execution(status=RunStatus.WORKER_DEATH, failure=str(error))
        finally:
            await _stop(self._runs.pop(task.id))

    def is_running(self, task_id: bytes) -> bool:
        """Return whether the task's command is running in a sandbox now. A task that waits for a slot is not."""
        return task_id in self.glimpses

    def glimpse(self, task_id: bytes) -> Glimpse | None:
        """Return the latest progress and output of a running task, or None if it is not running."""
        return self.glimpses.get(task_id)

    async def cancel(self, task_id: bytes) -> bool:
        """Stop a task, and wait until it has ended. Return whether it was running."""
        if task_id not in self._runs:
            return False
        await _stop(self._runs[task_id])
        return True

    async def close(self) -> None:
        """Stop all tasks, and the process that forks their supervisors (one process that watches each jail)."""
        await asyncio.gather(*map(_stop, self._runs.values()))
        self.supervisors.close()

    async def _run_command(
        self, task: Task, base: Path, command: JailCommand, handles: JailHandles = NO_HANDLES
    ) -> Execution:
        """Run a task's command in a sandbox, and return how it ended, with input size and wall time.

        The command's mounts are relative to `base`. `handles` has the file descriptors for large inputs and results.
        """
        command = msgspec.structs.replace(command, vote_on=task.workspace.vote_on)
        if segment := task.workspace.segment:
            symlinks = segment.symlinks if segment.keeps_symlinks else None
            command = msgspec.structs.replace(command, carried=segment.carried, symlinks=symlinks)
        if tree := find_tree(task.workspace):
            files, tree = arrange_inputs(tree, command.files, task.large_input_paths)
            command = msgspec.structs.replace(command, files=files, tree=tree)
        clock = asyncio.get_running_loop().time
        began = clock()
        self.glimpses[task.id] = Glimpse()
        try:
            execution = await self.supervisors.run(base, command, partial(self.glimpses.__setitem__, task.id), handles)
        finally:
            del self.glimpses[task.id]
        return msgspec.structs.replace(
            execution,
            counts_fuel=False,
            in_bytes=len(command.stdin) + files_bytes(command.files) + len("".join(task.args).encode()),
            wall_ms=int(1000 * (clock() - began)),
        )


async def _stop(running: asyncio.Task[Execution]) -> None:
    if not running.cancelling():  # a second cancel would interrupt the wait for its processes
        running.cancel()
    await asyncio.wait([running])


@dataclass(frozen=True)
class WithSandbox:
    """An `Engine` that runs a task in `sandbox` if that accepts it, and in `others` otherwise."""

    others: Engine
    sandbox: SandboxEngine

    async def start(self) -> None:
        await self.others.start()
        await self.sandbox.start()

    async def run(self, task: Task) -> Execution:
        return await (self.sandbox if self.sandbox.takes(task) else self.others).run(task)

    def is_running(self, task_id: bytes) -> bool:
        return self.sandbox.is_running(task_id) or self.others.is_running(task_id)

    def glimpse(self, task_id: bytes) -> Glimpse | None:
        return self.sandbox.glimpse(task_id) or self.others.glimpse(task_id)

    async def cancel(self, task_id: bytes) -> bool:
        return await self.sandbox.cancel(task_id) or await self.others.cancel(task_id)

    async def close(self) -> None:
        await self.sandbox.close()
        await self.others.close()
