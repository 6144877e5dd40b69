"""The engine that runs containers, for a provider that has enabled them and for the local user. A "pinned" run uses the
determinism shim. A "revised" run (flag `v2`) has a user name and /var/tmp, and may get a large image as a data set."""

from __future__ import annotations

import asyncio
import contextlib
import os
import tempfile
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

import msgspec

from quorate.crypto.digests import blob_digest, digest
from quorate.errors import DiskFull, InvalidField, QuorateError, QuotaReached
from quorate.execute.containers.archive import FIELD, PROCESSORS
from quorate.execute.containers.layers import PRELOAD, WORK
from quorate.execute.containers.packing import layer_of_programs, oci_archive
from quorate.execute.containers.roots import ImageRoots
from quorate.execute.containers.task import (
    IN_WORKDIR,
    INLINE_UNPACKED_BYTES_MAX,
    PINNED_PROCESSOR,
    START_VARIABLE,
    ContainerTask,
    container_entry,
)
from quorate.execute.determinism.pinning import pinned, pins_digest
from quorate.execute.engine import Execution, Limits, Task
from quorate.execute.limits.cpu_share import WHOLE_CORE
from quorate.execute.sandbox.backend import find_backend
from quorate.execute.sandbox.command import JailCommand
from quorate.execute.sandbox.engine import SandboxEngine, log
from quorate.execute.sandbox.host_requirements import diagnose_jail_support
from quorate.execute.sandbox.messages import ImageUnpacked
from quorate.execute.sandbox.selftest import SHELL, probe_isolation
from quorate.execute.worker_jail import machine_name
from quorate.files.free_space import measure_free_bytes
from quorate.files.shared_folders import is_shared
from quorate.files.user_cache import cache_folder, forbids_execution
from quorate.model.program import CONTAINER, PINNED_CONTAINER
from quorate.model.runs.trap import RunStatus
from quorate.model.runs.workspace import NO_WORKSPACE
from quorate.model.units import MIB

NEEDS_LINUX = "containers need Linux on x86-64 or aarch64"
STARTED_S = 1_700_000_000
IN_IMAGE_FOLDER = f"[ -x sh ] && : > written && [ -e /{WORK}/written ]"  # self-test scripts, see `trials`
IS_REVISED = f"{IN_IMAGE_FOLDER} && : > /var/tmp/written"
IS_PINNED = f"[ $(date +%s) = {STARTED_S} ] && read -r flags < /proc/self/personality && [ $flags = 00040000 ]"


class Containers(SandboxEngine):
    """Runs a provider's container jobs. Unpacked images stay for later jobs, and for the next start."""

    field = FIELD
    is_provider = True
    """False for a command of the local user, which shares its unpacked images with other commands."""

    def __init__(self, folder: Path, slots: int, cpu_per_mille: int = WHOLE_CORE) -> None:
        super().__init__(slots, cpu_per_mille)
        self.capabilities: tuple[str, ...] = ()
        self._place = folder.parent
        self._roots = ImageRoots(folder, self.supervisors)

    def takes(self, task: Task) -> bool:
        return isinstance(task, ContainerTask)

    async def start(self) -> None:
        try:
            await self._self_test()
        except (QuorateError, OSError) as error:
            self.lack = str(error) or type(error).__name__
        self.supervisors.close()
        if self.is_provider:
            self._roots.start_tidying()

    async def close(self) -> None:
        await super().close()
        await self._roots.close()
        self.supervisors.close()  # the unpacking that went on may have started their server again

    async def _self_test(self) -> None:
        processor = PROCESSORS.get(machine_name(), "")
        if problem := diagnose_jail_support(self._place, "QUORATE_HOME") if processor else NEEDS_LINUX:
            self.lack = str(problem)
            return
        find_backend(None)  # fail before building the image if no jail backend is suitable
        image = await asyncio.to_thread(probe_image)
        probe = ContainerTask(id=b"probe", module=image, digest=blob_digest(image))
        if self.is_provider:  # the offer must show that this machine can unpack an image now
            await self._roots.forget(probe)
        async with self._roots.root_of(probe) as (root, _):
            self.lack = await probe_isolation(self.supervisors, root, is_image=True)
        if self.lack:
            return
        capabilities = [f"{CONTAINER}:{processor}"]
        for capability, task in trials(image, processor):
            if (await self.run(task)).status == RunStatus.SUCCESS:
                capabilities.append(capability)
            else:
                log.warning("%s is not offered: its self-test failed", capability)
        self.capabilities = tuple(capabilities)

    async def _run(self, task: Task) -> Execution:
        assert isinstance(task, ContainerTask)
        try:
            if task.workspace.data:  # unpack a large image before taking a slot, as that can take minutes
                async with self._roots.root_of(task):
                    pass
            async with self._slots, self._roots.root_of(task) as (root, image), self.cores.hold(task.limits.cpu_cores):
                return await self._run_command(task, root, container_command(task, image))
        except DiskFull as error:
            if not self.logs_failures:
                raise
            # A refusal passes the reason to the requester, whose node then tries another provider.
            raise QuotaReached(f"disk full: {error.message}") from None


