"""Reads an invitation of any kind from a command-line argument, a file or standard input."""

from __future__ import annotations

import os
import sys
from collections.abc import Callable
from contextlib import suppress
from io import BufferedReader
from typing import TypeVar, cast

from quorate.access.invitations import PREFIX
from quorate.access.pasted_text import PASTE_BYTES_MAX
from quorate.errors import InvalidField
from quorate.files.operating_system import await_input
from quorate.files.saved_text import read_bytes
from quorate.model.text_encodings import plain_bytes

PASTE_PAUSE_S = 0.2
T = TypeVar("T")


def invitation_from(given: str, parse: Callable[[str], T]) -> T:
    """Read and parse an invitation (`-` means standard input). Errors are UserErrors that never quote the secret."""
    if given == "-":
        return _from_standard_input(parse)
    if os.path.exists(given):
        return parse(
            _text(read_bytes(given, "invitation", PASTE_BYTES_MAX, "save only the invitation code in the file"))
        )
    if ":" not in given and PREFIX not in given and "\n" not in given:
        fix = "check the path, or paste the whole invitation code that you were given"
        raise InvalidField(
            "the argument is neither an existing file nor an invitation code", field="invitation", fix=fix
        )
    return parse(given)


def _text(data: bytes) -> str:
    """Decode the bytes leniently. An invitation is ASCII, so the encoding of the message around it does not matter."""
    return plain_bytes(data).decode(errors="replace")


def _from_standard_input(parse: Callable[[str], T]) -> T:
    """Read and parse an invitation from standard input.

    This does not wait for the end of the stream, because a person or a program may write the line and leave it open.
    """
    data = bytearray()
    while len(data) <= PASTE_BYTES_MAX and (more := cast(BufferedReader, sys.stdin.buffer).read1(PASTE_BYTES_MAX)):
        data += more
        if data.endswith(b"\n") and _has_paused():
            if sys.stdin.isatty():
                break
            with suppress(InvalidField):
                return parse(_text(bytes(data)))
    return parse(
        _text(read_bytes(data, "invitation", PASTE_BYTES_MAX, "send only the invitation code to standard input"))
    )


def _has_paused() -> bool:
    with suppress(OSError):  # a stream in memory has no descriptor
        return not await_input(sys.stdin.fileno(), PASTE_PAUSE_S)
    return False
