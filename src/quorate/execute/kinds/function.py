"""Functions: the program is only a name. Providers have installed its code, and `execute/functions/` runs it."""

from __future__ import annotations

from collections.abc import Collection

import msgspec

from quorate.errors import ContradictoryOptions, InexactFunction, InvalidField
from quorate.execute.engine import PURE, Task
from quorate.execute.kind import Guest, ProgramKind
from quorate.model.job import JobCore
from quorate.model.job_parts.resources import Resources
from quorate.model.program import FUNCTION, REPEATABLE, Program
from quorate.model.runs.output import ElementOutcome

NAMED = "The program is a function that its provider has installed. Name and build are that provider's word."
METERED = (
    "A function is billed by what its provider reports: seconds, bytes, and processor time as fuel. No instruction is "
    "counted. The limits of the job bound the bill."
)


class FunctionKind(ProgramKind):
    """An installed function, whose *build* is its files' digest. Loading tests it, so this kind has no self-test."""

    word = FUNCTION
    slot_group = "warm workers"
    suffix = ".txt"
    has_own_prices = True
    profiles = (PURE, REPEATABLE)
    other_engines = "Nobody has voted on the result, so the provider could use any build of the function."
    caveats = (NAMED, METERED)
    differs = "that is not exact gives results that depend on the machine"  # completes "a function ..."
    instead_of_votes = "--proof spot; for an exact function, the profile repeatable"

    def require_options(self, core: JobCore) -> None:
        from quorate.execute.functions.task import function_program

        program = core.program
        if program != msgspec.structs.replace(function_program(program.entry), profile=program.profile):
            fix = "use the function's name as the program's bytes and entry, and omit tier, dependencies and given"
            raise InvalidField(
                f"the job's program does not match the function {program.entry}", field="program", fix=fix
            )
        if core.is_array:
            raise ContradictoryOptions(
                "a function has one input, so it cannot run as an array job",
                field="array",
                fix="send many files with --dir",
            )
        if core.resources.gpu_units and program.needs_one_build:
            raise ContradictoryOptions(
                "results of a GPU are never exact, so providers cannot vote on them",
                field="gpu_units",
                fix="do not request a GPU",
            )

    def require_use(self, resources: Resources, stored_bytes: int) -> None:
        if resources.gpu_units > 1:
            raise ContradictoryOptions("a function can use at most one GPU", field="gpu_units", fix="request 1 GPU")
        super().require_use(msgspec.structs.replace(resources, gpu_units=0), stored_bytes)

    def is_repeatable(self, program: Program) -> bool:
        return program.profile == REPEATABLE

    def compared(self, program: Program) -> str:
        if self.is_repeatable(program):
            return "exit code and output, byte for byte"
        return "exit code and output; floats in a text or a .npy may be off by a thousandth of the largest"

    def difference(self, program: Program, given: ElementOutcome, known: ElementOutcome) -> str:
        """Describe the difference, within tolerance. Raise InexactFunction if the outputs cannot be compared."""
        from quorate.execute.functions.tolerance import are_alike, has_rule

        if not self.is_repeatable(program):
            if are_alike(given.output, known.output):
                given = msgspec.structs.replace(given, output=known.output)
            elif given.status == known.status and not has_rule(known.output):
                raise InexactFunction(f"{program.entry} is not exact, and only text and floats can be compared roughly")
        return super().difference(program, given, known)

    def how_to_offer(self, program: Program, offered: Collection[str]) -> tuple[str, str]:
        return f"no provider sells function {program.entry}", f"quorate function add {program.entry} on a provider"

    def task(self, key: bytes, core: JobCore, guest: Guest) -> Task:
        from quorate.execute.functions.task import FunctionTask

        self.require_options(core)  # do not rely on the requester's node to have checked
        usual = msgspec.structs.asdict(super().task(key, core, guest))
        return FunctionTask(**usual, engine=guest.engine, needs_gpu=bool(core.resources.gpu_units))
