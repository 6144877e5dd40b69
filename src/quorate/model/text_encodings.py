"""Normalizes the encoding and the line endings of text. `files/saved_text.py` uses it to read files."""

from __future__ import annotations

import codecs
import re
from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import TypeAlias

_Decoder: TypeAlias = Callable[[bytes, str, bool], tuple[str, int]]
BLOCK_BYTES = 1 << 16
_WIDE_FORMS = (
    (rb"\xff\xfe\0\0", codecs.utf_32_le_decode),  # before UTF-16, whose byte order mark is a prefix of this one
    (rb"\0\0\xfe\xff", codecs.utf_32_be_decode),
    (rb"\xff\xfe|(?:[^\0]\0){2}", codecs.utf_16_le_decode),
    (rb"\xfe\xff|(?:\0[^\0]){2}", codecs.utf_16_be_decode),
)
"""The decoders are referenced directly, because a lookup by name needs an import, which a jailed worker cannot do."""
_CONTROLS = (*range(0x09), *range(0x0E, 0x1A))
"""Control characters that identify binary data whose first bytes only look like UTF-16 or UTF-32."""


def plain_bytes(data: bytes) -> bytes:
    """Convert `data` with `as_utf8`, and normalize line endings to LF. A lone CR ends a line only in a text without LF.
    Elsewhere editors disagree about it, and it could turn the rest of a comment into an active line."""
    data = as_utf8(data)
    if b"\n" not in data:
        return data.replace(b"\r", b"\n")
    # Windows doubles the CR when a program writes CRLF to a file in text mode.
    return data.replace(b"\r\r\n", b"\n").replace(b"\r\n", b"\n")


def as_utf8(data: bytes) -> bytes:
    """Convert Unicode text to UTF-8 without a byte order mark. Return any other data unchanged."""
    decoder = _find_wide_decoder(data)
    return b"".join(_convert_blocks(data, decoder)) if decoder else data.removeprefix(codecs.BOM_UTF8)


def utf8_blocks(data: bytes) -> Iterator[bytes]:
    """Return the result of `as_utf8` in blocks, so that a text can be measured without copying all of it."""
    if decoder := _find_wide_decoder(data):
        return _convert_blocks(data, decoder)
    start = len(codecs.BOM_UTF8) if data.startswith(codecs.BOM_UTF8) else 0
    return (data[at : at + BLOCK_BYTES] for at in range(start, len(data), BLOCK_BYTES))


def _find_wide_decoder(data: bytes) -> _Decoder | None:
    for start, decoder in _WIDE_FORMS:
        if re.match(start, data):
            with suppress(UnicodeDecodeError):
                if not any(control in block for block in _convert_blocks(data, decoder) for control in _CONTROLS):
                    return decoder
    return None


def _convert_blocks(data: bytes, decoder: _Decoder) -> Iterator[bytes]:
    at = 0
    while at < len(data):
        text, used = decoder(data[at : at + BLOCK_BYTES], "strict", at + BLOCK_BYTES >= len(data))
        yield (text if at else text.lstrip("\ufeff")).encode()
        at += used
