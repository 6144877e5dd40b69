"""Runs a draft on this machine, with the same task and jail as a provider. Nothing is sent, voted on or paid.
`draft.lanes` has a script's forms for both runtimes. A `Glimpse` is a running guest's output so far."""

from __future__ import annotations

import asyncio
import hashlib
import time
from bisect import bisect_right
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, contextmanager
from dataclasses import replace
from functools import partial
from itertools import accumulate
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple, TypeVar

import msgspec

from quorate.client.draft import Draft
from quorate.client.drafting.runtime_choice import RuntimeChoice, RuntimeSupport, prepare_machine, unchosen_variants
from quorate.client.keys.sealing import Parties, quoted_core
from quorate.client.local.local_result_folder import LocalResultFolder, PrivateFolder
from quorate.client.local.machine_limits import count_slots, find_engine_caps, with_machine_limits
from quorate.client.local.places import HERE, Place, Watch
from quorate.client.results.array_elements import Element, element_of
from quorate.client.results.large_files import NO_SOURCE, ResultFiles, RunFolderSource
from quorate.client.results.run_entries import is_stopped
from quorate.client.results.unchecked import open_unchecked
from quorate.client.wall_clock import now_ms
from quorate.crypto.digests import KEY_BYTES
from quorate.errors import (
    AboveCap,
    InvalidField,
    JobFailed,
    RunTimeout,
    TooLarge,
    UnreadableFile,
    UnsupportedMachine,
    UserError,
    WorldError,
    cause_and_fix,
)
from quorate.execute.arrays import Arrays
from quorate.execute.containers.task import split_off_image
from quorate.execute.engine import ENDLESS_MS, DividedExecution, Engine, Execution, Glimpse, Module, RunEnd, Task
from quorate.execute.kind import Guest, guest_of
from quorate.execute.kinds import kind_of
from quorate.execute.named_votes import complete_stopped, divide_execution, is_stopped_sandbox
from quorate.execute.native import host_requirements
from quorate.execute.native.engine import NativeScripts
from quorate.execute.native.local_files import require_unchanged
from quorate.execute.native.package_builds import BuildProgress, list_recipes
from quorate.execute.native.program import lock_of
from quorate.execute.native.step_chain import find_array
from quorate.execute.native.store import OVERWRITTEN_NOTE, NativeStore
from quorate.execute.pool.worker_count import slots_default
from quorate.execute.runtimes.published import PublishedRuntime, runtime_of
from quorate.execute.sandbox.backend import MACHINE, NAMESPACES, choose_own_backend
from quorate.execute.segment_state import complete_segment
from quorate.execute.waiting import run_blocking
from quorate.files.operating_system import refuse_on_windows
from quorate.files.user_notes import ProgressNote
from quorate.model.job import JobCore
from quorate.model.job_parts.dataset import BLOCK_BYTES, DATA_BYTES_MAX, DataFile, DataSet, chunk_count
from quorate.model.locks.source_lock import SourceLock
from quorate.model.network import LIMITS_MAX
from quorate.model.program import NATIVE
from quorate.model.runs.large_files import LocalFile
from quorate.model.runs.output import Output
from quorate.model.runs.trap import NO_MATCH, RunStatus, is_votable
from quorate.model.runs.workspace import RunInput
from quorate.model.serialization.codec import decode
from quorate.model.units import DIGEST_BYTES, MIB, Digest, Millis, NodeId
from quorate.privacy.claims import build_output
from quorate.verify.methods import method_of

if TYPE_CHECKING:
    from quorate.execute.pool.placement import PoolSettings

_ZEROS = Digest(bytes(DIGEST_BYTES))
_NOBODY = Parties(_ZEROS, NodeId(_ZEROS), NodeId(_ZEROS))
POLL_S = 0.05
SLOW_WHEELS_S = 1.5
COMPILE_NOTE_S = 20
"""The delay until the first reminder that a module is still compiling. It doubles after each reminder."""
_Done = TypeVar("_Done")


class _RunEnds(NamedTuple):
    elements: tuple[Element, ...]
    logs: tuple[bytes, ...]
    fuel_used: int


