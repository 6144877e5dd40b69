"""The byte form of a contract: header, functions, exports, data, code, check. All integers are little-endian.

    header     68 bytes, see `_HEADER`
    functions  6 bytes each: start u16, parameters u8, results u8, locals u8, stack u8
    exports    function u8, name, count of parameters u8, each: kind u8, name. A name is its length u8 and its letters
    data       copied to memory from address 0 when a run starts
    code       function i spans from its start to the start of the next
    check      the first 4 bytes of the BLAKE3-256 of everything before

Each contract has exactly one byte form. Its address is the BLAKE3-256 of the whole binary. Fields are checked in the
order of `BinaryDefect`.
"""

from __future__ import annotations

import re
import struct
from enum import IntEnum
from typing import Final, NamedTuple

import msgspec
from blake3 import blake3

from quorate.language.opcodes import CELL_MAX, LOCALS_MAX
from quorate.language.refusal_reasons import BinaryDefect, refusal

MAGIC: Final = b"MHRB"
VERSION: Final = 1
SCHEDULE: Final = 1  # the version of the table of instruction costs, which are counted in cycles
BINARY_BYTES_MAX: Final = 1 << 18
CELLS_MAX: Final = 1024  # 64-bit integers in the stack and the locals
MEMORY_MAX: Final = 1 << 24  # bytes
STATE_MAX: Final = 1 << 24  # bytes
FUNCTIONS_MAX: Final = 256
EXPORTS_MAX: Final = 64
PARAMETERS_MAX: Final = 16
RESULTS_MAX: Final = 16
NAME = re.compile(rb"[A-Za-z_][A-Za-z0-9_]{0,31}")
CHECK_BYTES: Final = 4  # the size of the checksum
ALIGNMENT: Final = 8
EMPTY_STATE_KEY: Final = blake3(b"\xa0").digest()
"""The digest that identifies the empty state, which is an empty CBOR map."""

_HEADER = struct.Struct("<4sBBHIIQIHH32sHH")
# magic, version, schedule, max_cells, max_memory, max_state_size, max_cycles, reserved, data bytes, code bytes,
# state_key, count of functions, count of exports
_FUNCTION = struct.Struct("<HBBBB")


class ArgumentKind(IntEnum):
    """The kind of an argument: one cell (a 64-bit integer), or bytes, which take two cells for address and length."""

    INT = 1
    BYTES = 2

    @property
    def cells(self) -> int:
        return 1 if self is ArgumentKind.INT else 2


class ExportParameter(NamedTuple):
    name: str
    kind: ArgumentKind


class Function(NamedTuple):
    """A function's table entry. `locals` includes the parameters, and `stack` is the operand stack's maximum height."""

    start: int
    parameters: int
    results: int
    locals: int
    stack: int


class Export(NamedTuple):
    """A function that may be called from outside, with its name and typed parameters."""

    function: int
    name: str
    parameters: tuple[ExportParameter, ...]

    @property
    def cells(self) -> int:
        return sum(parameter.kind.cells for parameter in self.parameters)


class Binary(msgspec.Struct, frozen=True):
    """A decoded contract. Bytes arguments start at address `reserved`. `state_key` is the initial state's digest."""

    max_memory: int
    max_cycles: int
    max_state_size: int
    functions: tuple[Function, ...]
    exports: tuple[Export, ...]
    code: bytes
    data: bytes = b""
    reserved: int = 0
    max_cells: int = CELLS_MAX  # the limit on the 64-bit locals and operands of all active calls together
    state_key: bytes = EMPTY_STATE_KEY

    def end_of(self, index: int) -> int:
        """Return the address at which the code of function `index` ends."""
        return self.functions[index + 1].start if index + 1 < len(self.functions) else len(self.code)


def address_of(binary: bytes) -> bytes:
    """Return the digest that identifies a contract."""
    return blake3(binary).digest()


def declared_memory(binary: bytes) -> int:
    """Return the memory limit in bytes from the binary's header, unvalidated, or 0 if the header is truncated."""
    return int(_HEADER.unpack_from(binary)[4]) if len(binary) >= _HEADER.size else 0


def check_of(body: bytes) -> bytes:
    return blake3(body).digest()[:CHECK_BYTES]


def _encode_name(name: str) -> bytes:
    return bytes([len(name)]) + name.encode("ascii")


def _encode_export(export: Export) -> bytes:
    parameters = b"".join(bytes([kind]) + _encode_name(name) for name, kind in export.parameters)
    return bytes([export.function]) + _encode_name(export.name) + bytes([len(export.parameters)]) + parameters


