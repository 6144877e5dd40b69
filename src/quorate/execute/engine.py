"""The interface of an engine, with its limits, tasks and results.

Limits are set before a run and enforced during it. Section 4.3 of the design has defaults and tiers.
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
from quorate.model.runs.trap import RunStatus
from quorate.model.runs.workspace import NO_WORKSPACE, RunFiles, Workspace
from quorate.model.units import LARGE_MEMORY_BYTES_MAX, LOG_BYTES_MAX, MIB, Digest

WASM_PAGE_BYTES = 65_536
FUEL_MAX = 2**62
MEMORY_BYTES_MAX = 2**32
RUN_MS_MAX = 24 * 3600 * 1000
ENDLESS_MS = 3650 * RUN_MS_MAX
"""The time of a native script that has no limit. A network's own cap is far lower."""
OUTPUT_BYTES_MAX = 64 * MIB
LARGE_OUTPUT_BYTES_MAX = DATA_BYTES_MAX
"""The bound from the second native edition on. Its large results travel as one data set."""
TURN_MS = 50
"""How long a worker runs elements of a batch before it sends the results that it has."""
TURN_BYTES = MIB
"""How many bytes of output and log it collects before it sends them."""
REPEAT_TIME_FACTOR = 4
"""A run that has crashed gets so many times its time limit on top, for the repeats that find its bill. Together they
use at most three times the fuel of the run."""
RELEASED_ENGINE = "wasmtime-50.0.1+c5d5de38c2ca6064"
"""The name of the behaviour that `wasm/behaviour.json` pins. It only looks like a version: other builds have it too."""
UNRELEASED = "unreleased-"
"""How the name of any other behaviour begins."""
PURE = "pure"
COMMAND = "command"
CONTRACT = "contract"
MACHINE, TRANSLATION = CONTRACT_ENGINES = ("machine", "translation")
"""The engines for bytecode contracts, see `contracts.runner`."""
PROFILES = (PURE, COMMAND)
"""The profiles of ordinary programs, which have one entry. Contracts are called by function and have a state."""


class Limits(msgspec.Struct, frozen=True, kw_only=True):
    """What one run may use. An error stream of more than `log_bytes` loses its middle. Files count as memory, and
    also towards `disk_bytes` unless that is 0. WebAssembly uses only one of its `cpu_cores`."""

    memory_bytes: int = 64 * MIB
    fuel: int = 10**9
    run_ms: int = 30_000
    output_bytes: int = 4 * MIB
    log_bytes: int = LOG_BYTES_MAX
    disk_bytes: int = 0
    cpu_cores: int = 1
    allows_large: bool = False
    """Whether the run may have large files and more than 4 GiB of memory. Standard output keeps OUTPUT_BYTES_MAX."""
    bills_crashes_by_use: bool = False
    """Whether WebAssembly that traps reports the fuel that it used, and not all of `fuel`. Nothing else of the outcome
    depends on it. All members of a vote must have the same value."""
    engine: int = FIRST_ENGINE
    """The version of the WebAssembly engine that the job names. A module that needs a newer one is refused, as it is by
    members that lack that version."""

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
"""Gets the place of a data set in the workspace and the number of a block, and returns the plaintext of this block. For
a native script it may append the following blocks. If it raises an error, the guest is ended and `Engine.run` raises
the same error."""


class Saves:
    """Joins a stoppable task with its provider. The provider gives notice, and the engine keeps the `last` save of the
    guest. An engine that cannot do so leaves it empty. Each side sets the function by which it hears of the other."""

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
    """A module's bytes under their BLAKE3-256."""

    digest: Digest
    code: bytes


class Task(msgspec.Struct, frozen=True, kw_only=True):
    """One run to do. `id` is chosen by the caller, and must be unique among the running tasks.

    `digest` is the BLAKE3 of `module`; a module with another digest is refused before it is read. An empty `entry`
    means the default of the profile (`run` or `_start`). `given` says which of clock, environment, files and random
    numbers a command may use. `dependencies` has all modules that the module imports from, directly
    or through other dependencies. For a contract call, `stdin` is an encoded `CallArguments`, `world` an encoded
    `CallWorld`, and the output an encoded `CallOutcome`. A worker serves only one `requester`. The tasks of the
    machine itself have none, and leave their worker unused. Only a stoppable task has `saves`. The time for its
    machine code is taken from `compiling`.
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
    started_ms: int = 0
    blocks: BlockSource | None = None
    saves: Saves | None = None
    requester: bytes = b""
    compiling: Allowance | None = None
    memory_wait_ms: int = 0
    """How long the guest may wait for a provider's memory before it is refused. Zero means without end."""
    local_files: tuple[LocalFile, ...] = ()
    """Large inputs of the machine's own user. The job sees them exactly as it would see the files of a data set."""
    result_folder: str = ""
    """An empty folder that the caller owns and removes. After the run it contains each file that LARGE_RESULTS_FILE
    lists, under its path. Without such a folder, a result that would have large files exceeds the output limit."""
    keeps_files_on_disk: bool = False
    """Whether the job's files may lie in `result_folder` while it runs, where they do not count as memory. Only the
    size of the disk bounds them there, so this is for the machine's own user."""
    is_observed: bool = False
    """Whether the execution of a native script gets an `Observation`. The caller must then check that the local files
    which were read have not changed. It does not affect the result."""
    is_sealed: bool = False
    """Whether the modules are secret, so that their machine code is stored only in encrypted form."""

    @property
    def modules(self) -> tuple[Module, ...]:
        """All modules of the program, with its own module last."""
        return (*self.dependencies, Module(self.digest, self.module))

    def cache_key(self, module: Module) -> Digest:
        """The name of a module's machine code. Each requester has its own, or speed would tell what others have run.
        Contracts and what the operator has installed are public."""
        if self.is_sealed:
            return digest("sealed machine code", self.requester, module.digest)
        is_public = not self.requester or not module.code or self.profile == CONTRACT
        return module.digest if is_public else digest("machine code", self.requester, module.digest)


