"""The engine that runs containers, for a provider that has enabled them and for the local user. A "pinned" run uses the
determinism shim. `task.py` describes what each version of a job's entry adds."""

from __future__ import annotations

import asyncio
import contextlib
import os
import tempfile
from collections.abc import Callable, Iterable
from functools import partial
from pathlib import Path
from typing import NamedTuple

import msgspec

from quorate.crypto.digests import blob_digest, digest
from quorate.crypto.run_seeds import derive_run_seed
from quorate.errors import DiskFull, InvalidField, QuorateError, QuotaReached
from quorate.execute.containers.archive import FIELD, PROCESSORS
from quorate.execute.containers.layers import DATE_S_MAX, PRELOAD, WORK
from quorate.execute.containers.packing import layer_of_programs, oci_archive
from quorate.execute.containers.roots import INPUTS_FOLDER, ImageRoots
from quorate.execute.containers.task import (
    IN_WORKDIR,
    INLINE_UNPACKED_BYTES_MAX,
    MEASURING_EDITION,
    PINNED_PROCESSOR,
    SHIM_EDITIONS,
    START_VARIABLE,
    ContainerTask,
    container_entry,
)
from quorate.execute.determinism.pinning import pinned, pins_digest
from quorate.execute.engine import Execution, Limits, Task
from quorate.execute.limits.cpu_share import WHOLE_CORE
from quorate.execute.native.command import choose_disk_folder
from quorate.execute.native.data_sets import OpenedData
from quorate.execute.native.engine import lend_folder
from quorate.execute.sandbox import disk_trial
from quorate.execute.sandbox.backend import find_backend
from quorate.execute.sandbox.command import NO_HANDLES, JailCommand
from quorate.execute.sandbox.engine import SandboxEngine, log
from quorate.execute.sandbox.host_requirements import diagnose_jail_support
from quorate.execute.sandbox.messages import ImageUnpacked
from quorate.execute.sandbox.selftest import SHELL, probe_isolation
from quorate.execute.segment_dates import SECOND_NS, choose_dates, list_carried, list_with_folders
from quorate.execute.worker_jail import machine_name
from quorate.files.free_space import measure_free_bytes
from quorate.files.shared_folders import is_shared
from quorate.files.user_cache import cache_folder, forbids_execution
from quorate.model.program import CONTAINER, CONTAINER_DISK, PINNED_CONTAINER, REPEATABLE
from quorate.model.runs.trap import RunStatus
from quorate.model.runs.workspace import NO_WORKSPACE, RESERVED_NAMES
from quorate.model.units import MIB

NEEDS_LINUX = "containers need Linux on x86-64 or aarch64"
STARTED_S = 1_700_000_000
IN_IMAGE_FOLDER = f"[ -x sh ] && : > written && [ -e /{WORK}/written ]"  # self-test scripts, see `trials`
IS_REVISED = f"{IN_IMAGE_FOLDER} && : > /var/tmp/written"
HAS_WRITABLE_ROOT = f"{IS_REVISED} && : > /written"
IS_PINNED = f"[ $(date +%s) = {STARTED_S} ] && read -r flags < /proc/self/personality && [ $flags = 00040000 ]"
CLOCK_MARGIN_MS = 600_000
"""Without pins, a container dates its files by the provider's clock, which may be behind the requester's."""


