"""Converts between Python objects and the values of wasmtime's C API (component/val.h: wasmtime_component_val_t).

The C API has a 32-byte cell for each value, even for each byte of a list, and the `wasmtime` package creates several
objects per cell. For speed, this module accesses the cells directly, and copies a byte list with one strided slice.

A `bool`, `str`, `list` or `tuple` maps to the type of that name, `bytes` to list<u8>, `dict` to a record, `frozenset`
to flags and `int` to u64. Integers of other sizes are lifted (read from the guest) as `int` too.
"""

from __future__ import annotations

import ctypes
import struct
from array import array
from collections.abc import Iterable
from functools import cache
from typing import Any, NamedTuple

from wasmtime import _ffi

from quorate.execute.wasm.components.session import ComponentSession, Resource

BYTE_FUEL = 32
"""The fuel for each byte of a list or string that passes between guest and host."""
ITEM_FUEL = 1_000
"""The fuel for each item of any other list."""
CELL_BYTES = 32
BOOL, U8, U16, U32, U64 = 0, 2, 4, 6, 8
STRING, LIST, RECORD, TUPLE, VARIANT, ENUM, OPTION, RESULT, FLAGS, RESOURCE = range(12, 22)
_CELL = struct.Struct("<B7xQQQ")
_NAME = struct.Struct("<QQ")
_PAYLOAD_OFFSET = 8
_MASKS = {BOOL: 0xFF, U8: 0xFF, U16: 0xFFFF, U32: 0xFFFF_FFFF, U64: 2**64 - 1}
"""The bytes of a cell beyond its integer are undefined."""
_BYTE_CELL = array("B", _CELL.pack(U8, 0, 0, 0))
_MEMORY: Any = (ctypes.c_char * (2**63 - 1)).from_address(0)
"""The address space of this process. A slice of it is the quickest way to read at an address."""
_library = ctypes.PyDLL(_ffi.dll._name, handle=_ffi.dll._handle)


def native_function(name: str, operands: int, result: Any = ctypes.c_void_p) -> Any:
    """Return a function of the C API that takes addresses and other integers as plain numbers."""
    function = _library[f"wasmtime_{name}"]
    function.argtypes = [ctypes.c_void_p] * operands
    function.restype = result
    return function


_clone_value = native_function("component_val_clone", 2, None)
_any_to_host = native_function("component_resource_any_to_host", 3)
_delete_any = native_function("component_resource_any_delete", 1, None)
_new_host = native_function("component_resource_host_new", 3)
_host_to_any = native_function("component_resource_host_to_any", 3)
_number_of_host = native_function("component_resource_host_rep", 1, ctypes.c_uint32)
_delete_host = native_function("component_resource_host_delete", 1, None)


class Integer(NamedTuple):
    kind: int
    value: int


class Enum(NamedTuple):
    case: str


class Variant(NamedTuple):
    case: str
    payload: Any = None


class Option(NamedTuple):
    payload: Any = None


class Result(NamedTuple):
    is_ok: bool
    payload: Any = None


@cache
def resource_type_number(name: str) -> int:
    """Return the number that identifies the resource type `name` to wasmtime in this process."""
    return resource_type_number.cache_info().currsize


