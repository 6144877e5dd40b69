"""Brings the encodings and line ends of a text into one form. `files/saved_text.py` reads files with it."""

from __future__ import annotations

import codecs
import re
from contextlib import suppress

_WIDE_FORMS = (
    (rb"\xff\xfe\0\0|\0\0\xfe\xff", codecs.utf_32_decode),  # before UTF-16, whose mark is the start of this one
    (rb"\xff\xfe|\xfe\xff", codecs.utf_16_decode),
    (rb"(?:[^\0]\0){2}", codecs.utf_16_le_decode),
    (rb"(?:\0[^\0]){2}", codecs.utf_16_be_decode),
)
"""The decoders are not looked up by name, because a jailed worker can import nothing."""
_CONTROLS = rb"[\0-\x08\x0e-\x19]"
"""They tell binary data that only begins like UTF-16."""


def plain_bytes(data: bytes) -> bytes:
    """`as_utf8`, with LF for each line end. A lone CR ends a line only in a text without LF: elsewhere, editors
    disagree on it, and it could turn the rest of a comment into a rule."""
    data = as_utf8(data)
    if b"\n" not in data:
        return data.replace(b"\r", b"\n")
    # Windows doubles the CR when a program writes CRLF to a file in text mode.
    return data.replace(b"\r\r\n", b"\n").replace(b"\r\n", b"\n")


def as_utf8(data: bytes) -> bytes:
    """Unicode text as UTF-8 without a byte order mark. All other bytes stay as they are."""
    for start, decoder in _WIDE_FORMS:
        if re.match(start, data):
            with suppress(UnicodeDecodeError):
                if not re.search(_CONTROLS, narrow := decoder(data, "strict", True)[0].encode()):
                    return narrow.removeprefix(codecs.BOM_UTF8)
    return data.removeprefix(codecs.BOM_UTF8)
