"""Reads the parts of a module that only contracts need: custom sections by name, and exported constants.

Source: WebAssembly core specification 2.0, sections 5.5.3 (custom sections), 5.5.9 (globals) and 5.4.9 (expressions).
"""

from __future__ import annotations

from typing import Final, NamedTuple

from quorate.errors import MalformedModule
from quorate.execute.contract_wasm import abi
from quorate.execute.wasm.compile_limits import inspect
from quorate.execute.wasm.sections import MAGIC, Outline, Reader, is_component, sections_of
from quorate.language.translate.writer import uleb

_GLOBAL: Final = 6  # the id of the section of globals
_I32, _END = 0x7F, 0x0B
_I32_CONST, _I64_CONST, _GLOBAL_GET, _REF_NULL, _REF_FUNC, _VECTOR = 0x41, 0x42, 0x23, 0xD0, 0xD2, 0xFD
_FIXED: Final = {0x43: 4, 0x44: 8, 0x6A: 0, 0x6B: 0, 0x6C: 0, 0x7C: 0, 0x7D: 0, 0x7E: 0, _REF_NULL: 1}
"""The operand size in bytes, for the operators of constant expressions whose operands have a fixed size."""


class Custom(NamedTuple):
    """A custom section: its start and end offsets in the module, and its contents."""

    start: int
    end: int
    contents: bytes


def is_wasm_contract(module: bytes) -> bool:
    """Return whether the module declares a contract. May raise a UserError for an invalid module."""
    if is_component(module) or abi.SECTION.encode() not in module:
        return False
    inspect(module)
    return bool(custom_sections(module, abi.SECTION))


def custom_sections(module: bytes, name: str) -> list[Custom]:
    """Return the custom sections called `name`, in order. The module must already have passed `inspect`."""
    reader = Reader(module, len(MAGIC), len(module))
    found = []
    while reader.at < reader.end:
        start, number = reader.at, reader.byte()
        size = reader.number()
        contents = reader.skip(size)
        inner = Reader(module, contents, contents + size)
        if number == 0 and inner.text() == name:
            found.append(Custom(start, inner.end, module[inner.at : inner.end]))
    return found


def with_section(module: bytes, name: str, contents: bytes) -> bytes:
    """Return `module` with all custom sections called `name` replaced by one new section at the end."""
    kept, at = b"", 0
    for section in custom_sections(module, name):
        kept, at = kept + module[at : section.start], section.end
    body = uleb(len(name)) + name.encode() + contents
    return kept + module[at:] + b"\0" + uleb(len(body)) + body


def constant(module: bytes, outline: Outline, name: str) -> int | None:
    """Return the unsigned value of the exported immutable i32 global `name`, or None if there is no such export. Raise
    MalformedModule if the export is anything else. The module must not import globals."""
    if name not in outline.exports:
        return None
    kind, index = outline.exports[name]
    constants = _constants(module) if kind == "global" else []
    value = constants[index] if index < len(constants) else None
    if value is None:
        limit = "a global of type i32 that never changes, given as a number"
        raise MalformedModule(
            f"the export {name} is not an i32 constant, as the WebAssembly module of a contract requires",
            field="module",
            limit=limit,
        )
    return value


def _constants(module: bytes) -> list[int | None]:
    """Return the value of each global, or None for a global that is mutable, not an i32, or not a literal."""
    start, end = sections_of(module).get(_GLOBAL, (0, 0))
    reader = Reader(module, start, end)
    values = []
    for _ in range(reader.count() if start else 0):
        fixed = (reader.byte(), reader.byte()) == (_I32, 0)
        value = _read_expression(reader)
        values.append(value if fixed else None)
    return values


def _read_expression(reader: Reader) -> int | None:
    """Read a constant expression. Return its value if it is a single i32 literal, else None."""
    values: list[int | None] = []
    while (operator := reader.byte()) != _END:
        if operator == _I32_CONST:
            values.append(_read_signed(reader) & 0xFFFF_FFFF)
        else:
            values.append(None)
            _step_over(reader, operator)
    return values[0] if len(values) == 1 else None


def _step_over(reader: Reader, operator: int) -> None:
    if operator in (_I64_CONST, _GLOBAL_GET, _REF_FUNC):
        reader.wide_number()
    elif operator == _VECTOR:
        reader.number()
        reader.skip(16)
    elif operator in _FIXED:
        reader.skip(_FIXED[operator])
    else:
        raise MalformedModule(
            f"the module uses the unsupported operator 0x{operator:02x} in a constant expression", field="module"
        )


def _read_signed(reader: Reader) -> int:
    """Read a signed 32-bit LEB128 integer."""
    value = shift = 0
    while shift < 35:
        byte = reader.byte()
        value |= (byte & 0x7F) << shift
        shift += 7
        if byte < 0x80:
            return value - (1 << shift) if byte & 0x40 else value
    raise MalformedModule("the WebAssembly module is malformed: an integer is too long", field="module")
