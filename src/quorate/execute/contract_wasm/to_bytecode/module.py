"""Validates a WebAssembly module for translation to bytecode, and reads its globals, data, tables and names."""

from __future__ import annotations

import copy
from collections.abc import Iterator
from contextlib import suppress
from functools import cached_property
from typing import Final, NamedTuple, cast

from quorate.errors import MalformedModule, NotProvable, TooLarge
from quorate.execute.wasm import sections
from quorate.execute.wasm.admission import validate
from quorate.execute.wasm.sections import VALUE_TYPES, FunctionType, Reader
from quorate.execute.wasm.settings import SECOND_FEATURES, SETTINGS
from quorate.language.proof_advice import JobAdvice
from quorate.model.program import SECOND_ENGINE
from quorate.model.units import KIB, MIB

MODULE_BYTES_MAX: Final = 32 * MIB
SECTIONS_MAX: Final = 1_000
PAGE_BYTES: Final = 64 * KIB
_GLOBAL, _ELEMENT = 6, 9
_PAGES_MAX: Final = 65_536
_FUNCTION_NAMES, _LOCAL_NAMES = 1, 2
_END, _GLOBAL_GET, _REF_NULL, _REF_FUNC = 0x0B, 0x23, 0xD0, 0xD2
_INTEGER_CONSTANTS: Final = (0x41, 0x42)
NULL: Final = -1
"""Represents the null reference where a function index is expected."""
_FIXED_OPERAND: Final = {0x43: 4, 0x44: 8}  # the operand sizes of f32.const and f64.const, in bytes
_VECTOR: Final = 0xFD  # the opcode prefix of vector instructions
_PASSIVE, _WITH_INDEX, _WITH_EXPRESSIONS = 1, 2, 4
_FUNCTION_INDEXES: Final = 0  # the kind of an element segment that lists function indexes


class ModuleGlobal(NamedTuple):
    """A global variable. `value` is its initial value, or None if that is not a constant integer."""

    kind: str
    is_mutable: bool
    value: int | None


def signed_number(reader: Reader) -> int:
    """Read a signed LEB128 integer."""
    start = reader.at
    value = reader.wide_number()
    bits = 7 * (reader.at - start)
    return value - (1 << bits) if value >> (bits - 1) else value


def printable(name: str) -> str:
    """Shorten and sanitize a name from an untrusted module, so that it is safe to print."""
    return "".join(letter if " " <= letter <= "~" else "?" for letter in name[:80])


def _read_constant(reader: Reader) -> int | None:
    """Read a constant expression. Return its value if it is a single integer, function index or null reference."""
    values: list[int | None] = []
    while (code := reader.byte()) != _END:
        value = None
        if code in _INTEGER_CONSTANTS:
            value = signed_number(reader)
        elif code == _REF_FUNC:
            value = reader.number()
        elif code == _REF_NULL:
            reader.wide_number()
            value = NULL
        elif code in (_GLOBAL_GET, _VECTOR):
            reader.number()
        reader.skip(16 if code == _VECTOR else _FIXED_OPERAND.get(code, 0))
        values.append(value)
    return values[0] if len(values) == 1 else None


def _parts(reader: Reader) -> Iterator[tuple[int, Reader]]:
    """Yield the id and contents of each section or name subsection, up to SECTIONS_MAX + 1 of them."""
    for _ in range(SECTIONS_MAX + 1):
        if reader.at < reader.end:
            part, start = reader.byte(), reader.skip(reader.number())
            yield part, Reader(reader.data, start, reader.at)


def _name_map(reader: Reader) -> dict[int, str]:
    return {reader.number(): reader.text() for _ in range(reader.count())}


def _unsupported(feature: str) -> NotProvable:
    fix = JobAdvice("link it statically with rustc or clang")
    return NotProvable(f"the module has {feature}, which proofs do not support", field="module", fix=fix)


