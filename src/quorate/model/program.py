"""The description of a job's program: its kind, the BLAKE3-256 digest of its bytes, its entry point and its needs."""

from typing import Annotated, Final, Literal, get_args

import msgspec

from quorate.errors import InvalidField
from quorate.model.job_parts.mpc_plan import ENTRY_NEEDS, PLAN_BYTES_MAX, STUDY_ENTRY
from quorate.model.protocols import Since
from quorate.model.serialization.codec import Value
from quorate.model.units import MIB, Count, Digest, Hash, Word

TIER_LIMITS = {"light": (16 * MIB, 10**8, 5_000), "full": (256 * MIB, 10**10, 30_000)}
"""The limits of each tier of WebAssembly: memory in bytes, fuel, and run time in milliseconds."""
DEPENDENCIES_MAX = 16
GivenWord = Literal["clock", "environment", "files", "random"]
GIVEN: tuple[GivenWord, ...] = get_args(GivenWord)  # what a program can be allowed to use
ShownProgram = Annotated[bytes, msgspec.Meta(max_length=PLAN_BYTES_MAX)]
"""The bytes of a program, where parties other than the job's members have to check it."""
BYTECODE = "bytecode"  # this and the next five are kinds of program
RUNTIME = "runtime"
"""The kind of program that providers install in advance. An offer names each runtime by a prefix of its digest."""
CONTAINER = "container"
PINNED_CONTAINER = "pinned_container"
CONTAINER_KINDS = (CONTAINER, PINNED_CONTAINER)
NATIVE = "native"
PLAN = "plan"
FUNCTION = "function"
REPEATABLE: Final = "repeatable"  # a value of `Program.profile`
LINKED = "wasm:linked"
"""An offer has this capability if its machine has run a program of several modules in the self-test."""
FIRST_ENGINE, SECOND_ENGINE = 1, 2
"""The versions of the WebAssembly engine. The second supports more, and otherwise gives the results of the first."""
RUNS_SECOND_ENGINE = "wasm:engine-2"
"""An offer has this capability if its machine has passed all test vectors of the second engine in the self-test."""
CONTAINER_V3 = "v3"
"""The flag in the entry of a container that may have large files and a writable root."""
NATIVE_DISK, CONTAINER_DISK = "disk:native", "disk:container"
"""An offer has these capabilities if its machine has kept the files of such a run on disk in the self-test."""


class Program(Value, frozen=True, tag="program"):
    """The description of a job's program.

    - `kind` is a name from the registry in `execute/kinds/`, or from that of a newer release.
    - `profile` is the set of imports that a WASM module may have, or `contract`. It is `repeatable` for a container
      whose requester declares that every run gives the same bytes, and for a function on which members vote.
    - For a container, `entry` is the processor architecture. For a function, `entry` and the bytes are its name.
    - `dependencies` has the sorted digests of all other modules that the program needs, directly or indirectly.
    - `wasm_tier` is its class of limits. `given` is what it may use besides its arguments and standard streams.
    - `needs_second_engine` is set for a component, and for a module with features that the first engine lacks.
    """

    kind: Word
    digest: Hash
    size_bytes: Count
    profile: Literal["pure", "command", "repeatable", "contract"]
    entry: Word
    wasm_tier: Literal["none", "light", "full"]
    dependencies: Annotated[tuple[Hash, ...], msgspec.Meta(max_length=DEPENDENCIES_MAX)]
    given: Annotated[tuple[GivenWord, ...], msgspec.Meta(max_length=len(GIVEN))]
    needs_second_engine: Annotated[bool, Since(13)] = False

    def __post_init__(self) -> None:
        """`entry` is not empty. `dependencies` is a sorted set without the program itself. A contract has none.
        `given` is a sorted set."""
        if not self.entry:
            raise InvalidField(
                "the name of the entry function is empty", field="entry", fix="specify the exported function to call"
            )
        if tuple(sorted(set(self.dependencies))) != self.dependencies:
            raise InvalidField("the list is not a sorted set", field="dependencies", fix="list each once, in order")
        if tuple(sorted(set(self.given))) != self.given:
            raise InvalidField("the list is not a sorted set", field="given", fix="list each once, in order")
        if self.digest in self.dependencies:
            raise InvalidField(
                "the program is listed among its own dependencies",
                field="dependencies",
                fix="remove it from the dependencies",
            )
        if self.dependencies and self.profile == "contract":
            raise InvalidField(
                "a contract cannot have dependencies", field="dependencies", fix="link the modules into one program"
            )

    @property
    def modules(self) -> tuple[Digest, ...]:
        """The digest of the program, and then those of its dependencies."""
        return (self.digest, *self.dependencies)

    @property
    def function(self) -> str:
        """The name of the function that providers have installed. Empty for a program that the requester sends."""
        return self.entry if self.kind == FUNCTION else ""

    @property
    def needs_one_build(self) -> bool:
        """Whether the program is a function on which members vote, so that all must have the same build."""
        return bool(self.function) and self.profile == REPEATABLE

    @property
    def needs_study_gates(self) -> bool:
        """Whether the program is a plan that checks ranges or sorts, without the packed engine."""
        return self.kind == PLAN and self.entry == STUDY_ENTRY

    @property
    def plan_protocol(self) -> int:
        """The protocol that the entry of a plan needs, or 0."""
        return ENTRY_NEEDS[self.entry].protocol if self.kind == PLAN and self.entry in ENTRY_NEEDS else 0

    @property
    def may_split(self) -> bool:
        """Whether the program can be nondeterministic, so that honest members may vote differently."""
        return self.kind in (CONTAINER, PINNED_CONTAINER, NATIVE)

    @property
    def disk_capability(self) -> str:
        """The capability of a provider that can keep the files of such a program on disk (`JobCore.scratch_bytes`)."""
        return NATIVE_DISK if self.kind == NATIVE else CONTAINER_DISK

    @property
    def has_fine_time(self) -> bool:
        """Whether claims round the processor time in small steps. Older kinds of program round to a power of two."""
        return self.kind == NATIVE

    @property
    def capabilities(self) -> tuple[str, ...]:
        """The capabilities that an offer needs to run this program. They are the same for all bytecode."""
        tier = () if self.wasm_tier == "none" else (f"tier:{self.wasm_tier}",)
        which = {RUNTIME: self.digest.hex()[:16], BYTECODE: "contract"}
        which |= dict.fromkeys((CONTAINER, PINNED_CONTAINER, FUNCTION, NATIVE), self.entry)
        needed = [f"{self.kind}:{which.get(self.kind, self.profile)}", *tier]
        if self.dependencies:
            needed.append(LINKED)
        if self.needs_second_engine:
            needed.append(RUNS_SECOND_ENGINE)
        return tuple(needed)