class RanHere(_RunEnds):
    """The result of a local run: how each element ended, what it logged, and the total fuel. Callers unpack it into
    these three, so the other attributes are not part of the tuple."""

    memory_peak_bytes = 0
    disk_peak_bytes = 0
    result_folder: LocalResultFolder | None = None
    output: Output | None = None
    """The output of a single run, as members would vote on it. Its large files are in `result_folder`."""

    def close(self) -> None:
        """Remove the large files that were not saved. Otherwise they stay as long as anything refers to them."""
        if self.result_folder:
            self.result_folder.close()


def run_here(draft: Draft, home: str | None = None) -> RanHere:
    """Run a draft like `arun_here`, but blocking, and with default limits raised to what this machine has."""
    return run_blocking(arun_here(with_machine_limits(pack_for_this_machine(draft)), home))


def pack_for_this_machine(draft: Draft) -> Draft:
    """Choose a script's runtime (native or WebAssembly) for this machine. Raises a UserError or a WorldError."""
    return run_blocking(_choose_runtime(draft)) if unchosen_variants(draft) else draft


def can_move_to_native(draft: Draft) -> bool:
    """Return whether a script's runtime is not chosen yet, and its options and this machine allow a native run."""
    if not (lanes := unchosen_variants(draft)) or lanes.native_loss or lanes.is_anonymous:
        return False
    try:
        pack_for_this_machine(
            replace(draft, lanes=lanes._replace(forced_by="a limit of WebAssembly", note=lambda line: None))
        )
    except (UserError, WorldError):
        return False
    return True


async def _choose_runtime(draft: Draft) -> Draft:
    async def operators(variant: Draft) -> set[str]:
        runtime = runtime_of(variant.program.digest)
        return {"here"} if runtime is None or _is_installed(runtime) else set()

    if not (lanes := unchosen_variants(draft)):
        return draft
    prepare = partial(prepare_machine, lanes.note, is_own=True)
    choice = RuntimeChoice(draft, lanes, RuntimeSupport(operators, prepare, is_this_machine=True))
    return choice.chosen(await choice.packing())


def _is_installed(runtime: PublishedRuntime) -> bool:
    from quorate.execute.runtimes.store import RuntimeStore

    return RuntimeStore().has(runtime)


async def unwatched(seen: Glimpse) -> None:
    return None


async def arun_here(
    draft: Draft,
    home: str | None = None,
    watch: Watch = unwatched,
    place: Place = HERE,
    note: Callable[[str], None] = lambda line: None,
    destination: Path | PrivateFolder | None = None,
) -> RanHere:
    """Run a draft on this machine, and return how its elements ended.

    Raises a UserError, or a JobError for an outcome that providers could not vote on, such as a timeout. Only data sets
    need a node: the node under `home` stores their chunks. `note` gets progress messages, unless `draft.lanes` has its
    own callback. Large results are stored on the file system of `destination` (default: the current directory).
    """
    refuse_on_windows("a run on this machine")
    draft = runnable_here(await _choose_runtime(draft))
    core, guest = _admit(draft)
    kind = kind_of(draft.program)
    slots = min(draft.elements, slots_default())
    async with AsyncExitStack() as stack:
        if guest.workspace.data:
            guest = _with_data_sets(guest, home, stack)
        mounts_files = kind.allows_large(draft.program)
        mounted, as_data = split_off_image(draft.local_files) if mounts_files else ((), draft.local_files)
        if as_data:
            guest = with_local_data(guest, as_data)
        task = kind.task(b"here", core, guest)
        if kind.has_wheels:
            await _store_own_wheels(draft)
            task = msgspec.structs.replace(task, dependencies=())
        folder = None
        if mounts_files:
            folder = LocalResultFolder(destination) if draft.elements == 1 else None
            task = msgspec.structs.replace(
                task,
                local_files=mounted,
                result_folder=str(folder.path) if folder else "",
                keeps_files_on_disk=True,
            )
            stack.push(partial(_close_after_error, folder))
        if place.workers and not kind.has_wheels and (execution := await place.workers(task, watch)):
            return describe_execution(_complete(execution, task, draft, core), core.run_ms_most)
        if kind.has_wheels and mounts_files and find_array(task) and choose_own_backend().name != MACHINE:
            slots = count_slots(task.limits.cpu_cores, task.limits.memory_bytes)
        engine = _engine(task, slots, stack, note, place)
        stack.push_async_callback(engine.close)
        await engine.start()
        if isinstance(engine, NativeScripts):
            if isinstance(destination, PrivateFolder):
                engine.keep_copies_in(destination.path)
            await _hold_wheels(engine, draft, stack, draft.lanes.note if draft.lanes else note)
        arrays = Arrays(engine, slots)
        if kind.is_module:
            size_bytes = sum(len(module.code) for module in task.modules)
            noting = asyncio.create_task(_note_compiling(size_bytes, partial(arrays.glimpse, task.id), note))
            stack.callback(noting.cancel)
        execution = await watched(arrays.run(task, core.run_ms_most), lambda: arrays.glimpse(task.id), watch)
        return describe_execution(_complete(execution, task, draft, core), core.run_ms_most, folder)


