"""Program: its kind, the BLAKE3-256 digest of its bytes, its entry, and what it needs."""

from typing import Annotated, Final, Literal, get_args

import msgspec

from quorate.errors import InvalidField
from quorate.model.job_parts.mpc_plan import PLAN_BYTES_MAX
from quorate.model.protocols import Since
from quorate.model.serialization.codec import Value
from quorate.model.units import MIB, Count, Digest, Hash, Word

TIER_LIMITS = {"light": (16 * MIB, 10**8, 5_000), "full": (256 * MIB, 10**10, 30_000)}
"""Memory in bytes, fuel, run time in milliseconds."""
DEPENDENCIES_MAX = 16
GivenWord = Literal["clock", "environment", "files", "random"]
GIVEN: tuple[GivenWord, ...] = get_args(GivenWord)
ShownProgram = Annotated[bytes, msgspec.Meta(max_length=PLAN_BYTES_MAX)]
"""The bytes of a program that others than its members have to check."""
BYTECODE = "bytecode"
RUNTIME = "runtime"
"""The kind of programs that providers install beforehand. An offer names each by the beginning of its digest."""
CONTAINER = "container"
PINNED_CONTAINER = "pinned_container"
NATIVE = "native"
FUNCTION = "function"
REPEATABLE: Final = "repeatable"
LINKED = "wasm:linked"
"""An offer has this capability if its machine has run a program of several modules in the self-test."""
FIRST_ENGINE, SECOND_ENGINE = 1, 2
"""The versions of the WebAssembly engine. The second runs all that the first runs, with the same results, and more."""
RUNS_SECOND_ENGINE = "wasm:engine-2"
"""An offer has this capability if its machine has shown all vectors of the second engine in the self-test."""


class Program(Value, frozen=True, tag="program"):
    """`kind` is a word of the registry in `execute/kinds/`, or of a newer one. `profile` is the set of imports that a
    WASM module may have; contracts have the profile `contract`. `wasm_tier` is the class of limits that the program
    declares. `dependencies` has the digests of all other modules that the program needs, directly or indirectly,
    sorted. `given` is what the program may use beside its arguments and its three streams. The `entry` of a
    container is its processor. Its profile is `repeatable` if the requester says that every run gives the same
    bytes. The bytes and the `entry` of a function are its name. Its profile is `repeatable` if members vote on it.
    It `needs_second_engine` if it is a component, or if a module has features that the first engine lacks."""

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
        """Whether it is a function on which members vote."""
        return bool(self.function) and self.profile == REPEATABLE

    @property
    def may_split(self) -> bool:
        """Whether its author can make honest members vote differently."""
        return self.kind in (CONTAINER, PINNED_CONTAINER, NATIVE)

    @property
    def has_fine_time(self) -> bool:
        """Whether claims round its processor time in small steps. Receipts of older kinds promise a power of two."""
        return self.kind == NATIVE

    @property
    def capabilities(self) -> tuple[str, ...]:
        """The capabilities that an offer needs to run this program. One machine runs all bytecode, deployed or not."""
        tier = () if self.wasm_tier == "none" else (f"tier:{self.wasm_tier}",)
        which = {RUNTIME: self.digest.hex()[:16], BYTECODE: "contract"}
        which |= dict.fromkeys((CONTAINER, PINNED_CONTAINER, FUNCTION, NATIVE), self.entry)
        needed = [f"{self.kind}:{which.get(self.kind, self.profile)}", *tier]
        if self.dependencies:
            needed.append(LINKED)
        if self.needs_second_engine:
            needed.append(RUNS_SECOND_ENGINE)
        return tuple(needed)
