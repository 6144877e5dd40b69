"""Stores and finds the messages of a contract's `assert` and `raise` statements.

A run can only abort with a number. That number is a checksum of the message, and the message is stored among the
program's constants, so anybody who has the program can look it up.
"""

from __future__ import annotations

import re
import zlib
from typing import Final

TEXT_BYTES_MAX: Final = 200
_FIRST_CODE: Final = -(1 << 32)  # a message's abort code is this minus its CRC-32
# A stored message is delimited by the bytes 0xFE and 0xFF, which never occur in UTF-8.
_RECORD: Final = re.compile(rb"\xfe([^\xfe\xff]{1,%d})\xff" % TEXT_BYTES_MAX)


def _encoded(text: str) -> bytes:
    return text.encode(errors="replace")[:TEXT_BYTES_MAX]


def code_of(text: str) -> int:
    return _FIRST_CODE - zlib.crc32(_encoded(text))


def record_of(text: str) -> bytes:
    return b"\xfe" + _encoded(text) + b"\xff"


def may_have_text(code: int) -> bool:
    return 2 * _FIRST_CODE < code <= _FIRST_CODE


def text_of(program: bytes, code: int) -> str:
    """Return the message for an abort `code` in bytecode or WebAssembly as one printable line, or an empty string."""
    for found in _RECORD.finditer(program) if may_have_text(code) else ():
        if _FIRST_CODE - zlib.crc32(found[1]) == code:
            return "".join(letter if letter.isprintable() else " " for letter in found[1].decode(errors="ignore"))
    return ""
