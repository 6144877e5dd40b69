"""Turns a WebAssembly module into a job's program: its profile, entry point and dependencies. A module that providers
would reject is rejected here, before anything is sealed or sent."""

from __future__ import annotations

from collections.abc import Mapping
from functools import lru_cache
from pathlib import Path
from typing import TYPE_CHECKING, Literal

import msgspec

from quorate import errors
from quorate.client.drafting.input_sources import module_of
from quorate.crypto.digests import blob_digest
from quorate.execute.wasm.compile_limits import DEFAULT, GuardLimits, inspect, inspect_together
from quorate.execute.wasm.import_policy import BUFFER_ENTRY, ENTRY_DEFAULT, check_program, given_for, takes_buffer
from quorate.execute.wasm.link_check import foreign_imports, link_order
from quorate.execute.wasm.sections import Outline
from quorate.execute.wasm.wasi.abi import MODULE
from quorate.model.program import SECOND_ENGINE, Program
from quorate.model.units import Digest

if TYPE_CHECKING:
    from quorate.execute.wasm.wasmtime_engine import WasmtimeEngine

ARGUMENT_BYTES_MAX = 32 << 10


@lru_cache(maxsize=2)
def _engine(guard: GuardLimits) -> WasmtimeEngine:
    from quorate.execute.wasm.wasmtime_engine import WasmtimeEngine

    return WasmtimeEngine(guard)


def outline_of(module: bytes, name: str, guard: GuardLimits = DEFAULT) -> Outline:
    """Validate a module as a provider does, without compiling it, and return its outline. Errors name field `name`."""
    try:
        return _engine(guard).validate(module)
    except (errors.NotWasm, errors.MalformedModule, errors.TooLarge, errors.ForbiddenImport) as error:
        error.field = name
        cut = "build it again, or copy it again if it was cut short"
        error.fix = error.fix or (cut if isinstance(error, errors.MalformedModule) else "build a smaller module")
        raise


def linked(program: Program, outline: Outline, dependencies: Mapping[Digest, bytes]) -> Program:
    """Return the program with its dependencies. It needs version 2 of the WebAssembly engine (`SECOND_ENGINE`) if any
    of its modules does. Raises a UserError if they cannot be linked."""
    outlines = {digest: outline_of(code, "dependency") for digest, code in dependencies.items()}
    link_order(program.digest, outline, outlines)
    if outlines:
        inspect_together((outline, *outlines.values()))
    is_newer = any(found.engine == SECOND_ENGINE for found in (outline, *outlines.values()))
    return msgspec.structs.replace(program, dependencies=tuple(sorted(dependencies)), needs_second_engine=is_newer)


def program_of(module: bytes, outline: Outline, entry: str, tier: Literal["none", "light", "full"]) -> Program:
    """Return the program for a module, without its dependencies. Raises ForbiddenImport or MissingEntry."""
    profile = _profile(outline)
    check_program(outline, profile, entry)
    return Program(
        kind="wasm",
        digest=blob_digest(module),
        size_bytes=len(module),
        profile=profile,
        entry=entry or ENTRY_DEFAULT[profile],
        wasm_tier=tier,
        dependencies=(),
        given=given_for(outline),
        needs_second_engine=outline.engine == SECOND_ENGINE,
    )


def is_command(module: bytes) -> bool:
    return _profile(outline_of(module, "program")) == "command"


def has_function(path: Path, name: str) -> bool:
    """Return whether the file is a module that exports the function `name` and is not a WASI command. Such a module
    takes no command-line arguments, so `name` can only mean the function."""
    if path.suffix.lower() not in (".wasm", ".wat") or not name.isidentifier() or not path.is_file():
        return False
    try:
        outline = inspect(module_of(path, "program"))
    except errors.UserError:
        return False  # the error is reported later, when the job is built
    return _profile(outline) == "pure" and outline.function_named(name) is not None


def _profile(outline: Outline) -> Literal["pure", "command"]:
    """Return `command` for a WASI program, and `pure` otherwise. Imports from dependencies are ignored, and
    `check_program` later rejects imports that the profile does not allow."""
    imports = foreign_imports(outline)
    if outline.is_component or any(item.module == MODULE for item in imports):
        return "command"
    if imports or outline.function_named("run") is not None:
        return "pure"
    return "command" if outline.function_named("_start") is not None else "pure"


def check_use(program: Program, outline: Outline, has_input: bool, arguments: tuple[str, ...], has_files: bool) -> None:
    """Raise a UserError if the program cannot accept the input, the arguments or the files."""
    if program.profile == "pure" and has_files:
        raise errors.ContradictoryOptions(
            "the job has files, but a WebAssembly module without imports cannot read files",
            field="files",
            fix="build the program as a WASI command",
        )
    if program.profile == "pure" and has_input and not takes_buffer(outline, program.entry):
        raise errors.InvalidField(
            f"the job has an input, but the export {program.entry} takes no input",
            field="input",
            fix=f"export {program.entry} as {BUFFER_ENTRY}",
        )
    if program.profile == "pure" and arguments:
        raise errors.ContradictoryOptions(
            "a module without imports (the pure profile) takes no arguments",
            field="arguments",
            fix="build the program as a WASI command",
        )
    if len(arguments) > 64 or sum(len(item.encode()) for item in arguments) > ARGUMENT_BYTES_MAX:
        raise errors.InvalidField(
            "the program's arguments are too many or too long",
            field="arguments",
            limit=f"64 arguments, {ARGUMENT_BYTES_MAX} bytes",
            fix="pass the data as the job's input",
        )
    if any("\0" in item for item in arguments):
        raise errors.InvalidField(
            "an argument contains a NUL byte", field="arguments", fix="pass the data as the job's input"
        )
    if not program.entry or len(program.entry) > 128:
        raise errors.MissingEntry(
            f"the entry name {program.entry[:40]!r} is empty or too long",
            field="entry",
            limit="1 to 128 characters",
            fix="specify a function that the module exports",
        )
