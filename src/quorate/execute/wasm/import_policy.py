"""Defines the profiles: which imports a module may have, and how it is started. Any other import is refused.

`pure` (the default) imports only functions of dependencies (see `link_check`), which a command may also do. An exported
`_initialize` is called first. The entry function (default name `run`) has one of two forms:
- buffer: `run(pointer: i32, length: i32) -> i64`, with the exports `memory` and `alloc(length: i32) -> i32`. The input
  is written at the address that `alloc` returns. `run` returns the output's `pointer << 32 | length`, unsigned.
- value: `run() -> (number...)`. It has no input. The output is the results in order, little-endian, 4 or 8 bytes each.

`command` is deterministic WASI preview 1. It starts at `_start: () -> ()`, with arguments, standard streams and an exit
code. A command may import every WASI function, because Go and Python import more than they use. The job's `given` lists
what it may actually use: a clock, an environment, files, random numbers. Any other call ends the run.

A component is also a command, with the interfaces of WASI 0.2 (`components.interfaces`).
"""

from __future__ import annotations

from quorate.errors import ForbiddenImport, InvalidField, MalformedModule, MissingEntry
from quorate.execute.engine import COMMAND, PROFILES, PURE, Task
from quorate.execute.wasm.components.interfaces import check_command, interface_of, need_of
from quorate.execute.wasm.link_check import foreign_imports
from quorate.execute.wasm.sections import NUMBERS_FORMAT, FunctionType, Outline
from quorate.execute.wasm.wasi.abi import CALL_NEEDS, CALL_SIGNATURES, MODULE
from quorate.model.program import GIVEN, GivenWord

ENTRY_DEFAULT = {PURE: "run", COMMAND: "_start"}
BUFFER_ENTRY = FunctionType(("i32", "i32"), ("i64",))
ALLOC = FunctionType(("i32",), ("i32",))
NOTHING = FunctionType((), ())  # the type of a function without parameters or results
NUMBERS = frozenset(NUMBERS_FORMAT)  # the names of the numeric value types
ARGUMENTS_MAX = 1_024
ARGUMENT_BYTES_MAX = 65_536


def entry_of(task: Task) -> str:
    return task.entry or ENTRY_DEFAULT[task.profile]


def takes_buffer(outline: Outline, entry: str) -> bool:
    return outline.function_named(entry) == BUFFER_ENTRY


def given_for(outline: Outline) -> tuple[GivenWord, ...]:
    """Return the facilities, such as a clock or files, that the module's imports can use."""
    needs = {CALL_NEEDS.get(item.name) for item in outline.imports if item.module == MODULE}
    if outline.is_component:
        needs = {need_of(interface_of(item.module)) for item in outline.imports}
    return tuple(word for word in GIVEN if word in needs)


def admit(outline: Outline, task: Task) -> None:
    """Raise a UserError if this module cannot run as this task."""
    check_program(outline, task.profile, task.entry)
    entry = entry_of(task)
    if task.profile == PURE:
        if task.args:
            raise InvalidField(
                "the job passes command-line arguments, but the pure profile takes no arguments",
                field="args",
                fix="use the command profile",
            )
        if task.stdin and not takes_buffer(outline, entry):
            raise InvalidField(
                f"the function {entry} takes no input, but the job has one",
                field="input",
                fix=f"export {entry} as {BUFFER_ENTRY}",
            )
    _check_arguments(task.args)


def check_program(outline: Outline, profile: str, entry: str = "") -> None:
    """Run the checks of `admit` that need no input. The client calls this before it encrypts anything."""
    if profile not in PROFILES:
        raise InvalidField(
            f"{profile!r} is not a known profile (a way to run a WebAssembly program)",
            field="profile",
            limit=", ".join(PROFILES),
        )
    if outline.is_component:
        _check_component(outline, profile, entry)
    elif profile == PURE:
        _check_pure(outline, entry or ENTRY_DEFAULT[PURE])
    else:
        _check_command(outline, entry or ENTRY_DEFAULT[COMMAND])


def _check_component(outline: Outline, profile: str, entry: str) -> None:
    check_command(outline)
    if profile != COMMAND or entry not in ("", ENTRY_DEFAULT[COMMAND]):
        raise InvalidField(
            "a component runs only as a command, from its export wasi:cli/run",
            field="entry" if profile == COMMAND else "profile",
            fix="name no entry and no profile",
        )


def _check_pure(outline: Outline, entry: str) -> None:
    for item in foreign_imports(outline):
        fix = "use the command profile" if item.module == MODULE else "build the module without imports"
        raise ForbiddenImport(
            f"the pure profile grants no imports, but the module imports {item.module}.{item.name}",
            field="module",
            fix=fix,
        )
    signature = _entry(outline, entry)
    if signature == BUFFER_ENTRY:
        if outline.function_named("alloc") != ALLOC:
            raise MissingEntry(
                "an entry that takes input needs `alloc`, a function that the WebAssembly module must export to "
                "reserve memory for the input",
                field="module",
                fix=f"export alloc as {ALLOC}",
            )
        _check_memory(outline)
    elif signature.params or not NUMBERS.issuperset(signature.results):
        raise MissingEntry(
            f"the entry function {entry} has the type {signature}, which is not supported",
            field="entry",
            limit=f"{BUFFER_ENTRY} or () -> (numbers)",
        )


def _check_command(outline: Outline, entry: str) -> None:
    for item in foreign_imports(outline):
        if item.module != MODULE or item.name not in CALL_SIGNATURES:
            raise ForbiddenImport(
                f"the command profile does not grant {item.module}.{item.name}",
                field="module",
                fix="build it for WASI preview 1, without threads: GOOS=wasip1 in Go, wasm32-wasip1 in Rust and C",
            )
        if item.signature != CALL_SIGNATURES[item.name]:
            raise MalformedModule(
                f"the WebAssembly module's import {item.module}.{item.name} has the wrong type for this WASI function",
                field="module",
            )
    if _entry(outline, entry) != NOTHING:
        raise MissingEntry(f"the entry function {entry} has the wrong type", field="entry", limit=str(NOTHING))
    _check_memory(outline)


def _entry(outline: Outline, entry: str) -> FunctionType:
    signature = outline.function_named(entry)
    if signature is None:
        functions = [name for name, (kind, _) in outline.exports.items() if kind == "func"]
        shown = ", ".join(name[:40] for name in functions[:5]) or "no functions"
        raise MissingEntry(f"the module does not export {entry[:80]!r}", field="entry", fix=f"it exports {shown}")
    return signature


def _check_memory(outline: Outline) -> None:
    if outline.exports.get("memory", ("", 0))[0] != "memory":
        raise MissingEntry("the module does not export its memory", field="module", fix="export it as `memory`")


def _check_arguments(args: tuple[str, ...]) -> None:
    if len(args) > ARGUMENTS_MAX or sum(len(item.encode()) + 1 for item in args) > ARGUMENT_BYTES_MAX:
        limit = f"{ARGUMENTS_MAX} arguments, {ARGUMENT_BYTES_MAX} bytes"
        raise InvalidField("the job's arguments are too many or too long", field="args", limit=limit)
    if any("\0" in item for item in args):
        raise InvalidField("an argument contains a NUL byte", field="args")