class Batch(Task, frozen=True, kw_only=True):
    """Several runs of one program. Each input has its own store, limits and clock.

    A worker runs the inputs in order for one short turn (`TURN_MS`, `TURN_BYTES`), and returns the results it has, at
    least one. The caller has to send the remaining inputs again. So other tasks get their turns. `stdin` is not used.
    """

    inputs: tuple[bytes, ...]


class RunEnd(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """How one run ended, without what only the worker can measure."""

    status: RunStatus
    fuel_used: int
    output: bytes = b""
    log: bytes = b""
    exit_code: int = 0
    guest_memory_bytes: int = 0
    files: RunFiles = ()


class FailedCommand(NamedTuple):
    """A process below a step that ended with an exit code other than 0."""

    command: str
    exit_code: int


class Observation(NamedTuple):
    """What a sandbox has seen a command do. It is no part of the result, and nobody votes on it.

    `read` has the paths in the job of the inputs that were read before anything replaced them. The others are absolute
    paths in the sandbox: those that were `touched` exist and were tested, entered, listed or created, and those that
    were `updated` were written without losing their content.
    """

    read: tuple[str, ...]
    touched: tuple[str, ...]
    updated: tuple[str, ...]
    failed: tuple[FailedCommand, ...]


class Execution(msgspec.Struct, frozen=True, kw_only=True):
    """How a run ended and what it used.

    If the status is votable, these fields are the same on every honest executor: status, exit_code, output, files,
    log, fuel_used and guest_memory_bytes (the most linear memory of the guest). These are measured here and never voted
    on: memory_peak_bytes (the worker's peak resident size during the run), cpu_ms, wall_ms and layers (the active jail
    layers). in_bytes is the size of input and arguments. `ends` has the results of a batch, in the order of its inputs;
    the status is then success, or the failure that ended the batch.
    """

    status: RunStatus
    exit_code: int = 0
    output: bytes = b""
    log: bytes = b""
    fuel_used: int = 0
    counts_fuel: bool = True
    """If not, the run is billed by `cpu_ms`."""
    metered_ms: int = 0
    """The time on the wall that a price by the minute applies to. Only functions have one."""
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
    """Of a party: the digest of all values that its session has opened."""
    is_confirmed: bool = False
    """Of a function: its `check` has confirmed the expected output, so it has not computed one."""
    failure: str = ""
    """Why this machine has failed, if a jail knows it. It is meant for the machine's own user."""
    disk_peak_bytes: int = 0
    """The most that the files in a jail have taken, measured here."""
    observation: Observation | None = None
    has_repeats: bool = False
    """Whether a crashed run was repeated to find its bill. The times include the repeats."""


class Tail(NamedTuple):
    """The newest bytes of a stream, and how many it has had in all."""

    end: int = 0
    data: bytes = b""

    def between(self, start: int, end: int) -> bytes:
        """The bytes before position `end`, back to `start` or as far as they are here."""
        first = self.end - len(self.data)
        return self.data[max(0, start - first) : end - first] if first <= end <= self.end else b""


class Glimpse(NamedTuple):
    """A guest while it runs: its processor time, the progress that it has reported (0 to 1000), and its output.
    `fuel` is an estimate, and 0 if the guest counts none."""

    cpu_ms: int = 0
    progress: int | None = None
    stdout: Tail = Tail()
    stderr: Tail = Tail()
    fuel: int = 0
    memory_bytes: int = 0
    """The most memory that a native script or a container has used so far."""


class Engine(Protocol):
    """Runs tasks in the order in which they arrive, one in each slot.

    `run` raises a UserError if the module or task can never run. Otherwise it returns an Execution, also for failures.
    `is_running` is true as soon as the guest has a slot. From then on `glimpse` shows what it does; before, it returns
    None. `cancel` returns once the guest is gone, or False if there is no such task. `close` ends all processes and may
    be called twice.
    """

    async def start(self) -> None: ...

    async def run(self, task: Task) -> Execution: ...

    def is_running(self, task_id: bytes) -> bool: ...

    def glimpse(self, task_id: bytes) -> Glimpse | None: ...

    async def cancel(self, task_id: bytes) -> bool: ...

    async def close(self) -> None: ...
