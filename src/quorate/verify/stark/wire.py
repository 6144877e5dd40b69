"""Requests to the proof system, and its answers. `proofs/src/door/` is the other side.

Both are lists of fields. A field is its length in 4 bytes, and its bytes. A number is a field of 8 bytes. All is
little-endian. A request begins with its operation. An answer begins with `ok`, or with the name of a refusal.
"""

from __future__ import annotations

import struct
from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from quorate.language.host import Argument
from quorate.model.stark import StarkArgument, StarkStatement
from quorate.verify.stark.statements import argument_of

WireField = bytes | str | int
_LENGTH_BYTES: Final = 4
_FIELDS_MAX: Final = 256


class WireRefusal(Exception):
    """The proof system has said no, or has given no answer. `name` says why, in one word."""

    def __init__(self, name: str, detail: str = "") -> None:
        super().__init__(f"{name}: {detail}")
        self.name, self.detail = name, detail


def cells(values: Sequence[int]) -> bytes:
    return struct.pack(f"<{len(values)}q", *values)


def cells_in(field: bytes) -> tuple[int, ...]:
    return struct.unpack(f"<{len(field) // 8}q", field)


def text_in(field: bytes) -> str:
    """A short line that is safe to print, whoever wrote `field`."""
    return "".join(chr(byte) if 32 <= byte < 127 else " " for byte in field[:300]).strip()


def request_of(fields: Iterable[WireField]) -> bytes:
    raw = (cells([it]) if isinstance(it, int) else it.encode() if isinstance(it, str) else it for it in fields)
    return b"".join(part for field in raw for part in (len(field).to_bytes(_LENGTH_BYTES, "little"), field))


def fields_in(answer: bytes) -> list[bytes]:
    """The fields after `ok`. Raises WireRefusal."""
    fields: list[bytes] = []
    at = 0
    while at < len(answer) and len(fields) < _FIELDS_MAX:
        start = at + _LENGTH_BYTES
        at = start + int.from_bytes(answer[at:start], "little")
        fields.append(answer[start:at])
    if at != len(answer) or not fields:
        raise WireRefusal("fault", "its answer cannot be read")
    if fields[0] != b"ok":
        raise WireRefusal(text_in(fields[0]), text_in(b" ".join(fields[1:])))
    return fields[1:]


def call_fields(program: bytes, function: str, arguments: Sequence[StarkArgument], cycles_max: int) -> list[WireField]:
    fields: list[WireField] = [program, function, cycles_max, len(arguments)]
    for argument in arguments:
        fields += (
            (f"hidden {argument.kind}", argument.size) if argument.value is None else (argument.kind, argument.value)
        )
    return fields


def statement_fields(program: bytes, statement: StarkStatement) -> list[WireField]:
    """The call, and what is claimed about it."""
    path = () if statement.pc is None or statement.cycles is None else (statement.pc, statement.cycles)
    return [
        *call_fields(program, statement.function, statement.arguments, statement.cycles_max),
        *(statement.trap, statement.code, cells(statement.results), cells(path)),
        *(statement.commitment or b"", statement.rows),
    ]


def secret_fields(values: Mapping[str, Argument], salt: bytes) -> list[WireField]:
    fields: list[WireField] = [salt, len(values)]
    for name, value in values.items():
        argument = argument_of(name, value)
        fields += (name, argument.kind, argument.value or b"")
    return fields