def _complete(execution: Execution, task: Task, draft: Draft, core: JobCore) -> Execution:
    """Return the result as a member would vote on it, so that a local run shows what the job's patterns select, and a
    segment passes on the same state."""
    if is_stopped_sandbox(execution, core, task.workspace):
        is_bought = method_of(core.proof).is_bought
        return complete_stopped(execution, task.workspace.vote_on, task.result_folder, is_bought=is_bought)
    if task.workspace.vote_on:
        execution = divide_execution(execution, task.workspace.vote_on, task.result_folder)
    if task.workspace.segment:
        given = decode(draft.input, RunInput)
        execution = complete_segment(execution, given, task.result_folder, is_private=draft.private)
    return execution


async def _note_compiling(size_bytes: int, glimpse: Callable[[], Glimpse | None], note: Callable[[str], None]) -> None:
    """Tell the user that a large module is being compiled, until its guest starts."""
    if size_bytes < MIB:
        return
    note(ProgressNote(f"compiling its module ({size_bytes / 1e6:,.0f} MB), which takes a few seconds for each MB"))
    began_s = time.monotonic()
    next_note_s = COMPILE_NOTE_S
    while glimpse() is None:
        if time.monotonic() - began_s >= next_note_s:
            note(ProgressNote(f"still compiling after {next_note_s} s"))
            next_note_s *= 2
        await asyncio.sleep(POLL_S)


@contextmanager
def open_local_runner() -> Iterator[Callable[[Draft], RanHere]]:
    """Yield a function that runs drafts of one module or container, which is compiled or unpacked only once."""
    refuse_on_windows("a run on this machine")
    stack = AsyncExitStack()
    arrays: Arrays | None = None

    async def run_task(task: Task, watch: Watch) -> Execution:
        nonlocal arrays
        if arrays is None:
            engine = _engine(task, slots_default(), stack)
            stack.push_async_callback(engine.close)
            await engine.start()
            arrays = Arrays(engine, slots_default())
        return await arrays.run(task, ENDLESS_MS)  # each element has its own time limit

    with asyncio.Runner() as loop:
        try:
            yield lambda draft: loop.run(arun_here(draft, place=Place(workers=run_task)))
        finally:
            loop.run(stack.aclose())


def _admit(draft: Draft) -> tuple[JobCore, Guest]:
    core = core_here(draft)
    kind_of(draft.program).admit(core)
    draft.note_choice()
    guest = guest_of(core, draft.input, tuple(Module(*module) for module in draft.modules.items()), {})
    return core, guest._replace(is_single_run=method_of(core.proof).is_single_run)


def build_task(draft: Draft) -> Task:
    """Return the task of a native script without data sets, for a caller that runs it on `open_native_engine`."""
    task = kind_of(draft.program).task(b"here", *_admit(draft))
    return msgspec.structs.replace(task, dependencies=(), local_files=draft.local_files, keeps_files_on_disk=True)


@asynccontextmanager
async def open_native_engine(draft: Draft, slots: int = 1, place: Place = HERE) -> AsyncIterator[NativeScripts]:
    """Yield an engine that holds the packages of the draft, and runs up to `slots` tasks at once."""
    async with AsyncExitStack() as stack:
        engine = _build_native_engine(slots, place)
        stack.push_async_callback(engine.close)
        await engine.start()
        note = draft.lanes.note if draft.lanes else lambda line: None
        await _store_own_wheels(draft)
        packages = await stack.enter_async_context(AsyncExitStack())
        await _hold_wheels(engine, draft, packages, note)
        # Repair modified package files: these results are published, and a confirming rerun would read them too.
        if await engine.store.delete_overwritten_files(lock_of(draft.module)):
            note(OVERWRITTEN_NOTE)
            await packages.aclose()
            await _hold_wheels(engine, draft, packages, note)
        yield engine