class Containers(SandboxEngine):
    """Runs a provider's container jobs. An unpacked image stays while its requester's jobs keep using it."""

    field = FIELD
    is_provider = True
    """False for a command of the local user, which shares its unpacked images with other commands."""

    def __init__(self, folder: Path, slots: int, cpu_per_mille: int = WHOLE_CORE) -> None:
        super().__init__(slots, cpu_per_mille)
        self.capabilities: tuple[str, ...] = ()
        self._place = folder.parent
        self._roots = ImageRoots(folder, self.supervisors)
        # A jail mounts everything from one base directory, so the large inputs lie beside the unpacked images.
        self._base = self._roots.cache_folder
        self._data = OpenedData(self._base / INPUTS_FOLDER, is_layer=True)

    def takes(self, task: Task) -> bool:
        return isinstance(task, ContainerTask)

    async def start(self) -> None:
        self._data.sweep()
        if self.is_provider:
            self._roots.sweeper.start()
        try:
            await self._self_test()
        except (QuorateError, OSError) as error:
            self.lack = str(error) or type(error).__name__
        self.supervisors.close()

    async def close(self) -> None:
        await super().close()
        self._data.close()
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
        if not self.lack:
            self.capabilities = await self._test_entries(image, processor)

    async def _test_entries(self, image: bytes, processor: str) -> tuple[str, ...]:
        """Return the capabilities of the entries that work on this machine."""
        capabilities = [f"{CONTAINER}:{processor}"]
        for capability, task in trials(image, processor):
            if (await self.run(task)).status == RunStatus.SUCCESS:
                capabilities.append(capability)
            else:
                log.warning("%s is not offered: its self-test failed", capability)
            if task.version >= 3 and not task.is_pinned and capability in capabilities:
                run = partial(self._run_disk_trial, task)
                capabilities += await disk_trial.try_disk(CONTAINER_DISK, self.result_root, run)
        return tuple(capabilities)

    async def _run_disk_trial(self, task: ContainerTask, folder: str) -> Execution:
        return await self.run(msgspec.structs.replace(task, limits=disk_trial.LIMITS, result_folder=folder))

    async def _run(self, task: Task) -> Execution:
        assert isinstance(task, ContainerTask)
        try:
            async with contextlib.AsyncExitStack() as held:
                inputs = await self._prepare_large_files(task, held)
                await held.enter_async_context(self._slots)
                root, image = await held.enter_async_context(self._roots.root_of(task))
                await held.enter_async_context(self.cores.hold(task.limits.cpu_cores))
                command = container_command(task, image)
                if task.version < 3:
                    return await self._run_command(task, root, command)
                command = msgspec.structs.replace(command, image=str(root.relative_to(self._base)), inputs_layer=inputs)
                handles = NO_HANDLES
                if task.result_folder:
                    handles = await held.enter_async_context(lend_folder(task.result_folder, command))
                return await self._run_command(task, self._base, command, handles)
        except DiskFull as error:
            if not self.logs_failures:
                raise
            # A refusal passes the reason to the requester, whose node then tries another provider.
            raise QuotaReached(f"disk full: {error.message}") from None

    async def _prepare_large_files(self, task: ContainerTask, held: contextlib.AsyncExitStack) -> str:
        """Unpack a large image and write out the large inputs, which can take minutes and so must not occupy a slot.

        Return the directory of the inputs, relative to the base directory, or "" if there are none.
        """
        if task.workspace.data or task.local_files:
            async with self._roots.root_of(task):
                pass
        sets = task.workspace.data[:-1] if task.image_set else task.workspace.data
        # The first shim hides the date of a file in memory, unless that is in an overlay. An empty layer gives it one.
        needs_overlay = task.is_pinned and list_carried(task.workspace)
        if not (sets or task.local_files or needs_overlay):
            return ""
        without_image = msgspec.structs.replace(task, workspace=msgspec.structs.replace(task.workspace, data=sets))
        # The user's large inputs are old already, and other jobs may share their directory.
        dates_s = _date_inputs(task, set(task.large_input_paths).intersection(list_carried(task.workspace)))
        opened = self._data.folder_of(without_image, tuple(dates_s.items()), _list_kept_folders(task))
        folder = await held.enter_async_context(opened)
        return str(folder.relative_to(self._base))