class ValueConverter:
    """Converts the values of one run. `context` is the address of its store. The guest pays before each conversion."""

    def __init__(self, session: ComponentSession, context: int) -> None:
        self._session = session
        self._context = context
        self._answer = ctypes.c_void_p()
        self._answer_address = ctypes.addressof(self._answer)
        self._buffers: list[array[int]] = []
        self._handles: list[int] = []

    def lift(self, address: int) -> Any:
        """Return the object for the cell at `address`. A borrowed handle in it is given back to the guest."""
        kind, first, second, third = _CELL.unpack(_MEMORY[address : address + CELL_BYTES])
        if kind == RESOURCE:
            host = self._convert_handle(_any_to_host, first)
            number = _number_of_host(host)
            _delete_host(host)
            return self._session.resources[number]
        if kind in _MASKS:
            return first & _MASKS[kind]
        if kind in (LIST, TUPLE):
            return self._lift_items(first, second)
        if kind in (STRING, ENUM):
            return self._lift_text(first, second)
        if kind == FLAGS:
            names = _NAME.iter_unpack(_MEMORY[second : second + first * _NAME.size])
            return frozenset(self._lift_text(*name) for name in names)
        if kind == RECORD:
            fields = range(second, second + first * (_NAME.size + CELL_BYTES), _NAME.size + CELL_BYTES)
            return {self._lift_name(field): self.lift(field + _NAME.size) for field in fields}
        if kind == VARIANT:
            return Variant(self._lift_text(first, second), self._lift_payload(third))
        if kind == OPTION:
            return Option(self._lift_payload(first))
        assert kind == RESULT, kind
        return Result(bool(first & _MASKS[BOOL]), self._lift_payload(second))

    def lower(self, value: Any, address: int) -> None:
        """Write `value` into the cell at `address`. wasmtime frees the cell's content, so it gets a clone."""
        try:
            _clone_value(self._keep(self._cell(value)), address)
        finally:
            self._buffers.clear()
            while self._handles:
                _delete_any(self._handles.pop())

    def _lift_items(self, count: int, start: int) -> bytes | list[Any]:
        """Return the items of a list or tuple. An empty list has no type, and becomes empty bytes."""
        end = start + count * CELL_BYTES
        if not count or _MEMORY[start][0] == U8:
            self._session.meter.pay(BYTE_FUEL * count)
            return bytes(_MEMORY[start + _PAYLOAD_OFFSET : end : CELL_BYTES])
        self._session.meter.pay(ITEM_FUEL * count)
        return [self.lift(item) for item in range(start, end, CELL_BYTES)]

    def _lift_text(self, size: int, start: int) -> str:
        self._session.meter.pay(BYTE_FUEL * size)
        return str(_MEMORY[start : start + size], "utf-8")

    def _lift_name(self, address: int) -> str:
        return self._lift_text(*_NAME.unpack(_MEMORY[address : address + _NAME.size]))

    def _lift_payload(self, address: int) -> Any:
        return self.lift(address) if address else None

    def _cell(self, value: Any) -> bytes:
        """Return the cell for `value`. What it points to stays valid until `lower` returns."""
        kind = type(value)
        if kind is Result:
            return _CELL.pack(RESULT, value.is_ok, self._payload(value.payload), 0)
        if kind is int or kind is bool:
            return _CELL.pack(U64 if kind is int else BOOL, value, 0, 0)
        if kind is bytes:
            return _CELL.pack(LIST, len(value), self._byte_cells(value), 0)
        if kind is Integer:
            return _CELL.pack(value.kind, value.value, 0, 0)
        if kind is str:
            self._session.meter.pay(BYTE_FUEL * len(value))
            return _CELL.pack(STRING, *self._text(value), 0)
        if kind is Enum:
            return _CELL.pack(ENUM, *self._text(value.case), 0)
        if kind is Variant:
            return _CELL.pack(VARIANT, *self._text(value.case), self._payload(value.payload))
        if kind is Option:
            return _CELL.pack(OPTION, self._payload(value.payload), 0, 0)
        if kind is list or kind is tuple:
            return self._vector(LIST if kind is list else TUPLE, len(value), map(self._cell, value))
        if kind is dict:
            fields = (_NAME.pack(*self._text(name)) + self._cell(item) for name, item in value.items())
            return self._vector(RECORD, len(value), fields)
        if kind is frozenset:
            return self._vector(FLAGS, len(value), (_NAME.pack(*self._text(name)) for name in value))
        return _CELL.pack(RESOURCE, self._handle(value), 0, 0)

    def _vector(self, kind: int, count: int, items: Iterable[bytes]) -> bytes:
        self._session.meter.pay(ITEM_FUEL * count)
        return _CELL.pack(kind, count, self._keep(b"".join(items)), 0)

    def _byte_cells(self, data: bytes) -> int:
        self._session.meter.pay(BYTE_FUEL * len(data))
        cells = _BYTE_CELL * len(data)
        address = cells.buffer_info()[0]
        cells[_PAYLOAD_OFFSET::CELL_BYTES] = array("B", data)
        self._buffers.append(cells)
        return address

    def _text(self, text: str) -> tuple[int, int]:
        data = text.encode()
        return len(data), self._keep(data)

    def _payload(self, value: Any) -> int:
        return 0 if value is None else self._keep(self._cell(value))

    def _handle(self, resource: Resource) -> int:
        host = _new_host(True, resource.number, resource_type_number(resource.name))
        self._handles.append(self._convert_handle(_host_to_any, host))
        _delete_host(host)
        return self._handles[-1]

    def _keep(self, data: bytes) -> int:
        """Copy `data` into a buffer, and return its address."""
        self._buffers.append(array("B", data))
        return self._buffers[-1].buffer_info()[0]

    def _convert_handle(self, convert: Any, handle: int) -> int:
        if convert(self._context, handle, self._answer_address):
            raise RuntimeError("wasmtime did not convert a handle that it had accepted")
        return self._answer.value or 0