def _with_data_sets(guest: Guest, home: str | None, stack: AsyncExitStack) -> Guest:
    """Let the guest read its data sets from the node under `home`."""
    from quorate.client.data.datasets import blocks_at_node
    from quorate.client.node_address import api_client_for
    from quorate.home.config import home_folder

    api = api_client_for(home_folder(home or ""))
    stack.push_async_callback(api.close)
    return guest._replace(blocks=blocks_at_node(api, guest.workspace.data))


def _close_after_error(folder: LocalResultFolder | None, error_type: object, *_: object) -> None:
    """Remove the result directory after an error, whose traceback would keep it alive. The engine has stopped."""
    if folder and error_type:
        folder.close()


async def check_here(draft: Draft, engine: str, expected: bytes | None) -> tuple[RanHere, bool]:
    """Run a provider function locally, unless its built-in check confirms the output `expected`. Return the run and
    whether it was confirmed. Raises a UserError if this machine lacks the build that `engine` names."""
    core = core_here(draft)
    guest = guest_of(core, draft.input, (Module(draft.program.digest, draft.module),), {})._replace(engine=engine)
    task = msgspec.structs.replace(kind_of(draft.program).task(b"here", core, guest), expected=expected)
    async with AsyncExitStack() as stack:
        workers = _engine(task, 1, stack)
        stack.push_async_callback(workers.close)
        await workers.start()
        execution = await workers.run(task)
    return describe_execution(execution, core.run_ms_most), execution.is_confirmed


async def _store_own_wheels(draft: Draft) -> None:
    """Put a script's wheels into the user's store, where the virtual machine and a cluster's machines find them too."""
    files = NativeStore().files
    contents = {hashlib.sha256(content).digest(): content for content in draft.dependencies}
    for wheel in lock_of(draft.module).wheels:
        if wheel.sha256 in contents:
            files.mark_own(wheel.sha256)
            if not files.path(wheel.sha256).exists():
                await files.add_content(wheel, contents[wheel.sha256])


async def _hold_wheels(engine: NativeScripts, draft: Draft, stack: AsyncExitStack, note: Callable[[str], None]) -> None:
    """Prepare the job's packages before the run's time limit starts, and hold them until `stack` closes."""
    lock = lock_of(draft.module)
    size_mb = max(1, sum(package.size_bytes for package in lock.packages) / 1e6)
    line = ProgressNote(f"preparing its {'packages' if lock.conda else 'wheels'} ({size_mb:,.0f} MB), once")
    if isinstance(lock, SourceLock) and not engine.store.has_environment(lock):
        missing = [one for one in list_recipes(lock) if not one.find_result(engine.store.files)]
        engine.on_build = BuildProgress(note, len(missing)).add
    slow = asyncio.get_running_loop().call_later(SLOW_WHEELS_S, note, line)
    try:
        await stack.enter_async_context(engine.prepare(lock))
    finally:
        slow.cancel()


async def watched(running: Awaitable[Execution], glimpse: Callable[[], Glimpse | None], watch: Watch) -> Execution:
    """Await a run, and call `watch` whenever its guest has written more."""
    work = asyncio.ensure_future(running)
    shown = (0, 0)
    try:
        while not (await asyncio.wait([work], timeout=POLL_S))[0]:
            if (seen := glimpse()) and (ends := (seen.stdout.end, seen.stderr.end)) != shown:
                shown = ends
                await watch(seen)
        return work.result()
    finally:
        work.cancel()
        await asyncio.gather(work, return_exceptions=True)


def core_here(draft: Draft) -> JobCore:
    """Return the terms (core) of a job that belongs to no network."""
    return quoted_core(draft, _NOBODY, Millis(now_ms()))


