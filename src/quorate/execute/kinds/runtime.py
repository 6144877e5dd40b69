"""Scripts for an installed runtime, which is the job's program; the script is a job file. See `execute/runtimes/`."""

from __future__ import annotations

from collections.abc import Collection

import msgspec

from quorate.errors import ContradictoryOptions, InvalidField
from quorate.execute.engine import COMMAND, Task
from quorate.execute.kind import Guest, KnownProgram, ProgramKind
from quorate.execute.runtimes.published import SCRIPT_ENTRY, runtime_of
from quorate.model.job import JobCore
from quorate.model.program import GIVEN, RUNTIME, Program
from quorate.model.runs.workspace import RUN_INPUT
from quorate.model.sentences.sentence_wording import Wording


class RuntimeKind(ProgramKind):
    word = RUNTIME
    is_judged = True  # a jury may rerun it in a dispute
    repeats_crashes = True  # a crashed run can be repeated to find the fuel that it used
    suffix = ".py"
    reads_data = True
    allows_segments = True
    runs_in_enclave = True
    profiles = (COMMAND,)

    def self_tests(self) -> tuple[KnownProgram, ...]:
        """Return no tests, because a runtime is tested when it is installed."""
        return ()

    def task(self, key: bytes, core: JobCore, guest: Guest) -> Task:
        """Build a task without module bytes, which makes the pool use an installed runtime."""
        self.require_options(core)  # do not rely on the requester's node to have checked
        return msgspec.structs.replace(super().task(key, core, guest), module=b"", entry=SCRIPT_ENTRY)

    def trusted(self, program: Program, wording: Wording) -> tuple[str, ...]:
        return (wording.say("runtime", entry=ascii(program.entry[:40]), digest=program.digest.hex()[:16]),)

    def how_to_offer(self, program: Program, offered: Collection[str]) -> tuple[str, str] | None:
        known = runtime_of(program.digest)
        return (f"no provider has the runtime {known.name}", f"quorate runtime add {known.name}") if known else None

    def require_options(self, core: JobCore) -> None:
        if withheld := [word for word in GIVEN if word not in core.program.given]:
            raise ContradictoryOptions(
                f"Python needs {withheld[0]}, so a script cannot run without it", field="without", fix="omit --without"
            )
        known = runtime_of(core.program.digest)
        if known is not None and core.program != known.program:
            fix = "omit entry, tier and dependencies"
            raise ContradictoryOptions(
                f"the runtime {known.name} runs only as published, but the job changes its entry, tier or dependencies",
                field="program",
                fix=fix,
            )

    def admit(self, core: JobCore) -> None:
        program = core.program
        if core.input_media != RUN_INPUT:
            raise InvalidField(
                "the job has no script", field="workspace", fix="specify which of the job's files is the script"
            )
        known = runtime_of(program.digest)
        if known is not None and core.limits.memory_bytes < known.runtime.memory_bytes_min:
            raise InvalidField(
                f"the job's memory limit of {core.limits.memory_bytes >> 20} MiB is too low for its runtime",
                field="memory_bytes",
                limit=f"at least {known.runtime.memory_bytes_min >> 20} MiB for the runtime {known.name}",
                fix="increase the memory limit",
            )
