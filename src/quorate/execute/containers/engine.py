"""The engine of a provider whose operator has turned containers on."""

from __future__ import annotations

import asyncio
import tempfile
from pathlib import Path

from quorate.crypto.digests import blob_digest
from quorate.errors import QuorateError
from quorate.execute.containers.archive import FIELD, PROCESSORS
from quorate.execute.containers.command import container_command
from quorate.execute.containers.probe import probe_image, trials
from quorate.execute.containers.roots import ImageRoots
from quorate.execute.containers.task import ContainerTask
from quorate.execute.cpu_share import WHOLE_CORE
from quorate.execute.engine import Execution, Task
from quorate.execute.jail import machine_name
from quorate.execute.sandbox.engine import SandboxEngine, log
from quorate.execute.sandbox.machine import lack_of_jail
from quorate.execute.sandbox.probe import probe_walls
from quorate.execute.wasm.artefacts import cache_folder
from quorate.execute.wasm.machine_code import forbids_execution
from quorate.model.program import CONTAINER
from quorate.model.trap import RunStatus

NEEDS_LINUX = "containers need Linux on x86-64 or aarch64"


class Containers(SandboxEngine):
    field = FIELD

    def __init__(self, folder: Path, slots: int, cpu_per_mille: int = WHOLE_CORE) -> None:
        super().__init__(slots, cpu_per_mille)
        self.capabilities: tuple[str, ...] = ()
        self._place = folder.parent
        self._roots = ImageRoots(folder, self.supervisors)

    def takes(self, task: Task) -> bool:
        return isinstance(task, ContainerTask)

    async def start(self) -> None:
        await self._roots.clear()
        try:
            await self._self_test()
        except (QuorateError, OSError) as fault:
            self.lack = str(fault) or type(fault).__name__

    async def close(self) -> None:
        await super().close()
        await self._roots.clear()

    async def _self_test(self) -> None:
        processor = PROCESSORS.get(machine_name(), "")
        if lack := lack_of_jail(self._place, "QUORATE_HOME") if processor else NEEDS_LINUX:
            self.lack = lack
            return
        image = await asyncio.to_thread(probe_image)
        async with self._roots.root_of(blob_digest(image), image) as (root, _):
            self.lack = await probe_walls(self.supervisors, root, is_image=True)
        if self.lack:
            return
        shown = [f"{CONTAINER}:{processor}"]
        for capability, task in trials(image, processor):
            if (await self.run(task)).status == RunStatus.SUCCESS:
                shown.append(capability)
            else:
                log.warning("%s is not offered: its self-test failed", capability)
        self.capabilities = tuple(shown)

    async def _run(self, task: Task) -> Execution:
        assert isinstance(task, ContainerTask)
        async with (
            self._slots,
            self._roots.root_of(task.digest, task.module, is_pinned=task.is_pinned) as (root, folder),
        ):
            return await self._run_command(task, root, container_command(task, folder))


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