class OwnContainers(Containers):
    """Runs the local user's containers. Unpacked images stay cached for the next command."""

    logs_failures = False
    is_provider = False

    def __init__(self, task: Task, slots: int, stack: contextlib.AsyncExitStack, note: Callable[[str], None]) -> None:
        folder = cache_folder() / "containers"
        with contextlib.suppress(OSError):
            folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        is_usable = os.access(folder, os.W_OK) and not forbids_execution(folder) and not is_shared(folder)
        # A temporary directory may be in memory, so if the cache's disk is full, only a small image goes there.
        if not (is_usable and (task.workspace.data or measure_free_bytes(folder) > 2 * INLINE_UNPACKED_BYTES_MAX)):
            folder = Path(stack.enter_context(temporary_place())) / "containers"
        super().__init__(folder, slots)
        self._roots.note = note


def temporary_place() -> tempfile.TemporaryDirectory[str]:
    """Create a temporary directory whose files can be executed. Use the cache if the default location is `noexec`."""
    parent = Path(tempfile.gettempdir())
    if forbids_execution(parent):
        parent = cache_folder()
        parent.mkdir(parents=True, exist_ok=True)
    return tempfile.TemporaryDirectory(prefix="quorate-", dir=parent)


async def diagnose_containers() -> str:
    """Try to run a container, and return the reason why this machine cannot, or "" on success."""
    with temporary_place() as folder:
        containers = Containers(Path(folder) / "containers", 1)
        await containers.start()
        await containers.close()
        return containers.lack


def container_command(task: ContainerTask, image: ImageUnpacked) -> JailCommand:
    """Convert a container task into the command for its jail."""
    is_named = task.is_revised and f"{START_VARIABLE}={image.working_folder}" in task.workspace.environment
    command = JailCommand(
        argv=(task.workspace.name, *task.args),
        limits=task.limits,
        environment=task.workspace.environment,
        stdin=task.stdin,
        files=task.workspace.files,
        folder=f"/{WORK}",
        started_ms=task.started_ms,
        image=".",
        image_folder=image.working_folder if is_named or IN_WORKDIR in task.entry.split() else "",
        scratch_folder=image.scratch_folder,
        advises_on_writes=task.is_revised,
    )
    if not task.is_pinned:
        return command
    if not image.takes_preload:
        message = f"the image has its own /{PRELOAD}, which Quorate needs to make the run repeatable"
        raise InvalidField(message, field=FIELD, fix="build the image without it")
    given = msgspec.msgpack.encode((command.argv, command.environment, command.stdin, command.files))
    return pinned(command, digest("container random", task.digest, given))


class ContainerTrial(NamedTuple):
    """The machine has `capability` if the task succeeds."""

    capability: str
    task: ContainerTask


def probe_image() -> bytes:
    """Build the self-test's image from this machine's own shell and `date`."""
    return oci_archive([layer_of_programs(SHELL, "/bin/date")], {"config": {"WorkingDir": "/bin"}})


def trials(image: bytes, processor: str) -> list[ContainerTrial]:
    """Return self-tests for features that a working jail may still lack: overlay mounts and fixed memory addresses."""
    cases = [(IN_IMAGE_FOLDER, True, b""), (IS_REVISED, False, b"")]
    if processor == PINNED_PROCESSOR:
        cases += [(IS_PINNED, False, pins_digest()), (f"{IS_PINNED} && {IN_IMAGE_FOLDER}", True, pins_digest())]
        cases += [(f"{IS_PINNED} && {IS_REVISED}", False, pins_digest())]
    found = []
    for script, in_workdir, pins in cases:
        version = 2 if IS_REVISED in script else 1
        task = ContainerTask(
            id=b"self-test container",
            module=image,
            digest=blob_digest(image),
            entry=container_entry(processor, in_workdir=in_workdir, version=version, pins=pins),
            args=("-c", script),
            limits=Limits(fuel=10**11, memory_bytes=64 * MIB),
            workspace=msgspec.structs.replace(NO_WORKSPACE, name=SHELL, environment=(f"{START_VARIABLE}=/bin",)),
            started_ms=1000 * STARTED_S,
            is_pinned=bool(pins),
        )
        found.append(ContainerTrial(f"{PINNED_CONTAINER if pins else CONTAINER}:{task.entry}", task))
    return found
