"""Maps a module's globals and linear memory into the contract's memory, and translates memory instructions.

Mutable globals are at the bottom, and the linear memory fills the rest. Addresses are unsigned, so no access reaches
the globals, and the bytecode machine's own bounds check traps exactly where WebAssembly does. Only a memory that can
grow, or that is too large for a contract, needs further checks.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Final, NamedTuple

from quorate.execute.contract_wasm.to_bytecode.module import PAGE_BYTES, ValidModule, too_large
from quorate.execute.contract_wasm.to_bytecode.operands import MASK, STOP, GrowingCode
from quorate.execute.contract_wasm.to_bytecode.routines import PAGES_ADDRESS, WIDTHS
from quorate.language.binary import MEMORY_MAX
from quorate.model.units import MIB

WORD_BYTES: Final = 8
_BITS: Final = {
    **{f"{kind}.load{bits}_{sign}": bits for kind in ("i32", "i64") for bits in (8, 16, 32) for sign in "su"},
    **{f"{kind}.store{bits}": bits for kind in ("i32", "i64") for bits in (8, 16, 32)},
    **{f"i{bits}.{verb}": bits for bits in (32, 64) for verb in ("load", "store")},
}
ACCESSES: Final = frozenset(_BITS)
USES_MEMORY: Final = ACCESSES | {"memory.size", "memory.copy", "memory.fill", "memory.grow", "memory.init"}
_SIZES_BYTES: Final = 40
"""The bytes reserved for a growable memory's page count and, for each access width, its last valid address."""
_UPPER_PART_BYTES: Final = 12 * MIB
"""Of a memory that is too large, only this upper part is kept. The lower part is usually a mostly unused stack."""
_TRAP: Final = ("PUSH -1", "LOAD u8", "POP")
_NOT_ZERO: Final = re.compile(rb"[^\0]")


