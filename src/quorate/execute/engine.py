"""The interface of an execution engine, with its limits, tasks and results.

Limits are set before a run and enforced during it. `DEFAULT`, `LIGHT` and `FULL` are the standard sets of limits.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import NamedTuple, Protocol, TypeAlias

import msgspec

from quorate.crypto.digests import digest
from quorate.errors import InvalidField
from quorate.execute.limits.allowance import Allowance
from quorate.model.job_parts.dataset import DATA_BYTES_MAX
from quorate.model.program import FIRST_ENGINE, TIER_LIMITS
from quorate.model.runs.large_files import LocalFile
from quorate.model.runs.output import UncheckedOutput
from quorate.model.runs.trap import RunStatus
from quorate.model.runs.workspace import NO_WORKSPACE, RunFiles, Symlinks, Workspace
from quorate.model.units import LARGE_MEMORY_BYTES_MAX, LOG_BYTES_MAX, MIB, Digest

WASM_PAGE_BYTES = 65_536
FUEL_MAX = 2**62
MEMORY_BYTES_MAX = 2**32
RUN_MS_MAX = 24 * 3600 * 1000
ENDLESS_MS = 3650 * RUN_MS_MAX
"""The time limit that represents "unlimited" for a native script. A network's own cap is far lower."""
OUTPUT_BYTES_MAX = 64 * MIB
LARGE_OUTPUT_BYTES_MAX = DATA_BYTES_MAX
"""The output limit from the second native edition on, in which large results are transferred as one data set."""
TURN_MS = 50
"""The length of a turn: how long a worker runs elements of a batch before it sends the results so far."""
TURN_BYTES = MIB
"""A turn also ends when the worker has collected this many bytes of output and log."""
REPEAT_TIME_FACTOR = 4
"""A crashed run is repeated to measure the fuel to bill, and gets this multiple of its time limit as extra time.
Together, the repeats use at most three times the fuel of the run."""
RELEASED_ENGINE = "wasmtime-50.0.1+c5d5de38c2ca6064"
"""The name of the engine behaviour in `wasm/behaviour.json`. Every wasmtime version that matches it has this name."""
UNRELEASED = "unreleased-"
"""The prefix of the name of any other engine behaviour."""
PURE = "pure"
COMMAND = "command"
CONTRACT = "contract"
MACHINE, TRANSLATION = CONTRACT_ENGINES = ("machine", "translation")
"""The engines for bytecode contracts: an interpreter, or a translation to WebAssembly. See `contracts.runner`."""
PROFILES = (PURE, COMMAND)
"""A profile is how a program is called. These have one entry point; a contract has several functions, and state."""


class Limits(msgspec.Struct, frozen=True, kw_only=True):
    """The resource limits of one run. Standard error is cut in the middle if it exceeds `log_bytes`. Files count as
    memory, and also towards `disk_bytes` unless that is 0. WebAssembly uses one core regardless of `cpu_cores`."""

    memory_bytes: int = 64 * MIB
    fuel: int = 10**9
    run_ms: int = 30_000
    output_bytes: int = 4 * MIB
    log_bytes: int = LOG_BYTES_MAX
    disk_bytes: int = 0
    scratch_bytes: int = 0
    """If this is set, a sandbox's files must be on disk, where they may take this much and do not count as memory."""
    reserve_bytes: int = 0
    """The free space that a run with `scratch_bytes` must leave on the disk, if that is more than the usual reserve."""
    cpu_cores: int = 1
    allows_large: bool = False
    """Whether the run may use large files and over 4 GiB of memory. OUTPUT_BYTES_MAX still limits standard output."""
    bills_crashes_by_use: bool = False
    """Whether WebAssembly that traps reports the fuel that it used, instead of all of `fuel`. The rest of the outcome
    is unaffected. All members of a vote must use the same value."""
    engine: int = FIRST_ENGINE
    """The WebAssembly engine version that the job requests. A module that needs a newer version is refused even if this
    machine has that version, so that all members agree."""
    returns_files_at_limit: bool = False
    """Whether a run that uses up its fuel returns the files that it has written. A sandbox then does so at its time
    limit too. Members stop a sandbox at different points, so no vote may cover what it returns."""

    def __post_init__(self) -> None:
        bounds = {
            "memory_bytes": (WASM_PAGE_BYTES, LARGE_MEMORY_BYTES_MAX if self.allows_large else MEMORY_BYTES_MAX),
            "fuel": (1, FUEL_MAX),
            "run_ms": (1, ENDLESS_MS if self.allows_large else RUN_MS_MAX),
            "output_bytes": (0, LARGE_OUTPUT_BYTES_MAX if self.allows_large else OUTPUT_BYTES_MAX),
            "log_bytes": (0, MIB),
        }
        for name, (low, high) in bounds.items():
            value = getattr(self, name)
            if not low <= value <= high:
                raise InvalidField(
                    f"the job's resource limit {value} is out of range", field=name, limit=f"{low} to {high}"
                )


