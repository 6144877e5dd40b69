"""Globals and the linear memory.

The globals that change lie at the bottom of the contract's memory, and the linear memory follows them up to the very
end. An address is unsigned, so no access reaches the globals, and the machine's own check traps where WebAssembly does.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final, NamedTuple

from quorate.execute.contract_wasm.to_bytecode.module import PAGE_BYTES, ValidModule
from quorate.execute.contract_wasm.to_bytecode.operands import MASK, GrowingCode

WORD_BYTES: Final = 8
_BITS: Final = {
    **{f"i32.load{bits}_{sign}": bits for bits in (8, 16) for sign in "su"},
    **{f"i32.store{bits}": bits for bits in (8, 16)},
    **{f"i{bits}.{verb}": bits for bits in (32, 64) for verb in ("load", "store")},
}
ACCESSES: Final = frozenset(_BITS)
USES_MEMORY: Final = ACCESSES | {"memory.size", "memory.copy", "memory.fill"}
_NOT_ZERO: Final = re.compile(rb"[^\0]")


class MemoryPlaces(NamedTuple):
    """`globals` has the address of each global that is written. `linear_bytes` is 0 if no code uses the memory."""

    globals: dict[int, int]
    linear_bytes: int

    @property
    def base(self) -> int:
        return WORD_BYTES * len(self.globals)


def access(code: GrowingCode, layout: MemoryPlaces, name: str, offset: int) -> None:
    bits, stores = _BITS[name], "store" in name
    address = code.take(2 if stores else 1)[0]
    address.unsigned()
    address.add(layout.base + offset)
    code.emit(f"{'STORE' if stores else 'LOAD'} {'i64' if bits == 64 else f'u{bits}'}")
    if not stores:
        value = code.push(0, (1 << bits) - 1, wide=bits == 64)
        if name.endswith("_s"):
            value.signed(bits)


def whole_memory(code: GrowingCode, layout: MemoryPlaces, name: str) -> None:
    """`memory.size`, `memory.copy` or `memory.fill`."""
    if name == "memory.size":
        code.push_constant(layout.linear_bytes // PAGE_BYTES)
        return
    code.settle(3)
    target, source, _ = code.take(3)
    target.add(layout.base)
    if name == "memory.copy":
        source.add(layout.base)
    else:
        source.keep_bits(0xFF)
    code.emit(f"CALL {name.removeprefix('memory.')}")


def first_stores(module: ValidModule, layout: MemoryPlaces) -> Iterator[str]:
    """Code that writes the globals and the data. A contract's own data lies at address 0, and compilers put theirs far
    above. Words of zero cost nothing."""
    image = bytearray(layout.base + layout.linear_bytes)
    for index, at in layout.globals.items():
        image[at : at + 4] = (int(module.globals[index]) & MASK).to_bytes(4, "little")
    for address, content in module.segments():
        if layout.linear_bytes:
            image[layout.base + address : layout.base + address + len(content)] = content
    at = 0
    while found := _NOT_ZERO.search(image, at):
        at = found.start() - found.start() % WORD_BYTES
        yield from (f"PUSH {at}", f"PUSH {int.from_bytes(image[at : at + WORD_BYTES], 'little', signed=True)}")
        yield "STORE i64"
        at += WORD_BYTES
