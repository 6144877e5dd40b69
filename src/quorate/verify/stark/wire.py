"""Encodes requests to the proof system, and decodes its responses. The Rust counterpart is in `proofs/src/door/`.

Both are lists of fields. A field is its length in 4 bytes, followed by its bytes. An integer is a field of 8 bytes.
Everything is little-endian. A request begins with its operation. A response begins with `ok`, or with an error name.
"""

from __future__ import annotations

import struct
from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from quorate.language.host import Argument
from quorate.model.contracts.stark import StarkArgument, StarkStatement
from quorate.verify.stark.statements import build_argument

WireField = bytes | str | int
_LENGTH_BYTES: Final = 4
_FIELDS_MAX: Final = 256


class WireRefusal(Exception):
    """The proof system rejected a request or gave no response. `name` is a one-word code, and `detail` explains it."""

    def __init__(self, name: str, detail: str = "") -> None:
        super().__init__(f"{name}: {detail}")
        self.name = name
        self.detail = detail


def encode_cells(values: Sequence[int]) -> bytes:
    """Encode integers for the proof system, as signed little-endian numbers of 64 bits each."""
    return struct.pack(f"<{len(values)}q", *values)


def decode_cells(field: bytes) -> tuple[int, ...]:
    """Decode a field of the proof system's response as signed little-endian integers of 64 bits each."""
    return struct.unpack(f"<{len(field) // 8}q", field)


def decode_printable(field: bytes) -> str:
    """Return an untrusted field as a short line that is safe to print."""
    return "".join(chr(byte) if 32 <= byte < 127 else " " for byte in field[:300]).strip()


def encode_request(fields: Iterable[WireField]) -> bytes:
    """Encode a request to the proof system: each of the `fields` as its length in 4 bytes, followed by its bytes."""
    raw = (encode_cells([it]) if isinstance(it, int) else it.encode() if isinstance(it, str) else it for it in fields)
    return b"".join(part for field in raw for part in (len(field).to_bytes(_LENGTH_BYTES, "little"), field))


def decode_response(response: bytes) -> list[bytes]:
    """Split a response of the proof system into its fields, and return those after the initial `ok`.

    Raises WireRefusal for an error or a malformed response.
    """
    fields: list[bytes] = []
    at = 0
    while at < len(response) and len(fields) < _FIELDS_MAX:
        start = at + _LENGTH_BYTES
        at = start + int.from_bytes(response[at:start], "little")
        fields.append(response[start:at])
    if at != len(response) or not fields:
        raise WireRefusal("fault", "the proof system's response is malformed")
    if fields[0] != b"ok":
        raise WireRefusal(decode_printable(fields[0]), decode_printable(b" ".join(fields[1:])))
    return fields[1:]


def call_fields(program: bytes, function: str, arguments: Sequence[StarkArgument], cycles_max: int) -> list[WireField]:
    """Return the fields that describe a call of `function` in the bytecode `program`, for the proof system.

    `cycles_max` limits the length of the run. A hidden argument contributes only its kind and size.
    """
    fields: list[WireField] = [program, function, cycles_max, len(arguments)]
    for argument in arguments:
        fields += (
            (f"hidden {argument.kind}", argument.size) if argument.value is None else (argument.kind, argument.value)
        )
    return fields


def statement_fields(program: bytes, statement: StarkStatement) -> list[WireField]:
    """Return the request fields that describe a call of the bytecode `program` and its claimed outcome."""
    path = () if statement.pc is None or statement.cycles is None else (statement.pc, statement.cycles)
    return [
        *call_fields(program, statement.function, statement.arguments, statement.cycles_max),
        *(statement.trap, statement.code, encode_cells(statement.results), encode_cells(path)),
        *(statement.commitment or b"", statement.rows),
    ]


def secret_fields(values: Mapping[str, Argument], salt: bytes) -> list[WireField]:
    """Return the request fields with a proof's hidden arguments (`values`, by name) and the salt of their hash."""
    fields: list[WireField] = [salt, len(values)]
    for name, value in values.items():
        argument = build_argument(name, value)
        fields += (name, argument.kind, argument.value or b"")
    return fields