DEFAULT = Limits()
LIGHT, FULL = (
    Limits(memory_bytes=memory_bytes, fuel=fuel, run_ms=run_ms)
    for memory_bytes, fuel, run_ms in (TIER_LIMITS["light"], TIER_LIMITS["full"])
)


BlockSource: TypeAlias = Callable[[int, int], Awaitable[bytes]]
"""A callback that takes a data set's index in the workspace and a block number, and returns the block's plaintext. For
a native script it may append the following blocks. If it raises, the guest is ended and `Engine.run` re-raises."""


class Saves:
    """The state that a provider and an engine share for a stoppable task. The provider calls `give_notice` to request a
    stop, which triggers the engine's `on_notice`. The engine passes each state that the guest saves to `keep`, which
    sets `last` and triggers the provider's `on_save`. With an engine that does not support saves, `last` stays None."""

    def __init__(self) -> None:
        self.last: RunEnd | None = None
        self.has_notice = False
        self.on_notice: Callable[[], object] = lambda: None
        self.on_save: Callable[[], object] = lambda: None

    def give_notice(self) -> None:
        self.has_notice = True
        self.on_notice()

    def keep(self, save: RunEnd) -> None:
        self.last = save
        self.on_save()


class Module(NamedTuple):
    """A module's bytes and their BLAKE3-256 digest."""

    digest: Digest
    code: bytes