class MemoryPlaces(NamedTuple):
    """The layout of a module's state in the memory of its contract.

    Attributes:
        globals: The address of each mutable global.
        base: The address at which the linear memory begins.
        linear_bytes: The initial size of the linear memory.
        origin: The linear address that is mapped to `base`. Anything below it is omitted.
        pages_max: The module's limit for `memory.grow`, or None if that instruction is not translated.
        segments: The address of each passive data segment. Its length comes first, in one word.
    """

    globals: Mapping[int, int]
    base: int
    linear_bytes: int
    origin: int = 0
    pages_max: int | None = None
    segments: Mapping[int, int] = {}

    @property
    def shift(self) -> int:
        """Return the offset that converts a linear address to an address in the contract's memory."""
        return self.base - self.origin

    @property
    def grows(self) -> bool:
        return self.pages_max is not None

    @property
    def total_bytes(self) -> int:
        if self.pages_max is None:
            return self.shift + self.linear_bytes
        return self.shift + PAGE_BYTES * min(self.pages_max, (MEMORY_MAX - self.shift) // PAGE_BYTES)


def place_state(module: ValidModule, *, grows: bool) -> MemoryPlaces:
    """Lay out a module's mutable globals, passive data and linear memory. Raise NotProvable if they do not fit."""
    mutable = [index for index, item in enumerate(module.globals) if item.is_mutable and item.value is not None]
    places = {index: _SIZES_BYTES + WORD_BYTES * place for place, index in enumerate(mutable)}
    base = _SIZES_BYTES + WORD_BYTES * len(places)
    segments = {}
    for index, (address, content) in enumerate(module.segments()):
        if address is None:
            segments[index] = base
            base += WORD_BYTES + len(content) + -len(content) % WORD_BYTES
    if base > MEMORY_MAX - _UPPER_PART_BYTES:
        raise too_large("bytes of globals and passive data", MEMORY_MAX - _UPPER_PART_BYTES)
    origin = 0 if base + module.memory_bytes <= MEMORY_MAX else module.memory_bytes - _UPPER_PART_BYTES
    return MemoryPlaces(places, base, module.memory_bytes, origin, module.memory_pages_max if grows else None, segments)


def _require_kept(code: GrowingCode, layout: MemoryPlaces, name: str, push_address: str) -> None:
    """Emit a check that *stops* the run (loops endlessly, so there is no proof) if an address is below `origin`."""
    if layout.origin:
        code.unless((push_address, f"PUSH {layout.base}", "GTE"), f"{STOP}{name} below the last 12 MiB of the memory")


def access(code: GrowingCode, layout: MemoryPlaces, name: str, offset: int) -> None:
    """Translate a load or a store."""
    bits, stores = _BITS[name], "store" in name
    address = code.take(2 if stores else 1)[0]
    address.unsigned()
    address.add(layout.shift + offset)
    # Check here and not where the address was computed, because computing the stored value may grow the memory.
    push_address = "OVER" if stores else "DUP"
    if address.low < layout.base:
        _require_kept(code, layout, name, push_address)
    width = bits // 8
    if layout.grows and address.high + width > layout.shift + layout.linear_bytes:
        spoil_address = ("SWAP", "NOT", "SWAP") if stores else ("NOT",)
        code.unless((push_address, f"PUSH {4 * width}", "LOAD u32", "LTE"), *spoil_address)
    code.emit(f"{'STORE' if stores else 'LOAD'} {'i64' if bits == 64 else f'u{bits}'}")
    if not stores:
        value = code.push(0, (1 << bits) - 1, wide=bits == 64)
        if name.endswith("_s"):
            value.signed(bits)
        value.wide = name.startswith("i64")


def size(code: GrowingCode, layout: MemoryPlaces) -> None:
    """Translate `memory.size`."""
    if layout.grows:
        code.emit(f"PUSH {PAGES_ADDRESS}", "LOAD u32")
        code.push()
    else:
        code.push_constant(layout.linear_bytes // PAGE_BYTES)


def grow(code: GrowingCode, layout: MemoryPlaces) -> None:
    """Translate `memory.grow`. The new pages are zero, because every earlier store to them has trapped."""
    code.take(1)[0].unsigned()
    code.emit(f"PUSH {layout.pages_max}", f"PUSH {(layout.total_bytes - layout.shift) // PAGE_BYTES}", "CALL grow")
    code.push()


def bulk(code: GrowingCode, layout: MemoryPlaces, name: str, segment: int) -> None:
    """Translate `memory.copy`, `memory.fill`, or `memory.init` from the data segment with the index `segment`."""
    code.settle(3)
    target, source, _ = code.take(3)
    target.add(layout.shift)
    if name == "memory.copy":
        source.add(layout.shift)
    elif name == "memory.fill":
        source.keep_bits(0xFF)
    if layout.origin or name == "memory.init":
        push_target, push_source, push_length = code.spill(3)
        _require_kept(code, layout, name, push_target)
        if name == "memory.copy":
            _require_kept(code, layout, name, push_source)
        code.emit(push_target, push_source)
        if name == "memory.init":
            place = layout.segments.get(segment)
            # an active segment has length 0
            available = ("PUSH 0",) if place is None else (f"PUSH {place}", "LOAD u32")
            code.unless(("DUP", push_length, "ADD", *available, "LTE"), *_TRAP)
            code.emit(f"PUSH {(place or 0) + WORD_BYTES}", "ADD")
        code.emit(push_length)
    routine = "fill" if name == "memory.fill" else "copy"
    code.emit(f"CALL {routine}_growing" if layout.grows else f"CALL {routine}")


def first_image(module: ValidModule, layout: MemoryPlaces) -> bytearray:
    """Return what the contract's memory must hold before the module's code runs."""
    image = bytearray(layout.shift + layout.linear_bytes)

    def write(address: int, content: bytes) -> None:
        image[address : address + len(content)] = content

    if layout.grows:
        write(PAGES_ADDRESS, (layout.linear_bytes // PAGE_BYTES).to_bytes(4, "little"))
        for width in WIDTHS:
            write(4 * width, (len(image) - width).to_bytes(4, "little"))
    for index, at in layout.globals.items():
        kind, _, value = module.globals[index]
        assert value is not None
        write(at, (value if kind == "i64" else value & MASK).to_bytes(WORD_BYTES, "little", signed=True))
    for index, (address, content) in enumerate(module.segments()):
        if index in layout.segments:
            write(layout.segments[index], len(content).to_bytes(WORD_BYTES, "little") + content)
        elif address is not None and layout.linear_bytes:
            left_out = max(0, layout.origin - address)
            write(layout.shift + address + left_out, content[left_out:])
    return image


def used_words(image: bytearray) -> Iterator[int]:
    """Yield the address of each word that is not zero."""
    at = 0
    while found := _NOT_ZERO.search(image, at):
        at = found.start() - found.start() % WORD_BYTES
        yield at
        at += WORD_BYTES


def first_stores(image: bytearray, words: Iterable[int]) -> Iterator[str]:
    """Yield code that stores the `words` of `image`. A contract's static data cannot hold them, because it starts at
    address 0, and compilers put their data far higher."""
    for at in words:
        yield from (f"PUSH {at}", f"PUSH {int.from_bytes(image[at : at + WORD_BYTES], 'little', signed=True)}")
        yield "STORE i64"