def encode(binary: Binary) -> bytes:
    """Encode a contract without validating it. Raises ValueError or struct.error if a value does not fit its field."""
    header = _HEADER.pack(
        MAGIC,
        VERSION,
        SCHEDULE,
        binary.max_cells,
        binary.max_memory,
        binary.max_state_size,
        binary.max_cycles,
        binary.reserved,
        len(binary.data),
        len(binary.code),
        binary.state_key,
        len(binary.functions),
        len(binary.exports),
    )
    functions = b"".join(_FUNCTION.pack(*function) for function in binary.functions)
    exports = b"".join(map(_encode_export, binary.exports))
    body = header + functions + exports + binary.data + binary.code
    return body + check_of(body)


class _Reader:
    """Reads fields from a binary, up to the checksum at its end."""

    def __init__(self, data: bytes, at: int, end: int) -> None:
        self.data, self.at, self.end = data, at, end

    def take(self, size: int) -> bytes:
        if size > self.end - self.at:
            raise refusal(BinaryDefect.TRUNCATED, "the contract binary ends too early")
        self.at += size
        return self.data[self.at - size : self.at]

    def byte(self) -> int:
        return self.take(1)[0]

    def name(self) -> str:
        raw = self.take(self.byte())
        if not NAME.fullmatch(raw):
            raise refusal(
                BinaryDefect.EXPORT_NAME,
                "an exported function or parameter has an invalid name",
                limit="a letter or _, then letters, digits, _; 32 in all",
            )
        return raw.decode("ascii")


def _read_parameter(reader: _Reader) -> ExportParameter:
    kind = reader.byte()
    if kind not in (ArgumentKind.INT, ArgumentKind.BYTES):
        raise refusal(BinaryDefect.EXPORT_KIND, f"the contract binary is invalid: {kind} is not a kind of argument")
    return ExportParameter(reader.name(), ArgumentKind(kind))


def _read_export(reader: _Reader) -> Export:
    function, name, count = reader.byte(), reader.name(), reader.byte()
    if count > PARAMETERS_MAX:
        raise refusal(
            BinaryDefect.EXPORT_CELLS,
            f"an exported function has {count} parameters, which is too many",
            limit=f"{PARAMETERS_MAX}",
        )
    return Export(function, name, tuple(_read_parameter(reader) for _ in range(count)))


def _check_envelope(data: bytes, address: bytes | None) -> None:
    """Validate the size, magic, version, cost schedule and checksum of a binary, and its `address` if one is given."""
    if len(data) > BINARY_BYTES_MAX:
        raise refusal(
            BinaryDefect.OVERSIZE,
            f"the contract binary has {len(data)} bytes, which is too large",
            limit=f"{BINARY_BYTES_MAX} bytes",
        )
    if len(data) < _HEADER.size + CHECK_BYTES:
        raise refusal(BinaryDefect.TRUNCATED, "the contract binary is shorter than a header")
    if data[:4] != MAGIC:
        raise refusal(BinaryDefect.BAD_MAGIC, "the file is not a contract binary")
    if data[4] != VERSION:
        raise refusal(
            BinaryDefect.BAD_VERSION,
            f"the contract binary has version {data[4]}, which is not supported",
            limit=f"version {VERSION}",
        )
    if data[5] != SCHEDULE:
        raise refusal(
            BinaryDefect.BAD_SCHEDULE,
            f"the contract binary uses cost schedule {data[5]}, which is not supported",
            limit=f"schedule {SCHEDULE}",
        )
    if data[-CHECK_BYTES:] != check_of(data[:-CHECK_BYTES]):
        raise refusal(
            BinaryDefect.BAD_CHECK, "the bytes were changed: the checksum at the end of the binary does not match"
        )
    if address is not None and address_of(data) != address:
        raise refusal(
            BinaryDefect.WRONG_ADDRESS, "this is another contract: its digest differs from the requested address"
        )


