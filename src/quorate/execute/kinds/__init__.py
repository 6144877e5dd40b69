"""The kinds of programs, with one module for each. To add a kind, write its module and add it to `KINDS`.

`Program.kind` may be any word, so that a ledger can hold the money for jobs of kinds that it cannot run. Every client
loads all of these modules, so they import large dependencies only inside the methods that need them.
"""

from __future__ import annotations

from quorate.errors import InvalidField
from quorate.execute.kind import ProgramKind
from quorate.execute.kinds.container import ContainerKind, PinnedContainerKind
from quorate.execute.kinds.contract import BytecodeContractKind, BytecodeFunctionKind, WasmContractKind
from quorate.execute.kinds.function import FunctionKind
from quorate.execute.kinds.model import ModelKind
from quorate.execute.kinds.native import NativeKind
from quorate.execute.kinds.plan import PlanKind
from quorate.execute.kinds.runtime import RuntimeKind
from quorate.execute.kinds.wasm import WasmKind
from quorate.model.job import Job
from quorate.model.program import Program
from quorate.model.units import Digest

KINDS: tuple[ProgramKind, ...] = (
    WasmKind(),
    BytecodeContractKind(),
    BytecodeFunctionKind(),
    WasmContractKind(),
    RuntimeKind(),
    ContainerKind(),
    PlanKind(),
    ModelKind(),
    FunctionKind(),
    NativeKind(),
    PinnedContainerKind(),
)
_ON_ANY_ENGINE = frozenset(kind.word for kind in KINDS if kind.any_engine)


def kind_of(program: Program) -> ProgramKind:
    """Return the program's kind. For an unknown kind or profile, raise InvalidField with the known ones."""
    for kind in KINDS:
        if kind.word == program.kind and program.profile in kind.profiles:
            return kind
    if profiles := [profile for kind in KINDS if kind.word == program.kind for profile in kind.profiles]:
        raise InvalidField(
            f"this kind of program has no profile {program.profile}",
            field="profile",
            limit=f"{', '.join(profiles)}, for {program.kind}",
        )
    words = ", ".join(sorted({kind.word for kind in KINDS}))
    raise InvalidField(
        f"programs of kind {program.kind!r} are not supported",
        field="kind",
        limit=words,
        fix="choose one of the listed kinds",
    )


def agreed_engine(word: str, engine: str) -> str:
    """Return the engine that all members must share for the kind `word`: `engine`, or "" if any engine will do."""
    return "" if word in _ON_ANY_ENGINE else engine


def blobs_of(job: Job, number: int = 0) -> tuple[tuple[str, Digest], ...]:
    """Return (field name, digest) of each blob that member `number` needs, or that any member needs if it is 0."""
    program = job.core.program
    module, *dependencies = job.core.module_blobs
    return (
        ("program", module),
        *(("dependencies", digest) for digest in dependencies),
        *kind_of(program).blobs(job.core).items(),
        *(("input", digest) for digest in ((job.input_of(number),) if number else job.inputs)),
    )


def is_revised(program: Program) -> bool:
    """Return whether the program is a container of version 2 or later, which may have a large image."""
    return kind_of(program).is_revised(program)


def is_v3_container(program: Program) -> bool:
    """Return whether the program is a container of version 3 or later, which may have large files and data sets."""
    return is_revised(program) and kind_of(program).allows_large(program)
