"""Refuses modules that would be too expensive to compile, before they reach the compiler.

Compilation cannot be metered or interrupted, and its cost can grow faster than its input: an 88 kB function of nested
blocks takes seconds. This guard limits the causes: the size of the module and of its functions, the number of
functions, the nesting depth, and tables. The worker pool's compile timeout stops whatever still takes too long.

Nesting is measured by walking the instructions. One regular expression skips each run of instructions without block
structure, so a megabyte of code costs milliseconds. The opcodes are those of the WebAssembly core specification 3.0,
section 5.4, with atomic instructions and wide arithmetic. The first engine version supports only those of 2.0, tail
calls, exceptions and relaxed SIMD.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import NamedTuple

from quorate.errors import MalformedModule, TooLarge
from quorate.execute.wasm.sections import GC_OPERANDS, TAG, Outline, Reader, outline, sections_of
from quorate.model.program import FIRST_ENGINE, SECOND_ENGINE
from quorate.model.units import MIB


class GuardLimits(NamedTuple):
    module_bytes: int = 128 * MIB
    body_bytes: int = MIB  # of one function
    functions: int = 150_000
    depth: int = 8_192
    """Go nests a block for each point at which a function can resume, so its standard library nests over 1,024."""
    imports: int = 256
    exports: int = 2_000
    tables: int = 10
    table_elements: int = 100_000
    memories: int = 24
    """Each takes 4 GiB of address space, and all must fit into `settings.ADDRESS_SPACE_WIDE_BYTES`."""
    contract: bool = False
    engine: int = SECOND_ENGINE
    """The newest version of the engine that a module may need."""


DEFAULT = GuardLimits()
FIRST = GuardLimits(engine=FIRST_ENGINE)
CONTRACTS = FIRST._replace(module_bytes=4 * MIB, body_bytes=256 * 1024, functions=20_000, depth=1_024, contract=True)
WALKED_BYTES_MAX = 256 * 1024
"""In a larger module, only functions that could nest too deeply are walked, because walking all of Python would take
six seconds. The engine rejects invalid instructions in the other functions."""

_LEB = rb"[\x80-\xff]{0,9}[\x00-\x7f]"
# Each alternative starts with a different byte, so the atomic group below can safely disable backtracking.
_COMMON = (
    rb"[\x00\x01\x05\x0a\x0f\x1a\x1b\x45-\xc4\xd1]",
    rb"[\x08\x0c\x0d\x10\x12\x20-\x26\x3f-\x42\xd0\xd2]" + _LEB,
    rb"[\x11\x13]" + _LEB + _LEB,
    rb"\x43.{4}",
    rb"\x44.{8}",
)
_FIRST_ONLY = (rb"[\x28-\x3e]" + _LEB + _LEB,)  # loads and stores in the first engine version
# loads, stores and added instructions in the second engine version
_SECOND_ONLY = (
    # If bit 6 of the alignment is set, a memory index follows.
    rb"[\x28-\x3e](?:(?=[\x40-\x7f\xc0-\xff])" + _LEB + rb")?+" + _LEB + _LEB,
    rb"[\x14\x15\xd5\xd6]" + _LEB,
    rb"[\xd3\xd4]",
)
_PLAIN = re.compile(rb"(?>" + b"|".join(_COMMON + _FIRST_ONLY) + rb")++", re.DOTALL)
_PLAIN_EXTENDED = re.compile(rb"(?>" + b"|".join(_COMMON + _SECOND_ONLY) + rb")++", re.DOTALL)
_BLOCK = re.compile(rb"[\x02-\x04]" + _LEB)
_BLOCK_EXTENDED = re.compile(rb"[\x02-\x04][\x63\x64]?+" + _LEB)
_LEGACY_TRY = re.compile(rb"\x06[\x40\x63\x64\x6f\x70\x7b-\x7f]")
_BULK_OPERANDS = {8: 2, 9: 1, 10: 2, 11: 1, 12: 2, 13: 1, 14: 2, 15: 1, 16: 1, 17: 1}
_SIMD_LAST = 0x113  # the highest vector operation that is allowed
_END, _BR_TABLE, _SELECT_TYPED, _TRY_TABLE, _BULK, _SIMD = 0x0B, 0x0E, 0x1C, 0x1F, 0xFC, 0xFD
_GC, _ATOMIC, _ATOMIC_FENCE, _NAMES_MEMORY = 0xFB, 0xFE, 3, 0x40
_TRY, _CATCH, _RETHROW, _DELEGATE, _CATCH_ALL = _LEGACY = (0x06, 0x07, 0x09, 0x18, 0x19)


def inspect(module: bytes, limits: GuardLimits = DEFAULT) -> Outline:
    """Check `module` against the limits, and return its outline. Raises TooLarge, NotWasm or MalformedModule."""
    _refuse_above("bytes", len(module), limits.module_bytes)
    if limits.contract and TAG in sections_of(module):
        raise MalformedModule(
            "the module uses WebAssembly exceptions, which are switched off for contracts",
            field="module",
            fix="build it without exceptions",
        )
    found = outline(module, limits.engine)
    _refuse_above("functions", len(found.bodies), limits.functions)
    _refuse_above("imports", len(found.imports), limits.imports)
    _refuse_above("exports", len(found.exports), limits.exports)
    _refuse_above("tables", found.tables, limits.tables)
    _refuse_above("table elements", found.table_elements_min, limits.table_elements)
    _refuse_above("memories", found.memories, limits.memories)
    for start, end in found.bodies:
        _refuse_above("bytes in one function", end - start, limits.body_bytes)
        if len(module) <= WALKED_BYTES_MAX or _count_openers(module[start:end]) > limits.depth:
            _refuse_above("nested blocks", _measure_depth(Reader(module, start, end, limits.engine)), limits.depth)
    return found


def refuse_legacy_exceptions(module: bytes, found: Outline) -> None:
    """Raise MalformedModule with a fix if a function uses legacy exceptions, for which wasmtime has no switch."""
    for start, end in found.bodies:
        if _LEGACY_TRY.search(module, start, end):
            _measure_depth(Reader(module, start, end, SECOND_ENGINE))


def inspect_together(outlines: Sequence[Outline], limits: GuardLimits = DEFAULT) -> None:
    """Apply the limits to the sum of a program's modules, so that splitting cannot evade them. Raises TooLarge."""
    for what, sizes, limit in (
        ("bytes", [found.size_bytes for found in outlines], limits.module_bytes),
        ("functions", [len(found.bodies) for found in outlines], limits.functions),
        ("imports", [len(found.imports) for found in outlines], limits.imports),
        ("exports", [len(found.exports) for found in outlines], limits.exports),
        ("tables", [found.tables for found in outlines], limits.tables),
        ("table elements", [found.table_elements_min for found in outlines], limits.table_elements),
        ("memories", [found.memories for found in outlines], limits.memories),
    ):
        if sum(sizes) > limit:
            raise TooLarge(
                f"the {len(sizes)} modules have {sum(sizes)} {what} together",
                field="dependencies",
                limit=f"{limit} {what}",
                fix="use fewer or smaller modules",
            )


