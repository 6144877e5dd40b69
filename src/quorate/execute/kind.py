"""A kind of program says what a provider needs for a run, and how it shows that it can. Each one is a file in
`execute/kinds/`.

`ProgramKind` describes the plainest kind: a program reads its input and leaves nothing behind. A kind overrides what
differs. Admission, matching, members, ledger and receipt ask this object. They never ask for its name.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from typing import TYPE_CHECKING, NamedTuple

import msgspec

from quorate.errors import ContradictoryOptions, Fix, MalformedBytes, Options
from quorate.execute.engine import Batch, BlockSource, Execution, Limits, Module, Task
from quorate.model.job import JobCore
from quorate.model.job_parts.resources import Resources
from quorate.model.program import FIRST_ENGINE, SECOND_ENGINE, Program
from quorate.model.runs.output import ArrayInput, ElementOutcome
from quorate.model.runs.workspace import NO_WORKSPACE, RUN_INPUT, RunInput, Workspace
from quorate.model.sentences.sentence_wording import Wording
from quorate.model.serialization.codec import decode
from quorate.model.units import MIB, Digest

if TYPE_CHECKING:
    from quorate.mpc.frames import Trio

SELF_TEST_LIMITS = Limits(memory_bytes=MIB, fuel=10**6, run_ms=30_000)
"""The time is generous, because the machine may be busy while a provider starts."""
ALL_CALLERS = b"callers"
"""Calls of contracts are public, so they share workers among themselves. No id of a requester is this short."""


class KnownProgram(NamedTuple):
    """A program with a known result. If its output `is_right`, the machine has the capability `word`."""

    word: str
    task: Task
    is_right: Callable[[bytes], bool]


class Guest(NamedTuple):
    """Everything that a run needs beside the job: the modules (first the program's own), the input of each element,
    the bytes of the kind's further `blobs`, and what a `RunInput` adds."""

    modules: tuple[Module, ...]
    inputs: tuple[bytes, ...]
    blobs: dict[str, bytes]
    workspace: Workspace = NO_WORKSPACE
    arguments: tuple[str, ...] = ()
    blocks: BlockSource | None = None
    trio: Trio | None = None
    engine: str = ""
    """What the agreement names, if all members must have the same."""
    bills_crashes_by_use: bool = False


def guest_of(core: JobCore, plaintext: bytes, modules: tuple[Module, ...], blobs: dict[str, bytes]) -> Guest:
    """The guest of a job whose opened input is `plaintext`. Raises MalformedBytes if the input has another form, or
    another number of elements, than the job says."""
    if core.input_media == RUN_INPUT:
        given = decode(plaintext, RunInput)
        guest = Guest(modules, given.inputs, blobs, given.workspace, given.arguments)
    else:
        guest = Guest(modules, decode(plaintext, ArrayInput).items if core.is_array else (plaintext,), blobs)
    if len(guest.inputs) != core.elements:
        limit = f"{core.elements}, the elements of the job"
        raise MalformedBytes(
            f"the input has {len(guest.inputs)} items, which differs from the number of elements in the array job",
            field="items",
            limit=limit,
        )
    return guest


class ProgramKind:
    """A program is of this kind if it has this `word` and one of these `profiles`."""

    word: str
    profiles: tuple[str, ...]
    suffix: str
    """How the names of its files end."""
    is_module = False
    """Whether providers compile it as a WebAssembly module, so that a client can validate it first."""
    reads_data = False
    """Whether its guests can read data sets."""
    copies_data = False
    """Whether its engine reads all of a data set before the run."""
    has_wheels = False
    """Whether the bytes of its program are a `WheelLock`."""
    runs_in_enclave = False
    """Whether the workers of an enclave can run it."""
    is_judged = False
    """Whether a jury may judge it. The engine itself must make each run exact. A promise of the program's author is not
    enough: it could be made to take the bond of an honest member."""
    repeats_crashes = False
    """Whether its engine can repeat a crashed run, to find the fuel that it used."""
    any_engine = False
    """Whether result and fuel are the same on every engine."""
    other_engines = (
        "Members may have run different engines. Bytecode has the same result on each, unless one has a fault."
    )
    """What a receipt says if `any_engine` holds."""
    caveats: tuple[str, ...] = ()
    """What a requester has to know before paying. Quote and receipt say it."""
    differs = ""
    """Why a program is not `is_repeatable`. It continues "a container ..."."""
    has_own_prices = False
    """Whether providers name a price for the program, and not for what it uses."""
    runs_in_client = True
    """Whether its jail is good enough that a client may run a job again unasked, for a spot check."""
    instead_of_votes = ""
    """The fix for a job that asks for votes on such a program."""

    def self_tests(self) -> tuple[KnownProgram, ...]:
        """A provider runs these at each start, and offers only what has passed. They run in the pool: a kind with
        an engine of its own is tested there."""
        return ()

    def admit(self, core: JobCore) -> None:
        """Raises a UserError if a program of this kind cannot do what the job asks for."""
        self.require_options(core)

    def require_options(self, core: JobCore) -> None:
        """Raises a UserError for an option that this kind cannot honour, whatever the limits are."""
        return

    def is_repeatable(self, program: Program) -> bool:
        """Whether honest members get the same result, so that they can vote."""
        return True

    def allows_large(self, program: Program) -> bool:
        """Whether its jobs can have large files and more than 4 GiB of memory (docs/adr/jobs.md)."""
        return False

    def count_sealable(self, program: Program, output_media: str) -> int:
        """Returns how many of `program.modules`, counted from the end, a private job can encrypt. The engine must not
        write those to a disk in plaintext."""
        return 0

    def estimate_unpacking_ms(self, module: bytes) -> int:
        """Return the time that a provider gets to unpack the program after it has fetched it."""
        return 0

    def is_revised(self, program: Program) -> bool:
        """Whether the program is a container with a revised entry (`execute/containers/task.py`)."""
        return False

    def is_bare(self, program: Program) -> bool:
        """Whether the program gets its input as it is, and no files."""
        return False

    def compared(self, program: Program) -> str:
        """What a spot check compares. It is empty if honest runs may differ in everything."""
        return "exit code, output and files, byte for byte" if self.is_repeatable(program) else ""

    def difference(self, program: Program, given: ElementOutcome, known: ElementOutcome) -> str:
        """How a provider's run differs from a known one in what is `compared`, or an empty text."""
        parts = (name for name in known.__struct_fields__ if getattr(given, name) != getattr(known, name))
        return next((f"the two runs differ in their {name.replace('_', ' ')}" for name in parts), "")

    def trusted(self, program: Program, wording: Wording) -> tuple[str, ...]:
        """What the reader of a receipt has to trust because of this kind."""
        return ()

    def how_to_offer(self, program: Program, offered: Collection[str]) -> str:
        """What to do if no provider offers `program`. `offered` has the capabilities of all providers."""
        return ""

    def require_use(self, resources: Resources, stored_bytes: int) -> None:
        """Raises ContradictoryOptions if the job asks for a GPU, or if the storage is less than
        `stored_bytes`, which program, input and outputs can take."""
        if resources.gpu_units:
            raise ContradictoryOptions(
                f"the job requests {resources.gpu_units} GPU(s), but a program of kind {self.word} cannot use one",
                field="gpu_units",
                limit="0",
                fix="do not request a GPU: only an installed function can use one, not even a container",
            )
        if 0 < resources.storage_bytes < stored_bytes:
            raise ContradictoryOptions(
                f"the job requests {resources.storage_bytes} bytes of storage, which is too little",
                field="storage_bytes",
                limit=f"at least {stored_bytes}, the maximum size of program, input and output together",
                fix=Fix("request more storage, or lower ", Options("output_bytes")),
            )

    def require_data_use(self, program: Program, *, private: bool) -> None:
        """Raises ContradictoryOptions unless a job of this program can have data sets."""
        for holds, what, fix in (
            (private, "a public job would publish the key of the data set", "omit --public"),
            (self.reads_data, f"a {self.word} program cannot read data sets", "send the files with --file or --dir"),
            (
                "files" in program.given,
                "the program cannot read a data set, because it has no access to files",
                "omit --data or --without files",
            ),
        ):
            if not holds:
                raise ContradictoryOptions(what, field="data", fix=fix)

    def blobs(self, core: JobCore) -> dict[str, Digest]:
        """The blobs that a run needs beside modules and input, by the names that errors use for them."""
        return {}

    def task(self, key: bytes, core: JobCore, guest: Guest) -> Task:
        """What a worker runs: one run, or a batch with all elements of an array."""
        program, *dependencies = guest.modules
        task = Task(
            id=key,
            module=program.code,
            digest=program.digest,
            profile=core.program.profile,
            entry=core.program.entry,
            args=core.arguments + guest.arguments,
            stdin=b"" if core.is_array else guest.inputs[0],
            limits=Limits(
                memory_bytes=core.limits.memory_bytes,
                fuel=core.limits.fuel,
                run_ms=core.limits.run_ms,
                output_bytes=core.limits.output_bytes,
                log_bytes=core.log_bytes,
                disk_bytes=core.resources.storage_bytes,
                cpu_cores=core.resources.cpu_cores,
                allows_large=self.allows_large(core.program),
                bills_crashes_by_use=guest.bills_crashes_by_use,
                engine=SECOND_ENGINE if core.program.needs_second_engine else FIRST_ENGINE,
            ),
            dependencies=tuple(dependencies),
            workspace=guest.workspace,
            blocks=guest.blocks,
            started_ms=core.started_ms,
            given=core.program.given,
            requester=core.requester if core.call is None else ALL_CALLERS,
            is_sealed=bool(core.sealed_modules),
        )
        return Batch(**msgspec.structs.asdict(task), inputs=guest.inputs) if core.is_array else task

    def left_behind(self, guest: Guest, execution: Execution) -> bytes:
        """The blob that the member keeps beside result and log, or nothing. Raises MalformedBytes."""
        return b""
