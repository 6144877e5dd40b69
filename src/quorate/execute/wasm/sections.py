"""Reads the outline of a WebAssembly module without compiling it: sections, imports, exports, types, memory.

The source is the WebAssembly core specification 3.0, chapter 5 (binary format). Only the parts that `compile_limits`
and `import_policy` need are read; the engine validates the whole module. Every size is checked against the remaining
bytes, so that a false count in a hostile module cannot exhaust memory. The set of modules that is accepted for the
first engine version must never change, because released nodes must reach the same verdict.
"""

from __future__ import annotations

from typing import NamedTuple

from quorate.errors import ForbiddenImport, MalformedModule, NotWasm
from quorate.model.program import FIRST_ENGINE

MAGIC = b"\0asm\x01\0\0\0"
COMPONENT_MAGIC = b"\0asm\x0d\0\x01\0"
VALUE_TYPES = {
    0x7F: "i32",
    0x7E: "i64",
    0x7D: "f32",
    0x7C: "f64",
    0x7B: "v128",
    0x70: "funcref",
    0x6F: "externref",
    0x69: "exnref",
}
NUMBERS_FORMAT = {"i32": "<i", "i64": "<q", "f32": "<f", "f64": "<d"}
KINDS = ("func", "table", "memory", "global", "tag")
# Section ids in the order that the specification demands. Section 0 (custom) may be anywhere.
ORDER = {section: place for place, section in enumerate((1, 2, 3, 4, 5, 13, 6, 7, 8, 9, 12, 10, 11), 1)}
TYPE, IMPORT, FUNCTION, TABLE, MEMORY, EXPORT, START, CODE, DATA, DATA_COUNT, TAG = 1, 2, 3, 4, 5, 7, 8, 10, 11, 12, 13
_REF_NULL, _REF = 0x63, 0x64
_GROUP, _SUBTYPE, _FINAL_SUBTYPE, _ARRAY, _STRUCT, _FUNC = 0x4E, 0x50, 0x4F, 0x5E, 0x5F, 0x60
_HAS_INITIALISER, _IS_SHARED, _END, _GC, _SIMD = 0x40, 0x02, 0x0B, 0xFB, 0xFD
_CONSTANT_OPERANDS = {0x23: 1, 0x41: 1, 0x42: 1, 0xD0: 1, 0xD2: 1}  # by opcode, how many LEB128 operands follow
_CONSTANT_BYTES = {0x43: 4, 0x44: 8}  # by opcode (f32.const, f64.const), the size of the operand
GC_OPERANDS = {
    **dict.fromkeys((0, 1, 6, 7, 11, 12, 13, 14, 16, 20, 21, 22, 23), 1),
    **dict.fromkeys((2, 3, 4, 5, 8, 9, 10, 17, 18, 19), 2),
    **dict.fromkeys((24, 25), 4),
}
"""The number of integer operands of each garbage collection instruction."""


class FunctionType(NamedTuple):
    params: tuple[str, ...]
    results: tuple[str, ...]

    def __str__(self) -> str:
        return f"({', '.join(self.params)}) -> ({', '.join(self.results)})"


class DefinedType(NamedTuple):
    """An entry of the type section. Structs and arrays have no `signature`. `is_linkable` is true if the same signature
    denotes the same type in every module and in the host."""

    signature: FunctionType | None
    is_linkable: bool = True


class Import(NamedTuple):
    module: str
    name: str
    kind: str
    signature: FunctionType | None


class Outline(NamedTuple):
    """A summary of a module's declarations. `bodies` are the (start, end) offsets of the function bodies. `engine` is
    the engine version for which it was read. The later fields are set only for the second version: the number of
    `memories`, and the exported functions that no other module can import. A component's outline has the sums over its
    instances, the names of its own imports and exports, and no `functions`."""

    size_bytes: int
    imports: tuple[Import, ...]
    exports: dict[str, tuple[str, int]]
    functions: tuple[FunctionType, ...]
    memory_pages_min: int
    tables: int
    table_elements_min: int
    bodies: tuple[tuple[int, int], ...]
    engine: int = FIRST_ENGINE
    memories: int = 1
    unlinkable: tuple[str, ...] = ()
    is_component: bool = False

    def function_named(self, name: str) -> FunctionType | None:
        kind, index = self.exports.get(name, ("", 0))
        return self.functions[index] if kind == "func" and index < len(self.functions) else None


