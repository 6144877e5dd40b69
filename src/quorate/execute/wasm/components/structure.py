"""Reads the structure of a component without compiling it, and refuses one that is too expensive to compile or start.

Source: the binary format of the component model (Binary.md). A component may instantiate a nested one several times,
so a small file can describe an exponential number of instances. wasmtime unfolds them all while it compiles. This
reader only adds up what they would cost. The engine validates the rest, above all the types.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator

from quorate.errors import MalformedModule, TooLarge
from quorate.execute.wasm.compile_limits import GuardLimits
from quorate.execute.wasm.data_segments import PADDING_BYTES_MAX, encode_number, joined
from quorate.execute.wasm.sections import COMPONENT_MAGIC, Import, Outline, Reader, outline
from quorate.model.program import SECOND_ENGINE

DEPTH_MAX = 16
DEFINITIONS_MAX = 200_000
_LIMITS = {"definitions": DEFINITIONS_MAX, "modules": 1_000, "instances": 2_000, "tables": 64}
"""The limits of a whole component, beside those of one module. Toolchains link their libraries as modules."""
_LINKS_MAX = 100_000
"""The most imports or exports of one of its modules."""
_CUSTOM, _MODULE, _CORE_INSTANCE, _CORE_TYPE, _COMPONENT, _INSTANCE, _ALIAS, _TYPE, _CANON = range(9)
_IMPORT, _EXPORT = 10, 11
_MODULE_SORT, _TYPE_SORT, _COMPONENT_SORT = 0x11, 3, 4
_CORE_SORT = 0x100
_CODE_SORTS = (_CORE_SORT + _MODULE_SORT, _COMPONENT_SORT)
_LIFT, _LOWER, _NEW_RESOURCE, _LAST_BUILTIN = 0, 1, 2, 4
_LAST_ENCODING, _LAST_OPTION = 2, 5
_OUTER_ALIAS = 2
Cost = Counter[str]
"""The resources that one instance of a module or component uses, keyed by their names in error messages."""


def join_segments(data: bytes, padding_left: int = PADDING_BYTES_MAX) -> bytes:
    """Return an admitted component whose modules have few data segments (see `data_segments`)."""
    parts = [COMPONENT_MAGIC]
    for section, reader in _sections(Reader(data, len(COMPONENT_MAGIC), len(data))):
        content = data[reader.at : reader.end]
        if section == _COMPONENT:
            content = join_segments(content, padding_left)
        elif section == _MODULE and padding_left > 0 and not _imports_memory(content):
            content = joined(content)
        padding_left -= len(content) - (reader.end - reader.at)
        parts += [bytes([section]), encode_number(len(content)), content]
    return b"".join(parts)


def leading_imports(data: bytes) -> bytes:
    """Return a component with only the types and imports at the start of `data`. Toolchains put all imports there."""
    end = len(COMPONENT_MAGIC)
    for section, reader in _sections(Reader(data, end, len(data))):
        if section not in (_CUSTOM, _TYPE, _ALIAS, _IMPORT):
            break
        end = reader.end
    return data[:end]


def _imports_memory(module: bytes) -> bool:
    """Return whether zeros between the module's segments could overwrite the data of another module."""
    return any(item.kind == "memory" for item in outline(module, SECOND_ENGINE).imports)


def _sections(reader: Reader) -> Iterator[tuple[int, Reader]]:
    while reader.at < reader.end:
        section = reader.byte()
        size = reader.number()
        if size > reader.end - reader.at:
            raise MalformedModule("the component is damaged: it ends inside a section", field="module")
        start = reader.skip(size)
        yield section, Reader(reader.data, start, start + size)


class _Scope:
    """One component, as far as it has been read. `code` has its modules and its components, by their sort."""

    def __init__(self) -> None:
        self.code: dict[int, list[Cost]] = {sort: [] for sort in _CODE_SORTS}
        self.cost: Cost = Counter(instances=1)
        self.imports: list[Import] = []
        self.exports: dict[str, tuple[str, int]] = {}