def _validate(module: bytes) -> None:
    """Raise MalformedModule if the module is invalid, or uses features that the translation cannot decode."""
    try:
        validate(module, SETTINGS)
    except MalformedModule as error:
        validate(module, SETTINGS | SECOND_FEATURES)
        raise MalformedModule(
            f"the module is valid, but proofs cannot read one of its features: {error.reason}",
            field="module",
            limit="no atomic instructions, garbage collection, function references, or several or 64-bit memories",
            fix=JobAdvice("build it with the default features of rustc or clang"),
        ) from None


class ValidModule:
    """A validated module. The constructor raises TooLarge, NotWasm, MalformedModule or NotProvable."""

    def __init__(self, data: bytes) -> None:
        if len(data) > MODULE_BYTES_MAX:
            limit = f"{MODULE_BYTES_MAX} bytes"
            raise TooLarge(
                f"the module has {len(data)} bytes, which is too large for a proof",
                field="module",
                limit=limit,
                fix="strip its debug information",
            )
        self.data = data
        if data.startswith(sections.MAGIC) and len(list(self._all_sections())) > SECTIONS_MAX:
            raise TooLarge(
                "the module has too many sections for a proof",
                field="module",
                limit=str(SECTIONS_MAX),
                fix="strip its custom sections",
            )
        if sections.is_component(data):
            fix = JobAdvice("build a module, as for the target wasm32-unknown-unknown")
            raise NotProvable("the run of a component cannot be proved", field="module", fix=fix)
        self._sections = sections.sections_of(data)
        _validate(data)
        self.outline = sections.outline(data)
        # wasmtime also accepts two-byte reference types, which `outline` parses only for SECOND_ENGINE (version 2).
        # Read as one byte, they shift what follows, so the translation could see other functions than an engine does.
        if self.outline.imports != sections.outline(data, SECOND_ENGINE).imports:
            raise _unsupported("an import whose type has the long encoding")
        self.imported_functions = [item for item in self.outline.imports if item.kind == "func"]
        self.memory_bytes = self.outline.memory_pages_min * PAGE_BYTES

    def grow(self, size_bytes: int) -> ValidModule:
        """Return the module with whole pages for this many bytes added to its initial memory. Raises NotProvable."""
        grown = copy.copy(self)
        grown.memory_bytes += size_bytes + -size_bytes % PAGE_BYTES
        if grown.memory_bytes > self.memory_pages_max * PAGE_BYTES:
            message = "the module's memory cannot grow to hold the arguments"
            raise NotProvable(message, field="module", fix="link it with a larger --max-memory, or without one")
        return grown

    def _all_sections(self) -> Iterator[tuple[int, Reader]]:
        return _parts(Reader(self.data, len(sections.MAGIC), len(self.data)))

    def _items(self, section: int) -> Iterator[Reader]:
        """Yield the section's reader once per item. The caller must read exactly one item each time."""
        if section in self._sections:
            reader = Reader(self.data, *self._sections[section])
            for _ in range(reader.count()):
                yield reader
            if reader.at != reader.end:
                raise _unsupported("a section in an unusual encoding")

    @cached_property
    def types(self) -> tuple[FunctionType, ...]:
        return sections.types_of(Reader(self.data, *self._sections[sections.TYPE]))

    @cached_property
    def imported_memory(self) -> str | None:
        return next((f"{item.module}.{item.name}" for item in self.outline.imports if item.kind == "memory"), None)

    @cached_property
    def memory_pages_max(self) -> int:
        for reader in self._items(sections.MEMORY):
            has_maximum = reader.byte() & 1
            reader.number()
            if has_maximum:
                return reader.number()
        return _PAGES_MAX

    @cached_property
    def globals(self) -> list[ModuleGlobal]:
        found = [ModuleGlobal("import", False, None) for item in self.outline.imports if item.kind == "global"]
        for reader in self._items(_GLOBAL):
            kind = VALUE_TYPES.get(reader.byte())
            if kind is None:
                raise MalformedModule("the module has a global of a type that is not allowed", field="module")
            is_mutable = bool(reader.byte())
            value = _read_constant(reader)
            found.append(ModuleGlobal(kind, is_mutable, value if kind in ("i32", "i64") else None))
        return found

    def tables(self) -> dict[int, dict[int, int]]:
        """Return the function at each position of each table. An imported table is left out."""
        imported = sum(item.kind == "table" for item in self.outline.imports)
        sizes = {}
        for index, reader in enumerate(self._items(sections.TABLE), imported):
            reader.byte()
            sizes[index] = reader.limits()
        tables: dict[int, dict[int, int]] = {index: {} for index in sizes}
        for reader in self._items(_ELEMENT):
            mode = reader.number()
            index = reader.number() if mode & (_PASSIVE | _WITH_INDEX) == _WITH_INDEX else 0
            offset = None if mode & _PASSIVE else _read_constant(reader)
            if mode & (_PASSIVE | _WITH_INDEX) and reader.byte() not in (_FUNCTION_INDEXES, *VALUE_TYPES):
                raise _unsupported("an element segment whose type has the long encoding")
            read = _read_constant if mode & _WITH_EXPRESSIONS else Reader.number
            entries = [read(reader) for _ in range(reader.count())]
            if mode & _PASSIVE or index not in tables:
                continue
            if offset is None or None in entries:
                raise _unsupported("an element segment with computed values")
            if not 0 <= offset <= sizes[index] - len(entries):
                raise MalformedModule("an element segment is outside the module's table", field="module")
            tables[index].update(enumerate(cast("list[int]", entries), offset))
        return tables

    @property
    def start(self) -> int | None:
        where = self._sections.get(sections.START)
        return Reader(self.data, *where).number() if where else None

    def segments(self) -> Iterator[tuple[int | None, bytes]]:
        """Yield the address and content of each data segment, in order. A passive one has no address."""
        for reader in self._items(sections.DATA):
            mode = reader.number()
            if mode == _WITH_INDEX:
                reader.number()
            address = 0 if mode == _PASSIVE else _read_constant(reader)
            start = reader.skip(reader.number())
            if address is None:
                raise NotProvable(
                    "a data segment has a computed address, which a proof does not support",
                    field="module",
                    fix="link it statically",
                )
            if mode == _PASSIVE or self.imported_memory:
                yield None, self.data[start : reader.at]
                continue
            if not 0 <= address <= self.outline.memory_pages_min * PAGE_BYTES - (reader.at - start):
                raise MalformedModule("a data segment is outside the module's memory", field="module")
            yield address, self.data[start : reader.at]

    def _names(self, wanted: int) -> Reader:
        """Return a reader for a subsection of the first name section. If it is missing, reads raise MalformedModule."""
        for section, names in self._all_sections():
            if section == 0 and names.text() == "name":
                return next((reader for part, reader in _parts(names) if part == wanted), Reader(b"", 0, 0))
        return Reader(b"", 0, 0)

    @cached_property
    def _function_names(self) -> dict[int, str]:
        names: dict[int, str] = {}
        with suppress(MalformedModule):  # names may be absent or broken in a valid module
            names = _name_map(self._names(_FUNCTION_NAMES))
        exports = reversed(self.outline.exports.items())
        return names | {index: name for name, (kind, index) in exports if kind == "func"}

    def name_of(self, function: int) -> str:
        """Return a function's name for use in error messages."""
        return printable(self._function_names.get(function, f"function {function}"))

    def local_names(self, function: int) -> dict[int, str]:
        with suppress(MalformedModule):
            reader = self._names(_LOCAL_NAMES)
            for _ in range(reader.count()):
                index, names = reader.number(), _name_map(reader)
                if index == function:
                    return names
        return {}


def too_large(
    what: str, limit: int, fix: str = "build it with optimisation, or prove a smaller function"
) -> NotProvable:
    """Return the error for a valid module that exceeds a limit of the bytecode."""
    return NotProvable(f"the module has too many {what} for a proof", field="module", limit=str(limit), fix=fix)
