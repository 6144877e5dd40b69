"""The base class for kinds of program. A kind defines what a provider needs for a run, and the self-tests for it.

`ProgramKind` describes the simplest kind: a program that reads its input and keeps no state. Each module in
`execute/kinds/` overrides what differs. Other code calls these methods, and never branches on the kind's name.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from typing import TYPE_CHECKING, NamedTuple

import msgspec

from quorate.errors import ContradictoryOptions, Fix, MalformedBytes, Options
from quorate.execute.engine import Batch, BlockSource, Execution, Limits, Module, Task
from quorate.model.buying import STOPPABLE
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
"""The shared requester id of contract calls, which are public and so may share workers. No real id is this short."""


class KnownProgram(NamedTuple):
    """A self-test with a known result. If `is_right` accepts its output, the machine has the capability `word`."""

    word: str
    task: Task
    is_right: Callable[[bytes], bool]


class Guest(NamedTuple):
    """The data that a run needs besides the job: the modules (main module first), the input of each element, the
    content of the kind's extra `blobs`, and the workspace and arguments of a `RunInput`."""

    modules: tuple[Module, ...]
    inputs: tuple[bytes, ...]
    blobs: dict[str, bytes]
    workspace: Workspace = NO_WORKSPACE
    arguments: tuple[str, ...] = ()
    blocks: BlockSource | None = None
    trio: Trio | None = None  # for a job on secret shares: its three members
    engine: str = ""
    """The engine version in the agreement, if all members must use the same version."""
    bills_crashes_by_use: bool = False
    is_single_run: bool = False
    """Whether the job's proof method compares the result with that of no other run."""

    @property
    def run_input(self) -> RunInput:
        return RunInput(self.workspace, self.arguments, self.inputs)


def guest_of(core: JobCore, plaintext: bytes, modules: tuple[Module, ...], blobs: dict[str, bytes]) -> Guest:
    """Build a job's `Guest` from its decrypted input. `core` is the job's signed description. Raise MalformedBytes if
    the input's format or number of elements differs from what the job declares."""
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
    if bool(guest.workspace.vote_on) != core.votes_on_files:  # or the receipt would misstate what the vote covered
        raise MalformedBytes("the job and its input differ on whether the vote is on named files", field="vote_on")
    segment = guest.workspace.segment
    if (segment.number if segment else 0) != core.segment:  # or the receipt would misstate its place in a chain
        raise MalformedBytes("the job and its input differ on the number of the segment", field="segment")
    return guest


def build_segment_refusal(what: str) -> ContradictoryOptions:
    """Return the error for a job that cannot be a segment of a chain. `what` names such a job."""
    fix = Fix("omit ", Options("checkpoint_exit_code"))
    return ContradictoryOptions(f"{what} cannot run in segments", field="checkpoint_exit_code", fix=fix)