class ComponentReader:
    """Reads one component. `inspect_module` checks each of its modules, and returns the outline."""

    def __init__(self, limits: GuardLimits, inspect_module: Callable[[bytes, GuardLimits], Outline]) -> None:
        self._inspect_module = inspect_module
        self._module_limits = limits._replace(imports=_LINKS_MAX, exports=_LINKS_MAX)
        self._limits = {
            **_LIMITS,
            "bytes": limits.module_bytes,
            "functions": limits.functions,
            "memories": limits.memories,
        }
        self._scopes: list[_Scope] = []
        self._defined: Cost = Counter()
        self._bodies: list[tuple[int, int]] = []
        self._item_readers = {
            _CORE_INSTANCE: self._read_core_instance,
            _INSTANCE: self._read_instance,
            _ALIAS: self._read_alias,
            _CANON: self._read_canonical_function,
            _IMPORT: self._read_import,
            _EXPORT: self._read_export,
        }

    def read(self, data: bytes) -> Outline:
        """Return the outline of the component, with the sums of all its instances. Raises a UserError."""
        self._add(Counter(), {"bytes": len(data)})
        root = self._read_component(Reader(data, 0, len(data)))
        return Outline(
            size_bytes=len(data),
            imports=tuple(root.imports),
            exports=root.exports,
            functions=(),
            memory_pages_min=root.cost["pages"],
            tables=root.cost["tables"],
            table_elements_min=root.cost["table elements"],
            bodies=tuple(self._bodies),
            engine=SECOND_ENGINE,
            memories=root.cost["memories"],
            is_component=True,
        )

    def _read_component(self, reader: Reader) -> _Scope:
        start = reader.skip(len(COMPONENT_MAGIC))
        if reader.data[start : reader.at] != COMPONENT_MAGIC:
            raise _unsupported("another version of the binary format", "build it with a current toolchain")
        if len(self._scopes) == DEPTH_MAX:
            raise TooLarge("the component is nested too deeply", field="module", limit=f"{DEPTH_MAX} levels")
        self._scopes.append(_Scope())
        for section, content in _sections(reader):
            self._count_definitions(1)
            self._read_section(section, content)
        return self._scopes.pop()

    def _read_section(self, section: int, reader: Reader) -> None:
        code = self._scopes[-1].code
        if section == _MODULE:
            code[_CORE_SORT + _MODULE_SORT].append(self._read_module(reader))
        elif section == _COMPONENT:
            code[_COMPONENT_SORT].append(self._read_component(reader).cost)
        elif section in (_CORE_TYPE, _TYPE):
            self._count_definitions(reader.count())
        elif section in self._item_readers:
            self._read_each(reader, self._item_readers[section])
        elif section != _CUSTOM:
            raise MalformedModule(f"the component has a section of the unknown kind {section}", field="module")

    def _read_module(self, reader: Reader) -> Cost:
        self._add(self._defined, {"modules": 1})
        found = self._inspect_module(reader.data[reader.at : reader.end], self._module_limits)
        self._add(self._defined, {"functions": len(found.bodies)})
        self._bodies += [(reader.at + start, reader.at + end) for start, end in found.bodies]
        return Counter(
            {
                "instances": 1,
                "bytes": found.size_bytes,
                "pages": found.memory_pages_min,
                "memories": found.memories,
                "tables": found.tables,
                "table elements": found.table_elements_min,
            }
        )

    def _read_each(self, reader: Reader, read_item: Callable[[Reader], object]) -> None:
        count = reader.count()
        self._count_definitions(count)
        for _ in range(count):
            read_item(reader)

    def _read_core_instance(self, reader: Reader) -> None:
        if reader.byte() == 0:
            self._add(self._scopes[-1].cost, self._code_at(0, _CORE_SORT + _MODULE_SORT, reader.number()))
        self._read_each(reader, lambda item: (item.text(), item.byte(), item.number()))

    def _read_instance(self, reader: Reader) -> None:
        read_name: Callable[[Reader], str] = _read_name
        if reader.byte() == 0:
            self._add(self._scopes[-1].cost, self._code_at(0, _COMPONENT_SORT, reader.number()))
            read_name = Reader.text
        self._read_each(reader, lambda item: (read_name(item), _read_plain_sort(item), item.number()))

    def _read_alias(self, reader: Reader) -> None:
        sort = _read_sort(reader)
        if reader.byte() != _OUTER_ALIAS:
            _refuse_code(sort)
            reader.number()
            reader.text()
            return
        levels = reader.number()
        index = reader.number()
        if sort in _CODE_SORTS:
            self._scopes[-1].code[sort].append(self._code_at(levels, sort, index))

    def _read_canonical_function(self, reader: Reader) -> None:
        kind = reader.byte()
        if kind == _NEW_RESOURCE:
            # wasmtime keeps such handles outside the guest's memory, and offers no way to limit or count them.
            raise _unsupported("resource types of its own", "build it without exported resources")
        if kind > _LAST_BUILTIN:
            raise _asynchronous()
        if kind in (_LIFT, _LOWER):
            reader.byte()
        reader.number()
        if kind in (_LIFT, _LOWER):
            self._read_each(reader, _read_canonical_option)
        if kind == _LIFT:
            reader.number()

    def _read_import(self, reader: Reader) -> None:
        name = _read_name(reader)
        if not _read_description(reader):
            self._scopes[-1].imports.append(Import(name, "", "instance", None))

    def _read_export(self, reader: Reader) -> None:
        name = _read_name(reader)
        _read_plain_sort(reader)
        self._scopes[-1].exports[name] = ("instance", reader.number())
        if reader.byte():
            _read_description(reader)

    def _code_at(self, levels: int, sort: int, index: int) -> Cost:
        """Return the cost of a module or component that is defined `levels` components further out."""
        if levels >= len(self._scopes) or index >= len(self._scopes[-1 - levels].code[sort]):
            raise MalformedModule("the component refers to a module or component that it does not have", field="module")
        return self._scopes[-1 - levels].code[sort][index]

    def _count_definitions(self, count: int) -> None:
        self._add(self._defined, {"definitions": count})
        self._add(self._scopes[-1].cost, {"definitions": count})

    def _add(self, total: Cost, more: dict[str, int]) -> None:
        for what, count in more.items():
            total[what] += count
            if what in self._limits and total[what] > self._limits[what]:
                raise TooLarge(
                    f"the component has too many {what}", field="module", limit=f"{self._limits[what]} {what}"
                )