class Reader:
    """A cursor over bytes [at, end) that raises MalformedModule instead of running past the end."""

    __slots__ = ("at", "data", "end", "is_extended")

    def __init__(self, data: bytes, at: int, end: int, engine: int = FIRST_ENGINE) -> None:
        self.data, self.at, self.end = data, at, end
        self.is_extended = engine != FIRST_ENGINE  # the second engine version, which accepts more

    def byte(self) -> int:
        if self.at >= self.end:
            raise MalformedModule("the WebAssembly module is malformed: a section ends too early", field="module")
        self.at += 1
        return self.data[self.at - 1]

    def number(self) -> int:
        """Read an unsigned 32-bit LEB128 integer of at most five bytes."""
        value = 0
        for shift in range(0, 35, 7):
            byte = self.byte()
            value |= (byte & 0x7F) << shift
            if byte < 0x80:
                if value >> 32:
                    break
                return value
        raise MalformedModule("the WebAssembly module is malformed: an integer is too long", field="module")

    def wide_number(self) -> int:
        """Read an unsigned LEB128 integer of at most ten bytes."""
        value = 0
        for shift in range(0, 70, 7):
            byte = self.byte()
            value |= (byte & 0x7F) << shift
            if byte < 0x80:
                return value
        raise MalformedModule("the WebAssembly module is malformed: an integer is too long", field="module")

    def count(self) -> int:
        """Read a vector's length. It cannot exceed the remaining bytes, since each item takes at least one."""
        value = self.number()
        if value > self.end - self.at:
            raise MalformedModule(
                "the WebAssembly module is malformed: a vector is longer than its section", field="module"
            )
        return value

    def skip(self, size: int) -> int:
        """Skip `size` bytes, and return the offset at which they began."""
        if size > self.end - self.at:
            raise MalformedModule("the WebAssembly module is malformed: a section ends too early", field="module")
        self.at += size
        return self.at - size

    def text(self) -> str:
        size = self.number()
        start = self.skip(size)
        try:
            return self.data[start : start + size].decode("utf-8")
        except UnicodeDecodeError:
            raise MalformedModule("the WebAssembly module is malformed: a name is not UTF-8", field="module") from None

    def value_type(self) -> str:
        """Read a value type and return its name, which is "" for a type that the first engine does not support."""
        code = self.byte()
        if not self.is_extended or code in VALUE_TYPES:
            return VALUE_TYPES.get(code, "")
        if code not in (_REF, _REF_NULL):
            return f"ref null 0x{code:02x}"
        heap_type = self.wide_number()
        is_abstract = self.data[self.at - 1] & 0x40  # the sign of the integer
        prefix = "ref" if code == _REF else "ref null"
        if not is_abstract:
            return f"{prefix} ${heap_type}"
        if code == _REF_NULL and heap_type in VALUE_TYPES:
            return VALUE_TYPES[heap_type]
        return f"{prefix} 0x{heap_type:02x}"

    def limits(self) -> int:
        """Read a size range, and return its minimum."""
        flags = self.byte()
        if self.is_extended and flags < 8 and flags & _IS_SHARED:
            raise MalformedModule(
                "the module uses shared memory (threads), which is not supported, because its runs are not repeatable",
                field="module",
                fix="build it without threads: for wasm32-wasip1 instead of wasm32-wasip1-threads, without -pthread",
            )
        minimum = self.wide_number()
        if flags & 1:
            self.wide_number()
        if flags & 8:
            self.number()
        return minimum


def is_component(data: bytes) -> bool:
    """Return whether `data` begins like a component, even of an older version or with a truncated header."""
    return data[:4] == MAGIC[:4] and (data[4:5] == COMPONENT_MAGIC[4:5] or data[6:8] == COMPONENT_MAGIC[6:])