class ProgramKind:
    """A kind of program. A program belongs to it if its kind name is `word` and its profile is one of `profiles`."""

    word: str
    profiles: tuple[str, ...]
    suffix: str
    """The file name extension of such programs."""
    is_module = False
    """Whether providers compile it as a WebAssembly module, so that a client can validate it first."""
    reads_data = False
    """Whether such programs can read data sets."""
    copies_data = False
    """Whether its engine reads all of a data set before the run."""
    runs_image = False
    """Whether the program is a container image."""
    has_pins = True
    """Whether a run sees the same clock, random numbers and order of directory entries on every machine."""
    allows_named_votes = False
    """Whether a job can limit the vote to the files that it names."""
    allows_segments = False
    """Whether its engine can return the whole state of a chain."""
    has_wheels = False
    """Whether the program's bytes are a `WheelLock`."""
    runs_in_enclave = False
    """Whether the workers of an enclave can run it."""
    is_judged = False
    """Whether a jury may rerun it in a dispute. This requires that the engine enforces determinism. If only the author
    promised it, a nondeterministic program could be used to take the bond of an honest member."""
    repeats_crashes = False
    """Whether its engine can repeat a crashed run, to find the fuel that it used."""
    slot_group = ""
    """Kinds of one group share a provider's slots. The default is the group of the WebAssembly workers."""
    any_engine = False
    """Whether result and fuel are the same on every engine."""
    other_engines = (
        "Members may have run different engines. Bytecode has the same result on each, unless one has a fault."
    )
    """The note that a receipt includes if `any_engine` is true."""
    caveats: tuple[str, ...] = ()
    """Warnings that a requester must see before paying. The quote and the receipt include them."""
    differs = ""
    """The reason why results can vary. It completes a sentence that begins with the kind, such as "a container ..."."""
    has_own_prices = False
    """Whether providers set a price per program, instead of charging for the resources used."""
    runs_in_client = True
    """Whether its jail is safe enough for a client to rerun a job as a spot check without asking the user."""
    instead_of_votes = ""
    """The fix to suggest when a job requests a vote on a program that is not repeatable."""

    def self_tests(self) -> tuple[KnownProgram, ...]:
        """Return the tests that a provider runs in its worker pool at startup. It offers only the capabilities that
        pass. A kind with its own engine is tested by that engine instead."""
        return ()

    def admit(self, core: JobCore) -> None:
        """Raise a UserError if a program of this kind cannot do what the job requests."""
        self.require_options(core)

    def require_options(self, core: JobCore) -> None:
        """Raise a UserError for an option that this kind cannot honour, regardless of the limits."""
        return

    def require_vote_scope(self, core: JobCore) -> None:
        """Raise ContradictoryOptions if the job limits the vote to named files, but cannot."""
        if core.votes_on_files and (core.is_array or not self.allows_named_votes):
            raise ContradictoryOptions(
                "only a single run of a container or of a native script can be voted on by its files",
                field="vote_on",
                fix=Fix("omit ", Options("vote_on")),
            )

    def has_unchecked_ending(self, core: JobCore) -> bool:
        """Return whether a member can deliver, outside the vote, what a run has left when it is stopped at a limit.

        With a privacy option, an unfinished run is not paid by its use, and the size of its files is a secret.
        """
        return self.allows_named_votes and not (core.is_array or core.segment or core.privacy)

    def require_segment_support(self, core: JobCore) -> None:
        """Raise ContradictoryOptions if the job is a segment of a chain, but its run could not pass on its files."""
        if not core.segment:
            return
        for is_given, what in (
            (core.privacy, f"a job with privacy {','.join(core.privacy)}"),  # its claim has no link
            (not self.allows_segments, f"a program of the kind {self.word}"),
            (core.is_array, "an array"),
            (self.is_bare(core.program) or "files" not in core.program.given, "a program without access to files"),
            (core.buy and core.buy.hold == STOPPABLE, "a job that can be preempted"),
        ):
            if is_given:
                raise build_segment_refusal(what)

    def is_repeatable(self, program: Program) -> bool:
        """Return whether honest members get the same result, so that they can vote."""
        return True

    def allows_large(self, program: Program) -> bool:
        """Return whether jobs can have large files and more than 4 GiB of memory (docs/adr/jobs.md)."""
        return False

    def count_sealable(self, program: Program, output_media: str) -> int:
        """Return how many of `program.modules`, counted from the end, a private job can encrypt. An engine that has to
        unpack them keeps them in cache entries that `packages/idle_entries.py` deletes."""
        return 0

    def estimate_unpacking_ms(self, module: bytes) -> int:
        """Return the time that a provider gets to unpack the program after it has fetched it."""
        return 0

    def is_revised(self, program: Program) -> bool:
        """Return whether the program is a container of version 2 or later, which may have a large image."""
        return False

    def is_bare(self, program: Program) -> bool:
        """Return whether the program gets only its raw input, and no files."""
        return False

    def compared(self, program: Program) -> str:
        """Describe what a spot check compares. Return "" if honest runs may differ in everything."""
        return "exit code, output and files, byte for byte" if self.is_repeatable(program) else ""

    def difference(self, program: Program, given: ElementOutcome, known: ElementOutcome) -> str:
        """Describe how a provider's result differs from the known result in the `compared` parts, or return ""."""
        parts = (name for name in known.__struct_fields__ if getattr(given, name) != getattr(known, name))
        return next((f"the two runs differ in their {name.replace('_', ' ')}" for name in parts), "")

    def trusted(self, program: Program, wording: Wording) -> tuple[str, ...]:
        """Return the extra trust assumptions that a receipt lists for this kind."""
        return ()

    def how_to_offer(self, program: Program, offered: Collection[str]) -> tuple[str, str] | None:
        """Return why no provider offers `program`, and the fix. `offered` holds all providers' capabilities."""
        return None

    def require_use(self, resources: Resources, stored_bytes: int) -> None:
        """Raise ContradictoryOptions if the job requests a GPU, or less storage than `stored_bytes`, which is the
        maximum size of program, input and output together."""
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
        """Raise ContradictoryOptions unless a job of this program can have data sets."""
        for holds, message, fix in (
            (private, "a public job would publish the key of the data set", "omit --public"),
            (self.reads_data, f"a {self.word} program cannot read data sets", "send the files with --file or --dir"),
            (
                "files" in program.given,
                "the program cannot read a data set, because it has no access to files",
                "omit --data or --without files",
            ),
        ):
            if not holds:
                raise ContradictoryOptions(message, field="data", fix=fix)

    def blobs(self, core: JobCore) -> dict[str, Digest]:
        """Return the blobs that a run needs besides modules and input, keyed by their names in error messages."""
        return {}

    def task(self, key: bytes, core: JobCore, guest: Guest) -> Task:
        """Build the task for a worker: one run, or a batch with all elements of an array."""
        self.require_vote_scope(core)  # do not rely on the requester's node to have checked
        self.require_segment_support(core)
        program, *dependencies = guest.modules
        # A sandbox is stopped by the clock, and WebAssembly at the same instruction everywhere.
        is_sandboxed = self.allows_named_votes
        keeps_files = bool(guest.workspace.tree) and (self.has_unchecked_ending(core) or not is_sandboxed)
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
                scratch_bytes=min(core.scratch_bytes, core.resources.storage_bytes or core.scratch_bytes),
                cpu_cores=core.resources.cpu_cores,
                allows_large=self.allows_large(core.program),
                bills_crashes_by_use=guest.bills_crashes_by_use,
                engine=SECOND_ENGINE if core.program.needs_second_engine else FIRST_ENGINE,
                returns_files_at_limit=guest.is_single_run if core.segment else keeps_files,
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
        """Return the extra blob that a member stores with the result and log, or b"". May raise MalformedBytes."""
        return b""