def _read_name(reader: Reader) -> str:
    if reader.byte() > 1:
        raise _unsupported("names with attributes", "build it for WASI 0.2")
    return reader.text()


def _read_sort(reader: Reader) -> int:
    return reader.byte() or _CORE_SORT + reader.byte()


def _read_plain_sort(reader: Reader) -> int:
    sort = _read_sort(reader)
    _refuse_code(sort)
    return sort


def _read_description(reader: Reader) -> bool:
    """Read the type of an import or export, and return whether it only gives a name to a known type."""
    is_type = _read_plain_sort(reader) == _TYPE_SORT
    if is_type and reader.byte():
        return False
    reader.number()
    return is_type


def _read_canonical_option(reader: Reader) -> None:
    option = reader.byte()
    if option > _LAST_OPTION:
        raise _asynchronous()
    if option > _LAST_ENCODING:
        reader.number()


def _refuse_code(sort: int) -> None:
    """Refuse a module or component as an operand, because its instances could not be counted here."""
    if sort in _CODE_SORTS:
        raise _unsupported("modules or components as imports or exports", "embed each one where it is instantiated")


def _asynchronous() -> MalformedModule:
    return _unsupported("the asynchronous functions of WASI 0.3", "build it for WASI 0.2")


def _unsupported(feature: str, fix: str) -> MalformedModule:
    return MalformedModule(f"the component uses {feature}, which jobs do not support", field="module", fix=fix)
