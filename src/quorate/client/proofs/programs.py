"""Turns a user's program file into the bytecode that a proof is about."""

from __future__ import annotations

import os
from collections.abc import Collection, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple, TypeAlias

from quorate.errors import BadContract, UnreadableFile, WrongArguments
from quorate.execute.contract_declaration import WASM_MAGIC
from quorate.files.saved_text import decode_text, read_bytes
from quorate.files.tilde import expanded
from quorate.language.binary import MAGIC
from quorate.language.host import Argument
from quorate.language.verify import VerifiedContract, load
from quorate.model.units import MIB

if TYPE_CHECKING:
    from quorate.execute.contract_wasm.to_bytecode.contract import ModuleTranslation
    from quorate.language.compiler.program import Line

FileOrBytes: TypeAlias = bytes | str | os.PathLike[str]
PROGRAM_BYTES_MAX = 32 * MIB
BYTECODE_SUFFIX = ".mhb"


class ProvableProgram(NamedTuple):
    """A program as bytecode. `lines` maps addresses to Python source lines, if any. `is_built` is false if the user
    supplied bytecode. `has_other_functions` is always true for a WebAssembly module."""

    binary: bytes
    contract: VerifiedContract
    lines: Mapping[int, Line] | None
    is_built: bool
    has_other_functions: bool
    translation: ModuleTranslation | None = None

    def find_missing_lengths(self, given: Collection[str]) -> dict[str, int]:
        """Return the length of a module's bytes for each parameter that follows them, and that is not `given`."""
        lengths = self.translation.lengths if self.translation else {}
        return {name: size for name, size in lengths.items() if name not in given}

    def for_run(self, arguments: Sequence[Argument], hidden: Collection[str]) -> ProvableProgram:
        """Return the program for a call whose `hidden` parameters must stay secret. It differs only for a large module,
        which is translated for the public arguments. Raises NotProvable or ProofTooLong if a module's run cannot be
        proved, and WrongArguments."""
        if self.translation is None:
            return self
        parameters = self.contract.binary.exports[0].parameters
        shown = [None if name in hidden else value for (name, _), value in zip(parameters, arguments, strict=True)]
        for (name, _), value, kind in zip(parameters, arguments, self.translation.parameter_types, strict=True):
            if kind == "i32" and isinstance(value, int) and not -(2**31) <= value < 2**31:  # the value may be hidden
                fix = "give an unsigned number from 2^31 on as that number minus 4294967296"
                raise WrongArguments("the value does not fit an i32", field=name, limit="-2^31 to 2^31 - 1", fix=fix)
        binary = self.translation.for_run(arguments, shown)
        return self if binary == self.binary else self._replace(binary=binary, contract=load(binary))


def start_of(source: FileOrBytes, field: str, bytes_max: int) -> bytes:
    """Read up to one byte more than the limit, so that the caller can detect a source that is too long."""
    if isinstance(source, bytes):
        return source[: bytes_max + 1]
    try:
        with open(expanded(source), "rb") as file:
            return file.read(bytes_max + 1)
    except OSError as error:
        raise UnreadableFile(f"{source}: {error.strerror}", field=field, fix="pass a file that you can read") from None


def name_of(source: FileOrBytes, otherwise: str) -> str:
    return otherwise if isinstance(source, bytes) else os.fspath(source)


def program_of(source: FileOrBytes, function: str, sizes: Mapping[str, int] | None = None) -> ProvableProgram:
    """Load a program as bytecode. Bytecode and WebAssembly are detected by their first bytes, and source files by their
    suffix. Of a WebAssembly module, only the code that `function` needs is translated. Its parameters take integers,
    except those for which `sizes` has a number of bytes."""
    data, path = read_bytes(source, "program", PROGRAM_BYTES_MAX), Path(name_of(source, "program"))
    if _is_module(data, path):
        return _translate(data, path, function, sizes or {})
    if data.startswith(MAGIC):
        binary, lines = data, None
    else:
        binary, lines = _compile(data, path)
    contract = load(binary)
    return ProvableProgram(binary, contract, lines, binary != data, len(contract.binary.exports) > 1)


def _is_module(data: bytes, path: Path) -> bool:
    if path.suffix.lower() in (".py", ".mha"):
        return False
    return data.startswith(WASM_MAGIC) or (path.suffix.lower() == ".wat" and not data.startswith(MAGIC))


def _translate(data: bytes, path: Path, function: str, sizes: Mapping[str, int]) -> ProvableProgram:
    from quorate.client.user_text.wasm_text import module_from_text
    from quorate.execute.contract_wasm.to_bytecode.contract import ModuleTranslation

    module = data if data.startswith(WASM_MAGIC) else module_from_text(_text(data, path).encode(), "program")
    translation = ModuleTranslation(module, function, sizes)
    binary = translation.binary
    return ProvableProgram(binary, load(binary), None, is_built=True, has_other_functions=True, translation=translation)


def _compile(data: bytes, path: Path) -> tuple[bytes, Mapping[int, Line] | None]:
    """Compile or assemble a source file. The tools are imported lazily, because checking bytecode needs neither."""
    if path.suffix.lower() == ".py":
        from quorate.language.compiler.program import compile_contract

        compiled = compile_contract(_text(data, path), path.name)
        return compiled.binary, compiled.lines
    if path.suffix.lower() == ".mha":
        from quorate.language.assembler import assemble

        return assemble(_text(data, path)), None
    limit = "a contract as .py, .mha or .mhb, or a WebAssembly module as .wasm or .wat"
    raise BadContract(f"{path} is not a kind of program whose runs can be proved", field="program", limit=limit)


def _text(data: bytes, path: Path) -> str:
    return decode_text(data, str(path), "program", BadContract)