def runnable_here(draft: Draft) -> Draft:
    """Return the draft with the first of its programs that this machine has. Raises a UserError."""
    if draft.call is not None:
        raise InvalidField(
            "a contract call needs the ledger, so it cannot run on this machine alone",
            field="here",
            fix="submit it to the network, or try it with quorate contract run ID or Client.try_call",
        )
    caps = find_engine_caps(draft)
    for name in caps.__struct_fields__:
        asked = getattr(draft.limits, name)
        maximum = getattr(caps, name)
        if asked > maximum:
            is_for_native = caps is LIMITS_MAX and name.endswith("_bytes") and draft.origin and draft.origin.script
            fix = "lower the limit, or use the runtime native" if is_for_native else "lower the limit"
            raise AboveCap(
                f"the requested limit of {asked} is above the maximum for a run on this machine",
                field=name,
                limit=str(maximum),
                fix=fix,
            )
    for variant in draft.variants:
        runtime = runtime_of(variant.program.digest)
        if runtime is None or _is_installed(runtime):
            return variant
    assert runtime is not None
    fix = f"run quorate runtime add {runtime.name}"
    raise InvalidField(f"the runtime {runtime.name} is not installed on this machine", field="here", fix=fix)


def pool_settings(slots: int, memory_bytes: int) -> PoolSettings:
    from quorate.execute.pool.placement import PoolSettings

    return PoolSettings(slots=slots, memory_bytes_max=max(memory_bytes, PoolSettings().memory_bytes_max), niceness=0)


def _engine(
    task: Task, slots: int, stack: AsyncExitStack, note: Callable[[str], None] = lambda line: None, place: Place = HERE
) -> Engine:
    if task.profile == NATIVE:
        return _choose_native_engine(slots, note, place)
    return _build_pool(task, slots, stack, note)


def _build_native_engine(slots: int, place: Place) -> NativeScripts:
    if place.cluster is None:
        return NativeScripts(NativeStore(), slots)
    from quorate.execute.slurm.engine import SlurmScripts  # few runs need it

    return SlurmScripts(NativeStore(), place.cluster)


def _choose_native_engine(slots: int, note: Callable[[str], None], place: Place) -> Engine:
    if choose_own_backend().name != MACHINE:
        return _build_native_engine(slots, place)
    from quorate.execute.machine.engine import MachineScripts  # few machines need it

    return MachineScripts(note)


@asynccontextmanager
async def open_own_engine(place: Place) -> AsyncIterator[Engine]:
    """Yield a started engine for rerunning a native script at `place`."""
    engine = _choose_native_engine(1, lambda line: None, place)
    try:
        await engine.start()
        yield engine
    finally:
        await engine.close()


def require_providers_sandbox(draft: Draft) -> None:
    """Raise UnsupportedMachine unless this machine can run the untrusted draft in a provider's full sandbox."""
    is_native = unchosen_variants(draft) or kind_of(draft.program).has_wheels
    if is_native and (backend := choose_own_backend()).name != NAMESPACES:
        lack = host_requirements.lack() or UnsupportedMachine(backend.reason, fix="use namespaces")
        raise UnsupportedMachine(
            f"the code of another party needs the full sandbox, but {lack.message}", field="runtime", fix=lack.fix
        )


def _build_pool(task: Task, slots: int, stack: AsyncExitStack, note: Callable[[str], None]) -> Engine:
    """Return the engine for any program but a native script. The imports are local so that scripts start faster."""
    from quorate.execute.containers.engine import OwnContainers
    from quorate.execute.containers.task import ContainerTask
    from quorate.execute.functions.task import FunctionTask
    from quorate.execute.functions.worker import FunctionWorker
    from quorate.execute.models.task import ModelTask
    from quorate.execute.models.workers import ModelWorker
    from quorate.execute.pool.pool import WorkerPool
    from quorate.execute.runtimes.store import RuntimeStore
    from quorate.execute.sandbox.engine import WithSandbox
    from quorate.execute.warm_workers.engine import WithWarmWorkers

    settings = pool_settings(slots, task.limits.memory_bytes)
    pool = WorkerPool(settings, installed=RuntimeStore().files)
    if isinstance(task, ModelTask | FunctionTask):
        return WithWarmWorkers(pool, settings, ModelWorker, FunctionWorker)
    if not isinstance(task, ContainerTask):
        return pool
    return WithSandbox(pool, OwnContainers(task, slots, stack, note))