class Task(msgspec.Struct, frozen=True, kw_only=True):
    """A request to run a program once. The caller chooses `id`, which must be unique among the running tasks.

    `digest` is the BLAKE3 of `module`; on a mismatch the module is refused before it is parsed. An empty `entry` means
    the profile's default (`run` or `_start`). `given` lists which of clock, environment, files and random numbers a
    command may use. `dependencies` holds all modules that the module imports, directly or indirectly. For a contract
    call, `stdin` is an encoded `CallArguments`, `world` an encoded `CallWorld`, and the output an encoded
    `CallOutcome`. A worker serves only one `requester`. The machine's own tasks have no requester, and leave their
    worker available to any. Only a stoppable task has `saves`. Compile time is charged to the quota `compiling`.
    """

    id: bytes
    module: bytes
    digest: Digest
    profile: str = PURE
    entry: str = ""
    args: tuple[str, ...] = ()
    stdin: bytes = b""
    world: bytes = b""
    limits: Limits = DEFAULT
    given: tuple[str, ...] = ()
    dependencies: tuple[Module, ...] = ()
    workspace: Workspace = NO_WORKSPACE
    started_ms: int = 0  # the default start of the guest's clock; a WASI guest sees it only if it is given "clock"
    blocks: BlockSource | None = None
    saves: Saves | None = None
    requester: bytes = b""
    compiling: Allowance | None = None
    memory_wait_ms: int = 0
    """How long the task may wait for free memory at the provider before it is refused. Zero means no limit."""
    local_files: tuple[LocalFile, ...] = ()
    """Large input files of the local user. The job sees them exactly as it would see the files of a data set."""
    result_folder: str = ""
    """An empty directory that the caller owns and removes. After the run it contains each file that LARGE_RESULTS_FILE
    lists, under its path. Without this directory, a result with large files exceeds the output limit."""
    keeps_files_on_disk: bool = False
    """Whether the job's files may be stored in `result_folder` during the run, where they do not count as memory. It is
    for the local user only, because they stay in memory if the disk is unsuitable. Votes use `Limits.scratch_bytes`."""
    is_observed: bool = False
    """Whether to record an `Observation` of a native script, which does not affect the result. The caller must then
    check that the local files which the script read have not changed."""
    records_clock: bool = False
    """Whether the own code of an observed script reads true times, unless its settings have readings already."""
    is_sealed: bool = False
    """Whether the modules are secret, so that their machine code is stored only in encrypted form."""

    @property
    def modules(self) -> tuple[Module, ...]:
        """Return all modules of the program, with the main module last."""
        return (*self.dependencies, Module(self.digest, self.module))

    @property
    def large_input_paths(self) -> list[str]:
        of_sets = (file.path for data in self.workspace.data for file in data.visible_files)
        return [*of_sets, *(file.path for file in self.local_files)]

    def cache_key(self, module: Module) -> Digest:
        """Return the cache key of a module's machine code. Keys differ by requester, since a fast cache hit would
        reveal what others have run. Contracts and the operator's installed modules are public, so all requesters share
        a key."""
        if self.is_sealed:
            return digest("sealed machine code", self.requester, module.digest)
        is_public = not self.requester or not module.code or self.profile == CONTRACT
        return module.digest if is_public else digest("machine code", self.requester, module.digest)


class Batch(Task, frozen=True, kw_only=True):
    """Several runs of one program. Each input has its own WebAssembly store, limits and clock. `stdin` is not used.

    A worker runs the inputs in order for one short turn (`TURN_MS`, `TURN_BYTES`), so that other tasks can run too. It
    returns the results so far, at least one. The caller must send the remaining inputs again.
    """

    inputs: tuple[bytes, ...]


