"""The engine of a provider whose operator has turned containers on. It passes all other tasks to the pool."""

from __future__ import annotations

import asyncio
import logging
import shutil
import tempfile
from dataclasses import dataclass
from pathlib import Path

import msgspec

from quorate.errors import InvalidField, QuorateError, UnsupportedMachine, WorldError
from quorate.execute.containers.archive import FIELD, PROCESSORS
from quorate.execute.containers.asking import ask_warden
from quorate.execute.containers.messages import ContainerEnded, ContainerNews, RunContainer
from quorate.execute.containers.probe import probe_fault, probe_task
from quorate.execute.containers.roots import ImageRoots
from quorate.execute.containers.task import LAYERS, ContainerTask
from quorate.execute.cpu_share import WHOLE_CORE
from quorate.execute.engine import Engine, Execution, Glimpse, Task
from quorate.execute.jail import machine_name
from quorate.execute.wasm.artefacts import cache_folder
from quorate.execute.wasm.machine_code import forbids_execution
from quorate.model.program import CONTAINER
from quorate.model.trap import RunStatus
from quorate.model.workspace import files_bytes

log = logging.getLogger("quorate.node")


class Containers:
    """Runs up to `slots` containers at once. After `start`, `lack` says why it runs none, or is empty."""

    def __init__(self, folder: Path, slots: int, cpu_per_mille: int = WHOLE_CORE) -> None:
        self.lack = "the self-test has not run"
        self.runs: dict[bytes, asyncio.Task[Execution]] = {}
        self.glimpses: dict[bytes, Glimpse] = {}
        """Of the containers that have started."""
        self._bubblewrap = shutil.which("bwrap") or ""
        self._cpu_per_mille = cpu_per_mille
        self._place = folder.parent
        self._roots = ImageRoots(folder)
        self._slots = asyncio.Semaphore(slots)

    @property
    def capabilities(self) -> tuple[str, ...]:
        return () if self.lack else (f"{CONTAINER}:{PROCESSORS[machine_name()]}",)

    async def start(self) -> None:
        await self._roots.clear()
        self.lack = await self._self_test()

    async def run(self, task: ContainerTask) -> Execution:
        if self.lack:
            raise UnsupportedMachine(self.lack, field=FIELD)
        if task.id in self.runs:
            raise InvalidField("a container with this id is already running", field="id")
        running = self.runs[task.id] = asyncio.create_task(self._run(task))
        try:
            await asyncio.wait([running])
            return Execution(status=RunStatus.CANCELLED) if running.cancelled() else running.result()
        except TimeoutError:
            return Execution(status=RunStatus.COMPILE_CLOCK)
        except (WorldError, OSError) as fault:
            log.error("container of %s failed: %s", task.id.hex()[:8], fault)
            return Execution(status=RunStatus.WORKER_DEATH)
        finally:
            await _stop(self.runs.pop(task.id))

    async def cancel(self, task_id: bytes) -> bool:
        if task_id not in self.runs:
            return False
        await _stop(self.runs[task_id])
        return True

    async def close(self) -> None:
        await asyncio.gather(*map(_stop, self.runs.values()))
        await self._roots.clear()

    async def _self_test(self) -> str:
        if not machine_name():
            return "containers need Linux on x86-64 or aarch64"
        if not self._bubblewrap:
            return "bubblewrap is not installed; fix: apt install bubblewrap"
        if forbids_execution(self._place):
            return f"{self._place} is mounted noexec; fix: mount it with exec, or choose another QUORATE_HOME"
        try:
            return probe_fault(await self._run(await asyncio.to_thread(probe_task)))
        except (QuorateError, OSError) as fault:
            return str(fault) or type(fault).__name__

    async def _run(self, task: ContainerTask) -> Execution:
        clock = asyncio.get_running_loop().time
        async with self._slots, self._roots.root_of(task.digest, task.module) as root:
            began = clock()
            execution = await self._within_clock(task, root)
        return msgspec.structs.replace(
            execution,
            counts_fuel=False,
            in_bytes=len(task.stdin) + files_bytes(task.workspace.files) + len("".join(task.args).encode()),
            wall_ms=int(1000 * (clock() - began)),
            layers=LAYERS,
        )

    async def _within_clock(self, task: ContainerTask, root: Path) -> Execution:
        order = RunContainer(msgspec.structs.replace(task, module=b""), self._bubblewrap, self._cpu_per_mille)
        self.glimpses[task.id], was_held = Glimpse(), False

        def hear(news: ContainerNews) -> None:
            nonlocal was_held
            self.glimpses[task.id], was_held = news.glimpse, news.was_held

        try:
            async with asyncio.timeout(task.limits.run_ms / 1000):
                ended = await ask_warden(root, order, ContainerEnded, hear)
            return ended.execution
        except TimeoutError:
            return Execution(status=RunStatus.CPU_SHARE if was_held else RunStatus.WALL_CLOCK)
        finally:
            del self.glimpses[task.id]


def temporary_place() -> tempfile.TemporaryDirectory[str]:
    """A folder from which the programs of an image may run, also if that for temporary files is mounted `noexec`."""
    parent = Path(tempfile.gettempdir())
    if forbids_execution(parent):
        parent = cache_folder()
        parent.mkdir(parents=True, exist_ok=True)
    return tempfile.TemporaryDirectory(prefix="quorate-", dir=parent)


async def lack_of_containers() -> str:
    """Why this machine cannot run containers. Empty if it has just run one."""
    with temporary_place() as folder:
        containers = Containers(Path(folder) / "containers", 1)
        await containers.start()
        return containers.lack


async def _stop(running: asyncio.Task[Execution]) -> None:
    if not running.cancelling():  # a second time would interrupt the wait for its processes
        running.cancel()
    await asyncio.wait([running])


@dataclass(frozen=True)
class WithContainers:
    """An `Engine`."""

    pool: Engine
    containers: Containers

    async def start(self) -> None:
        await self.pool.start()
        await self.containers.start()
        if self.containers.lack:
            log.error("containers are not offered: %s", self.containers.lack)

    async def run(self, task: Task) -> Execution:
        return await (self.containers.run(task) if isinstance(task, ContainerTask) else self.pool.run(task))

    def is_running(self, task_id: bytes) -> bool:
        return task_id in self.containers.glimpses or self.pool.is_running(task_id)

    def glimpse(self, task_id: bytes) -> Glimpse | None:
        return self.containers.glimpses.get(task_id) or self.pool.glimpse(task_id)

    async def cancel(self, task_id: bytes) -> bool:
        return await self.containers.cancel(task_id) or await self.pool.cancel(task_id)

    async def close(self) -> None:
        await self.containers.close()
        await self.pool.close()