def describe_execution(
    execution: Execution, run_ms: int, folder: LocalResultFolder | None = None, *, keeps_folder: bool = False
) -> RanHere:
    """Return the result of a run, or raise an error if it timed out or this machine failed. The `folder` is removed if
    the result has no large files, unless `keeps_folder` is set."""
    if execution.status is RunStatus.WALL_CLOCK:
        fix = "increase --hours" + (", with --runtime native" if run_ms == LIMITS_MAX.run_ms else "")
        raise RunTimeout("the program ran out of time", field="here", limit=f"{run_ms / 1000:g} s", fix=fix)
    if execution.status is RunStatus.CPU_SHARE:
        message = "the program ran out of time within its CPU share"
        fix = "increase --hours or --cpu-cores"
        raise RunTimeout(message, field="here", limit=f"{run_ms / 1000:g} s", fix=fix)
    if execution.failure:
        cause, fix = cause_and_fix(execution.failure)
        raise WorldError(cause, field="here", fix=fix)
    if not is_votable(execution.status):
        raise JobFailed(
            f"the run ended with {execution.status.replace('_', ' ')}: Quorate's runtime stopped, and not the script "
            "itself",
            field="here",
        )
    ends: tuple[RunEnd | Execution, ...] = execution.ends or (execution,)
    source = RunFolderSource(folder.path, owner=folder) if folder else NO_SOURCE
    elements = tuple(
        replace(
            element_of(place, str(end.status), end.exit_code, end.output, end.files, source), cpu_ms=execution.cpu_ms
        )
        for place, end in enumerate(ends)
    )
    logs = tuple(end.log for end in ends)
    if isinstance(execution, DividedExecution):
        unchecked = open_unchecked(execution.unchecked, execution.vote_on, is_unfinished=is_stopped(elements[0]))
        status = NO_MATCH if execution.unmatched else elements[0].status
        elements = (replace(elements[0], status=status, unchecked=unchecked, unmatched=execution.unmatched),)
        logs = (unchecked.log,)
    if execution.removed:
        elements = (replace(elements[0], removed=execution.removed),)
    ran = RanHere(elements, logs, execution.fuel_used)
    ran.output = None if execution.ends else build_output(execution)
    ran.memory_peak_bytes = execution.memory_peak_bytes
    ran.disk_peak_bytes = execution.disk_peak_bytes
    ran.result_folder = folder
    if not (keeps_folder or isinstance(elements[0].files, ResultFiles)):
        ran.close()
    return ran


def with_local_data(guest: Guest, files: Sequence[LocalFile]) -> Guest:
    """Present local `files` to the guest as one more data set, for a program that cannot mount them. Nothing is sealed,
    so the set's key and digests are zeros. Raises TooLarge."""
    starts = [0, *accumulate(file.size_bytes for file in files)]
    if starts[-1] > DATA_BYTES_MAX:
        raise TooLarge(
            f"the data files have {starts[-1]:,} bytes, which is too large for a data set",
            field="data",
            limit=f"{DATA_BYTES_MAX:,} bytes",
            fix="pass fewer files",
        )
    added = DataSet(
        key=bytes(KEY_BYTES),
        files=tuple(DataFile(file.path, file.size_bytes) for file in files),
        chunks=(Digest(bytes(DIGEST_BYTES)),) * chunk_count(starts[-1]),
    )

    async def read_block(place: int, number: int) -> bytes:
        if guest.blocks and place < len(guest.workspace.data):
            return await guest.blocks(place, number)
        return await asyncio.to_thread(_read_block, files, starts, number)

    workspace = msgspec.structs.replace(guest.workspace, data=(*guest.workspace.data, added))
    return guest._replace(workspace=workspace, blocks=read_block)


def _read_block(files: Sequence[LocalFile], starts: Sequence[int], number: int) -> bytes:
    position = number * BLOCK_BYTES
    end = min(starts[-1], (number + 1) * BLOCK_BYTES)
    parts = []
    while position < end:
        index = bisect_right(starts, position) - 1
        size_bytes = min(end, starts[index + 1]) - position
        try:
            with open(files[index].source, "rb") as stream:
                stream.seek(position - starts[index])
                parts.append(stream.read(size_bytes))
        except OSError as error:
            message = f"{files[index].source}: {error.strerror}"
            raise UnreadableFile(message, field="data", fix="make the file readable") from None
        require_unchanged([files[index]])
        position += size_bytes
    return b"".join(parts)
