"""The engine of a provider whose operator has turned containers on."""

from __future__ import annotations

import asyncio
import shutil
import tempfile
from pathlib import Path

from quorate.errors import QuorateError
from quorate.execute.containers.archive import FIELD, PROCESSORS
from quorate.execute.containers.probe import probe_fault, probe_task
from quorate.execute.containers.roots import ImageRoots
from quorate.execute.containers.task import ContainerTask
from quorate.execute.containers.tree import WORK
from quorate.execute.cpu_share import WHOLE_CORE
from quorate.execute.engine import Execution, Task
from quorate.execute.jail import machine_name
from quorate.execute.sandbox.command import JailCommand
from quorate.execute.sandbox.engine import SandboxEngine
from quorate.execute.wasm.artefacts import cache_folder
from quorate.execute.wasm.machine_code import forbids_execution
from quorate.model.program import CONTAINER


class Containers(SandboxEngine):
    field = FIELD

    def __init__(self, folder: Path, slots: int, cpu_per_mille: int = WHOLE_CORE) -> None:
        super().__init__(slots, cpu_per_mille)
        self._place = folder.parent
        self._roots = ImageRoots(folder, self.wardens)

    def takes(self, task: Task) -> bool:
        return isinstance(task, ContainerTask)

    @property
    def capabilities(self) -> tuple[str, ...]:
        return () if self.lack else (f"{CONTAINER}:{PROCESSORS[machine_name()]}",)

    async def start(self) -> None:
        await self._roots.clear()
        self.lack = await self._self_test()

    async def close(self) -> None:
        await super().close()
        await self._roots.clear()

    async def _self_test(self) -> str:
        if not machine_name():
            return "containers need Linux on x86-64 or aarch64"
        if not shutil.which("bwrap"):
            return "bubblewrap is not installed; fix: apt install bubblewrap"
        if forbids_execution(self._place):
            return f"{self._place} is mounted noexec; fix: mount it with exec, or choose another QUORATE_HOME"
        try:
            return probe_fault(await self._run(await asyncio.to_thread(probe_task)))
        except (QuorateError, OSError) as fault:
            return str(fault) or type(fault).__name__

    async def _run(self, task: Task) -> Execution:
        command = JailCommand(
            argv=(task.workspace.name, *task.args),
            limits=task.limits,
            environment=task.workspace.environment,
            stdin=task.stdin,
            files=task.workspace.files,
            folder=f"/{WORK}",
            started_ms=task.started_ms,
            image=".",
        )
        async with self._slots, self._roots.root_of(task.digest, task.module) as root:
            return await self._run_command(task, root, command)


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
        await containers.close()
        return containers.lack