def _check_limits(binary: Binary) -> None:
    if not 1 <= binary.max_cells <= CELLS_MAX:
        raise refusal(
            BinaryDefect.LIMIT_CELLS,
            f"the contract declares max_cells {binary.max_cells}, which is out of range",
            limit=f"1 to {CELLS_MAX}",
        )
    if binary.max_memory > MEMORY_MAX:
        raise refusal(
            BinaryDefect.LIMIT_MEMORY,
            f"the contract declares max_memory {binary.max_memory}, which is too large",
            limit=f"{MEMORY_MAX} bytes",
        )
    if binary.max_state_size > STATE_MAX:
        raise refusal(
            BinaryDefect.LIMIT_STATE,
            f"the contract declares max_state_size {binary.max_state_size}, which is too large",
            limit=f"{STATE_MAX} bytes",
        )
    if not 1 <= binary.max_cycles <= CELL_MAX:
        raise refusal(
            BinaryDefect.LIMIT_CYCLES,
            f"the contract declares max_cycles {binary.max_cycles}, which is out of range",
            limit="1 to 2^63 - 1",
        )
    aligned = binary.reserved % ALIGNMENT == 0
    if not aligned or binary.reserved > binary.max_memory:
        raise refusal(
            BinaryDefect.RESERVED_AREA,
            f"the contract reserves {binary.reserved} bytes of memory, which is not a valid size",
            limit="a multiple of 8 up to max_memory",
        )


def _check_functions(binary: Binary) -> None:
    for index, function in enumerate(binary.functions):
        first = binary.functions[index - 1].start + 1 if index else 0
        if function.start < first or (index == 0 and function.start) or function.start >= len(binary.code):
            raise refusal(
                BinaryDefect.FUNCTION_START,
                f"function {index} starts at {function.start}, which is out of order or outside the code",
            )
        if function.parameters > function.locals or function.locals > LOCALS_MAX:
            raise refusal(
                BinaryDefect.FUNCTION_LOCALS,
                f"function {index} has {function.locals} locals, which is too many, or fewer than its parameters",
            )
        if function.results > RESULTS_MAX:
            raise refusal(
                BinaryDefect.FUNCTION_RESULTS, f"function {index} has {function.results} results, which is too many"
            )
        if function.locals + function.stack > binary.max_cells:
            raise refusal(
                BinaryDefect.FRAME_SIZE,
                f"the contract's function {index} needs more cells than max_cells, the declared limit on its stack "
                "and local variables",
            )


def _check_exports(binary: Binary) -> None:
    previous = -1
    for export in binary.exports:
        if not previous < export.function < len(binary.functions):
            raise refusal(
                BinaryDefect.EXPORT_ORDER,
                f"the export {export.name} refers to function {export.function}, which is out of order or does not "
                "exist",
            )
        names = [parameter.name for parameter in export.parameters]
        if len(set(names)) != len(names):
            raise refusal(BinaryDefect.EXPORT_NAME, f"the export {export.name} has two parameters with the same name")
        if export.cells != binary.functions[export.function].parameters:
            raise refusal(
                BinaryDefect.EXPORT_CELLS,
                f"the export {export.name} declares {export.cells} cells of arguments, which does not match its "
                "function",
            )
        previous = export.function
    if len({export.name for export in binary.exports}) != len(binary.exports):
        raise refusal(BinaryDefect.EXPORT_NAME, "the contract has two exports with the same name")


def decode(data: bytes, address: bytes | None = None) -> Binary:
    """Decode a contract without verifying its code. Raises BadContract if it is malformed or has another `address`."""
    _check_envelope(data, address)
    fields = _HEADER.unpack_from(data)
    cells, memory, state, cycles, reserved, data_size, code_size, state_key, functions, exports = fields[3:]
    declared = Binary(memory, cycles, state, (), (), b"", b"", reserved, cells, state_key)
    _check_limits(declared)
    if data_size > reserved:
        raise refusal(
            BinaryDefect.RESERVED_AREA, f"the contract has {data_size} bytes of data, but reserves only {reserved}"
        )
    if not 1 <= functions <= FUNCTIONS_MAX:
        raise refusal(
            BinaryDefect.FUNCTION_COUNT,
            f"the contract has {functions} functions, which is out of range",
            limit=f"1 to {FUNCTIONS_MAX}",
        )
    if not 1 <= exports <= EXPORTS_MAX:
        raise refusal(
            BinaryDefect.EXPORT_COUNT,
            f"the contract has {exports} exports, which is out of range",
            limit=f"1 to {EXPORTS_MAX}",
        )
    reader = _Reader(data, _HEADER.size, len(data) - CHECK_BYTES)
    binary = msgspec.structs.replace(
        declared,
        functions=tuple(Function(*_FUNCTION.unpack(reader.take(_FUNCTION.size))) for _ in range(functions)),
        exports=tuple(_read_export(reader) for _ in range(exports)),
        data=reader.take(data_size),
        code=reader.take(code_size),
    )
    if reader.at != reader.end:
        raise refusal(
            BinaryDefect.TRAILING_BYTES, f"the contract binary has {reader.end - reader.at} bytes too many at its end"
        )
    _check_functions(binary)
    _check_exports(binary)
    return binary