def _refuse_above(what: str, value: int, limit: int) -> None:
    if value > limit:
        raise TooLarge(f"the module has {value} {what}, which is too many", field="module", limit=f"{limit} {what}")


def _count_openers(body: bytes) -> int:
    """Return how many bytes could be an opcode that opens a block, which bounds the nesting depth."""
    return len(body) - len(body.translate(None, b"\x02\x03\x04\x1f"))


def _measure_depth(reader: Reader) -> int:
    """Check one function's code, and return its nesting depth. `reader.is_extended` means the second engine version."""
    module, end = reader.data, reader.end
    plain_pattern, block_pattern = (_PLAIN_EXTENDED, _BLOCK_EXTENDED) if reader.is_extended else (_PLAIN, _BLOCK)
    for _ in range(reader.count()):
        reader.number()
        reader.value_type()
    has_legacy_try = False  # the old form of exceptions, which is refused below
    depth = deepest = 1
    while depth:
        deepest = max(deepest, depth)
        plain = plain_pattern.match(module, reader.at, end)
        if plain is not None:
            reader.at = plain.end()
        block = block_pattern.match(module, reader.at, end)
        if block is not None:
            reader.at = block.end()
            depth += 1
            continue
        opcode = reader.byte()
        if opcode == _END:
            depth -= 1
        elif opcode == _TRY_TABLE:
            _step_over_catches(reader)
            depth += 1
        elif reader.is_extended and (opcode == _TRY or (has_legacy_try and opcode in _LEGACY)):
            has_legacy_try = True
            depth += _step_over_legacy(reader, opcode)
        else:
            _step_over(reader, opcode)
    if reader.at != end:
        raise MalformedModule("the WebAssembly module is malformed: bytes follow the end of a function", field="module")
    if has_legacy_try:  # reported last, because a corrupt byte that looks like `try` fails the checks above
        raise MalformedModule(
            "the module uses legacy exception handling (try and catch), which is not supported",
            field="module",
            fix="convert it with wasm-opt --translate-to-exnref, or build it with -mllvm -wasm-use-legacy-eh=false",
        )
    return deepest - 1


def _step_over_block_type(reader: Reader) -> None:
    if reader.is_extended and reader.data.startswith((b"\x63", b"\x64"), reader.at):
        reader.byte()
    reader.wide_number()


def _step_over_legacy(reader: Reader, opcode: int) -> int:
    """Skip the operand of a legacy exception instruction, and return how it changes the depth."""
    if opcode != _CATCH_ALL:
        _step_over_block_type(reader)
    return {_TRY: 1, _DELEGATE: -1}.get(opcode, 0)


def _step_over_address(reader: Reader) -> None:
    if reader.number() & _NAMES_MEMORY and reader.is_extended:
        reader.number()
    reader.wide_number()


def _step_over_catches(reader: Reader) -> None:
    _step_over_block_type(reader)
    for _ in range(reader.count()):
        if reader.byte() < 2:  # `catch` and `catch_ref` name a tag before their label
            reader.number()
        reader.number()


def _step_over(reader: Reader, opcode: int) -> None:
    if opcode == _BR_TABLE:
        for _ in range(reader.count() + 1):
            reader.number()
    elif opcode == _SELECT_TYPED:
        for _ in range(reader.count()):
            reader.value_type()
    elif opcode == _BULK:
        for _ in range(_BULK_OPERANDS.get(reader.number(), 0)):
            reader.number()
    elif opcode == _SIMD:
        _step_over_simd(reader)
    elif reader.is_extended and opcode == _GC:
        for _ in range(GC_OPERANDS.get(reader.number(), 0)):
            reader.wide_number()
    elif reader.is_extended and opcode == _ATOMIC:
        if reader.number() == _ATOMIC_FENCE:
            reader.byte()
        else:
            _step_over_address(reader)
    else:
        raise MalformedModule(f"the module uses opcode 0x{opcode:02x}, which is not allowed", field="module")


def _step_over_simd(reader: Reader) -> None:
    operation = reader.number()
    if operation > _SIMD_LAST:
        raise MalformedModule(f"the module uses vector operation {operation}, which is not allowed", field="module")
    if operation <= 11 or 84 <= operation <= 93:
        _step_over_address(reader)
    if operation in (12, 13):
        reader.skip(16)
    elif 21 <= operation <= 34 or 84 <= operation <= 91:
        reader.byte()
