"""WebAssembly programs: a function without imports (`pure`), or a WASI `command`. `execute/wasm/` is their engine."""

from __future__ import annotations

from quorate.crypto.digests import blob_digest
from quorate.errors import ContradictoryOptions
from quorate.execute.engine import COMMAND, PURE, Module, Task
from quorate.execute.kind import SELF_TEST_LIMITS, KnownProgram, ProgramKind
from quorate.model.job import JobCore
from quorate.model.program import LINKED, Program

# (module (func (export "run") (result i32) i32.const 42))
ANSWERS = bytes.fromhex("0061736d010000000105016000017f030201000707010372756e00000a06010400412a0b")
# (module (import "wasi_snapshot_preview1" "proc_exit" (func $exit (param i32))) (memory (export "memory") 1)
#   (func (export "_start") i32.const 0 call $exit))
EXITS = bytes.fromhex(
    "0061736d0100000001080260017f0060000002240116776173695f736e617073686f745f70726576696577310970726f635f"
    "657869740000030201010503010001071302066d656d6f72790200065f737461727400010a08010600410010000b000e046e"
    "616d65010701000465786974"
)
# (module (import "blake3:<the digest of ANSWERS>" "run" (func (result i32))) (export "run" (func 0)))
HANDS_ON = bytes.fromhex(
    "0061736d010000000105016000017f024f0147626c616b65333a356165613837633031333230393263336163313662386238"
    "366164393364336536393265326566653632313034653864626162396263623162633834646166310372756e000007070103"
    "72756e0000"
)


class WasmKind(ProgramKind):
    word = "wasm"
    is_judged = True  # a jury may rerun it in a dispute
    repeats_crashes = True  # a crashed run can be repeated to find the fuel that it used
    suffix = ".wasm"
    is_module = True
    reads_data = True
    allows_segments = True
    runs_in_enclave = True
    profiles = (PURE, COMMAND)

    def self_tests(self) -> tuple[KnownProgram, ...]:
        answer = (42).to_bytes(4, "little")
        return (
            _known("wasm:pure", PURE, answer, ANSWERS),
            _known("wasm:command", COMMAND, b"", EXITS),
            _known(LINKED, PURE, answer, HANDS_ON, ANSWERS),
        )

    def count_sealable(self, program: Program, output_media: str) -> int:
        return len(program.modules)

    def is_bare(self, program: Program) -> bool:
        return program.profile == PURE

    def admit(self, core: JobCore) -> None:
        if core.program.profile == PURE and core.arguments:
            raise ContradictoryOptions(
                "a program with the profile pure accepts no arguments",
                field="arguments",
                fix="omit the arguments, or pass them as the input",
            )


def _known(word: str, profile: str, expected: bytes, module: bytes, *dependencies: bytes) -> KnownProgram:
    task = Task(
        id=b"self-test " + word.encode(),
        module=module,
        digest=blob_digest(module),
        profile=profile,
        limits=SELF_TEST_LIMITS,
        dependencies=tuple(Module(blob_digest(code), code) for code in dependencies),
    )
    return KnownProgram(word, task, lambda output: output == expected)