def sections_of(data: bytes) -> dict[int, tuple[int, int]]:
    """Return the (start, end) of each section's contents by its id. Raises NotWasm or MalformedModule."""
    if data[:4] != MAGIC[:4]:
        raise NotWasm("the bytes are not a WebAssembly module", field="module", fix="pass a .wasm file")
    if data[:8] != MAGIC:
        raise NotWasm(
            "the file is not a core module of version 1 of WebAssembly",
            field="module",
            fix="build a core module, not a component",
        )
    reader = Reader(data, 8, len(data))
    found: dict[int, tuple[int, int]] = {}
    latest = 0
    while reader.at < reader.end:
        section = reader.byte()
        size = reader.number()
        start = reader.skip(size)
        if section == 0:
            continue
        if ORDER.get(section, 0) <= latest:
            raise MalformedModule(
                f"the module's section {section} is unknown, repeated or out of order", field="module"
            )
        latest = ORDER[section]
        found[section] = (start, start + size)
    return found


def outline(data: bytes, engine: int = FIRST_ENGINE) -> Outline:
    """Read a module's outline for this `engine` version. Raises NotWasm, MalformedModule or ForbiddenImport."""
    where = sections_of(data)

    def reader(section: int) -> Reader:
        start, end = where.get(section, (0, 0))
        return Reader(data, start, end, engine)

    types = _defined_types(reader(TYPE)) if TYPE in where else ()
    imports = _imports(reader(IMPORT), types) if IMPORT in where else ()
    imported = tuple(item.signature for item in imports if item.signature is not None)
    declared = _functions(reader(FUNCTION), types) if FUNCTION in where else ()
    bodies = _bodies(reader(CODE)) if CODE in where else ()
    if len(bodies) != len(declared):
        raise MalformedModule(
            "the WebAssembly module is malformed: its functions and bodies differ in number", field="module"
        )
    tables, table_elements_min = _tables(reader(TABLE)) if TABLE in where else (0, 0)
    found = Outline(
        size_bytes=len(data),
        imports=imports,
        exports=_exports(reader(EXPORT)) if EXPORT in where else {},
        functions=imported + tuple(_signature(types, index) for index in declared),
        memory_pages_min=_memory_pages(reader(MEMORY)) if MEMORY in where else 0,
        tables=tables,
        table_elements_min=table_elements_min,
        bodies=bodies,
    )
    if engine == FIRST_ENGINE:
        return found
    unlinkable = {len(imported) + at for at, index in enumerate(declared) if not types[index].is_linkable}
    return found._replace(
        engine=engine,
        memories=reader(MEMORY).count() if MEMORY in where else 0,
        unlinkable=tuple(name for name, (kind, at) in found.exports.items() if kind == "func" and at in unlinkable),
    )


def _value_types(reader: Reader) -> tuple[str, ...]:
    names = []
    for _ in range(reader.count()):
        name = reader.value_type()
        if not name:
            code = reader.data[reader.at - 1]
            raise MalformedModule(f"the module uses value type 0x{code:02x}, which is not allowed", field="module")
        names.append(name)
    return tuple(names)


def types_of(reader: Reader) -> tuple[FunctionType, ...]:
    types = []
    for _ in range(reader.count()):
        if reader.byte() != _FUNC:
            raise MalformedModule("the module declares a type that is not a function type", field="module")
        types.append(FunctionType(_value_types(reader), _value_types(reader)))
    return tuple(types)


def _defined_types(reader: Reader) -> tuple[DefinedType, ...]:
    if not reader.is_extended:
        return tuple(map(DefinedType, types_of(reader)))
    types: list[DefinedType] = []
    for _ in range(reader.count()):
        members = 1
        if reader.byte() == _GROUP:
            members = reader.count()
        else:
            reader.at -= 1
        types += [_defined_type(reader, is_alone=members == 1) for _ in range(members)]
    return tuple(types)