class OwnContainers(Containers):
    """Runs the local user's containers. Unpacked images stay cached for the next command."""

    logs_failures = False
    is_provider = False

    def __init__(self, task: Task, slots: int, stack: contextlib.AsyncExitStack, note: Callable[[str], None]) -> None:
        folder = cache_folder() / "containers"
        with contextlib.suppress(OSError):
            folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        is_usable = os.access(folder, os.W_OK) and not forbids_execution(folder) and not is_shared(folder)
        # A temporary directory may be in memory, so if the cache's disk is full, only a small job goes there.
        is_large = task.workspace.data or task.local_files
        if not (is_usable and (is_large or measure_free_bytes(folder) > 2 * INLINE_UNPACKED_BYTES_MAX)):
            folder = Path(stack.enter_context(temporary_place())) / "containers"
        super().__init__(folder, slots)
        self._roots.note = note

    async def _test_entries(self, image: bytes, processor: str) -> tuple[str, ...]:
        """Skip these tests, because the user's own run is offered to nobody, and reports its own failure."""
        return ()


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


def _list_kept_folders(task: ContainerTask) -> tuple[str, ...]:
    if task.workspace.segment:
        return task.workspace.segment.kept_folders
    return RESERVED_NAMES if task.workspace.tree else ()


def _date_inputs(task: ContainerTask, paths: Iterable[str]) -> dict[str, int]:
    """Return the dates in seconds of these inputs and their directories, or none if no file is carried."""
    carried = list_carried(task.workspace)
    if not carried:
        return {}
    started_ns = min(task.started_ms - CLOCK_MARGIN_MS, 1000 * DATE_S_MAX) * 10**6  # each disk must store the dates
    usual_ns = dict.fromkeys(list_with_folders(paths), started_ns)
    dates_ns = choose_dates(carried, usual_ns, started_ns)
    return {path: date_ns // SECOND_NS for path, date_ns in dates_ns.items() if path in usual_ns}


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
        dates_s=_date_inputs(task, (file.path for file in task.workspace.files)),
        kept_folders=_list_kept_folders(task),
        image=".",
        image_folder=image.working_folder if is_named or IN_WORKDIR in task.entry.split() else "",
        scratch_folder=image.scratch_folder,
        advises_on_writes=task.version == 2,
        has_writable_root=task.version >= 3,
        is_log_voted=task.profile == REPEATABLE and not task.workspace.vote_on,
        disk_folder=choose_disk_folder(task, task.started_ms) if task.version >= 3 else "",
        returns_rewritten=bool(task.workspace.vote_on),  # an earlier result may be among the inputs
    )
    if not task.is_pinned:
        return command
    if not image.takes_preload:
        message = f"the image has its own /{PRELOAD}, which Quorate needs to make the run repeatable"
        raise InvalidField(message, field=FIELD, fix="build the image without it")
    given = msgspec.msgpack.encode((command.argv, command.environment, command.stdin, command.files))
    seed = derive_run_seed(digest("container random", task.digest, given), task.workspace)
    command = msgspec.structs.replace(command, records_durations=task.shim_edition >= MEASURING_EDITION)
    return pinned(command, seed, task.shim_edition)


class ContainerTrial(NamedTuple):
    """The machine has `capability` if the task succeeds."""

    capability: str
    task: ContainerTask


def probe_image() -> bytes:
    """Build the self-test's image from this machine's own shell and `date`."""
    return oci_archive([layer_of_programs(SHELL, "/bin/date")], {"config": {"WorkingDir": "/bin"}})


def trials(image: bytes, processor: str) -> list[ContainerTrial]:
    """Return self-tests for features that a working jail may still lack: overlay mounts and fixed memory addresses."""
    scripts = {1: IN_IMAGE_FOLDER, 2: IS_REVISED, 3: HAS_WRITABLE_ROOT}
    cases = [(script, version, b"") for version, script in scripts.items()]
    if processor == PINNED_PROCESSOR:
        cases += [(IS_PINNED, 1, pins_digest())]
        for version, edition in (*SHIM_EDITIONS.items(), (3, MEASURING_EDITION)):
            cases.append((f"{IS_PINNED} && {scripts[version]}", version, pins_digest(edition)))
    found = []
    for script, version, pins in cases:
        in_workdir = version == 1 and IN_IMAGE_FOLDER in script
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