class RunEnd(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """The outcome of one run, without the machine-dependent measurements that `Execution` adds."""

    status: RunStatus
    fuel_used: int
    output: bytes = b""
    log: bytes = b""
    exit_code: int = 0
    guest_memory_bytes: int = 0
    files: RunFiles = ()
    removed: tuple[str, ...] = ()
    symlinks: Symlinks = ()


class FailedCommand(NamedTuple):
    """A subprocess of a step that exited with a nonzero code."""

    command: str
    exit_code: int


class Observation(NamedTuple):
    """The file accesses and failed subprocesses of a sandboxed command. They are not part of the result or the vote.

    `read` lists the inputs that were read before being replaced, by their paths in the job. `touched` and `updated`
    hold absolute paths in the sandbox. `touched` paths exist and were tested, entered, listed or created. `updated`
    paths were written without discarding their previous content. `missing` has absolute paths that a process did not
    find, and `unset` the environment variables that one looked up in vain. Editions before the fifth report neither.
    `programs` has the file names of the programs that were started, and of the modules and tools that Python ran.
    `readings` are the `RunSettings.readings` with which another run gets the same times.
    """

    read: tuple[str, ...]
    touched: tuple[str, ...]
    updated: tuple[str, ...]
    failed: tuple[FailedCommand, ...]
    missing: tuple[str, ...] = ()
    unset: tuple[str, ...] = ()
    programs: tuple[str, ...] = ()
    readings: bytes = b""


class Execution(msgspec.Struct, frozen=True, kw_only=True):
    """The outcome of a run and the resources that it used.

    If the status is votable, these fields are the same on every honest executor: status, exit_code, output, files, log,
    fuel_used and guest_memory_bytes (the guest's peak linear memory). These are measured locally and never voted on:
    memory_peak_bytes (the worker's peak resident size during the run), cpu_ms, wall_ms and layers (the active jail
    layers). in_bytes is the size of input and arguments. For a batch, `ends` holds the results in input order, and the
    status is success or the failure that ended the batch.
    """

    status: RunStatus
    exit_code: int = 0
    output: bytes = b""
    log: bytes = b""
    fuel_used: int = 0
    counts_fuel: bool = True
    """If False, the run is billed by `cpu_ms`."""
    metered_ms: int = 0
    """The wall-clock time that is billed at a per-minute price. It is set only for function calls."""
    guest_memory_bytes: int = 0
    memory_peak_bytes: int = 0
    cpu_ms: int = 0
    in_bytes: int = 0
    wall_ms: int = 0
    engine_version: str = ""
    layers: tuple[str, ...] = ()
    files: RunFiles = ()
    ends: tuple[RunEnd, ...] = ()
    opened: bytes = b""
    """For a computation on secret shares: the digest of all values that the session has revealed."""
    is_confirmed: bool = False
    """For a function call: whether its `check` accepted the expected output, so that the output was not recomputed."""
    failure: str = ""
    """The reason for a failure of this machine, if the jail reported one. It is meant for the local user."""
    disk_peak_bytes: int = 0
    """The peak size of the files in the jail, measured locally."""
    observation: Observation | None = None
    has_repeats: bool = False
    """Whether a crashed run was repeated to measure the fuel to bill. The times include the repeats."""
    incomplete_patterns: tuple[str, ...] = ()
    """The patterns of the job's `vote_on` that name something which a result cannot contain, such as a link."""
    removed: tuple[str, ...] = ()
    """For a segment of a chain: the paths of the inputs that are missing at the end."""
    symlinks: Symlinks = ()
    """For a segment of a chain: the symbolic links that pass to the next one."""
    tree_paths: tuple[str, ...] = ()
    """For a job with `vote_on`: the links and empty directories of the result's tree, which a pattern can match too."""


class DividedExecution(Execution, frozen=True, kw_only=True):
    """A run of which only some `files` are voted on. Its `output` and `log` are empty.
    `unmatched` has the patterns for which a run that would have succeeded has left no file, or one that a result
    cannot contain."""

    vote_on: tuple[str, ...]
    unmatched: tuple[str, ...]
    unchecked: UncheckedOutput


class Tail(NamedTuple):
    """The most recent bytes of a stream. `end` is the total number of bytes written so far."""

    end: int = 0
    data: bytes = b""

    def between(self, start: int, end: int) -> bytes:
        """Return the bytes from position `start` up to `end`, without the part that is no longer buffered."""
        first = self.end - len(self.data)
        return self.data[max(0, start - first) : end - first] if first <= end <= self.end else b""


class Glimpse(NamedTuple):
    """A snapshot of a running guest: its processor time, the progress that it reported (0 to 1000), and its output.
    `fuel` is an estimate, and 0 if the guest's fuel is not metered."""

    cpu_ms: int = 0
    progress: int | None = None
    stdout: Tail = Tail()
    stderr: Tail = Tail()
    fuel: int = 0
    memory_bytes: int = 0
    """The most memory that a native script or a container has used so far."""


class Engine(Protocol):
    """Runs tasks in order of arrival, one per slot.

    `run` raises a UserError if the module or task can never run. Otherwise it returns an Execution, also for failures.
    `is_running` is true once the guest has a slot. From then on `glimpse` returns a snapshot instead of None. `cancel`
    returns once the guest has exited, or False for an unknown task. `close` ends all processes and is idempotent.
    """

    async def start(self) -> None: ...

    async def run(self, task: Task) -> Execution: ...

    def is_running(self, task_id: bytes) -> bool: ...

    def glimpse(self, task_id: bytes) -> Glimpse | None: ...

    async def cancel(self, task_id: bytes) -> bool: ...

    async def close(self) -> None: ...