def _defined_type(reader: Reader, *, is_alone: bool) -> DefinedType:
    form = reader.byte()
    is_linkable = is_alone and form != _SUBTYPE
    if form in (_SUBTYPE, _FINAL_SUBTYPE):
        for _ in range(reader.count()):
            reader.number()
            is_linkable = False
        form = reader.byte()
    if form == _FUNC:
        signature = FunctionType(_value_types(reader), _value_types(reader))
        return DefinedType(signature, is_linkable and "$" not in str(signature))
    if form not in (_STRUCT, _ARRAY):
        raise MalformedModule(f"the module declares a type of the unknown form 0x{form:02x}", field="module")
    for _ in range(reader.count() if form == _STRUCT else 1):
        reader.value_type()
        reader.byte()
    return DefinedType(None)


def _signature(types: tuple[DefinedType, ...], index: int) -> FunctionType:
    signature = types[index].signature if index < len(types) else None
    if signature is None:
        raise MalformedModule("a function of the module refers to a type that does not exist", field="module")
    return signature


def _imports(reader: Reader, types: tuple[DefinedType, ...]) -> tuple[Import, ...]:
    imports = []
    for _ in range(reader.count()):
        module, name, code = reader.text(), reader.text(), reader.byte()
        signature = None
        if code == 0:
            index = reader.number()
            signature = _signature(types, index)
            if not types[index].is_linkable:
                raise ForbiddenImport(
                    f"the module imports {module[:80]}.{name[:80]} with a type that only this module defines",
                    field="module",
                    fix="build it for WASI, and import only functions of plain types",
                )
        elif code == 1:
            reader.value_type()
            reader.limits()
        elif code == 2:
            reader.limits()
        elif code == 3:
            reader.value_type()
            reader.byte()
        elif code == 4:
            reader.byte()
            reader.number()
        else:
            raise MalformedModule(f"the module's import kind {code} is unknown", field="module")
        imports.append(Import(module, name, KINDS[code], signature))
    return tuple(imports)


def _functions(reader: Reader, types: tuple[DefinedType, ...]) -> list[int]:
    indexes = []
    for _ in range(reader.count()):
        indexes.append(reader.number())
        _signature(types, indexes[-1])
    return indexes


def _exports(reader: Reader) -> dict[str, tuple[str, int]]:
    exports: dict[str, tuple[str, int]] = {}
    for _ in range(reader.count()):
        name, code, index = reader.text(), reader.byte(), reader.number()
        if code >= len(KINDS) or name in exports:
            raise MalformedModule(f"the module's export {name[:40]!r} is unknown or repeated", field="module")
        exports[name] = (KINDS[code], index)
    return exports


def _memory_pages(reader: Reader) -> int:
    return sum(reader.limits() for _ in range(reader.count()))


def _tables(reader: Reader) -> tuple[int, int]:
    """Return the number of tables, and the sum of their minimum sizes."""
    count, total = reader.count(), 0
    for _ in range(count):
        has_initialiser = reader.is_extended and reader.data.startswith(bytes([_HAS_INITIALISER]), reader.at)
        if has_initialiser:
            reader.skip(2)
        if reader.value_type() not in ("funcref", "externref") and not reader.is_extended:
            raise MalformedModule("the module has a kind of table that is not allowed", field="module")
        total += reader.limits()
        if has_initialiser:
            _step_over_constant(reader)
    return count, total


def _step_over_constant(reader: Reader) -> None:
    while (opcode := reader.byte()) != _END:
        operands = _CONSTANT_OPERANDS.get(opcode, 0)
        if opcode == _GC:
            operands = GC_OPERANDS.get(reader.number(), 0)
        elif opcode == _SIMD:
            reader.number()
            reader.skip(16)
        reader.skip(_CONSTANT_BYTES.get(opcode, 0))
        for _ in range(operands):
            reader.wide_number()


def _bodies(reader: Reader) -> tuple[tuple[int, int], ...]:
    bodies = []
    for _ in range(reader.count()):
        size = reader.number()
        start = reader.skip(size)
        bodies.append((start, start + size))
    return tuple(bodies)
