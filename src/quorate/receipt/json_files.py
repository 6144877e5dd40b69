"""What all receipt files share: their values count, and not how an editor or `jq` has spelled them.

A reader decodes the receipt, writes it again, and compares both files. So a file cannot show a person anything that the
check has not seen, such as a key given twice. docs/spec/values.md has the rules.
"""

from __future__ import annotations

import json
import re
from operator import itemgetter

import msgspec

from quorate.errors import MalformedBytes
from quorate.model.text_encodings import as_utf8

_FORMAT_FIRST = re.compile(rb'\s*\{\s*"format"\s*:\s*"([ \w]*)"')
_EXPONENT = re.compile(rb"\+1\d[\s,\]}]")
_STRING_OR_POWER = re.compile(rb'"(?:[^"\\]++|\\.)*+"?|([\s:,\[]-?[1-9])(?:\.(\d{1,10}))?[eE]\+(1\d)(?=[\s,\]}])')
_STRINGS_MAX = 200_000
"""Each string costs a call and memory, and a forged file can have millions."""


class _Head(msgspec.Struct):
    format: str


def readable_json(data: bytes) -> bytes:
    """The file in UTF-8, with all digits for a round integer that was shortened to 1.5e+17."""
    data = as_utf8(data)
    return _STRING_OR_POWER.sub(_in_digits, data, _STRINGS_MAX) if _EXPONENT.search(data) else data


def _in_digits(found: re.Match[bytes]) -> bytes:
    return found[1] + (found[2] or b"").ljust(int(found[3]), b"0") if found[1] else found[0]


def format_in(data: bytes) -> str:
    """Empty if the file names none. One that begins with its format tells it even if the rest is damaged."""
    data = as_utf8(data)
    if first := _FORMAT_FIRST.match(data):
        return first[1].decode()
    try:
        return msgspec.json.decode(data, type=_Head).format
    except (msgspec.MsgspecError, RecursionError, ValueError):
        return ""


def require_same_values(data: bytes, written: bytes) -> None:
    """`data` must have passed the decoder of its type, which bounds its depth. Raises MalformedBytes."""
    if msgspec.json.format(data, indent=-1).strip() != written and _values(data) != _values(written):
        said = "not the one form of a receipt file: a key is repeated or missing, or a value was changed"
        raise MalformedBytes(said, field="receipt", fix="ask for the file as it was written", evidence=data[:256])


def _values(data: bytes) -> object:
    """An object becomes its sorted pairs, among which a repeated key stays. Integers stay digits, so 1 is not true."""
    return json.loads(
        data.decode(), parse_int=str.encode, object_pairs_hook=lambda pairs: tuple(sorted(pairs, key=itemgetter(0)))
    )
