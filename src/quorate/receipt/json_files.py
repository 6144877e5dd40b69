"""Reads JSON receipt files so that only their values matter, and not how an editor or `jq` has formatted them.

A verifier decodes the receipt, encodes it again, and compares both files. So a file cannot show a person anything that
was not verified, such as a key given twice. docs/spec/values.md has the rules.
"""

from __future__ import annotations

import json
import re
from operator import itemgetter

import msgspec

from quorate.errors import MalformedBytes
from quorate.model.text_encodings import as_utf8

HEAD_BYTES = 128
"""This much of a file is enough for `is_chain_receipt`."""
_FORMAT_FIRST = re.compile(rb'\s*\{\s*"format"\s*:\s*"([ \w]*)"')
_EXPONENT = re.compile(rb"\+1\d[\s,\]}]")  # a quick test for a number such as 1.5e+17
_STRING_OR_POWER = re.compile(rb'"(?:[^"\\]++|\\.)*+"?|([\s:,\[]-?[1-9])(?:\.(\d{1,10}))?[eE]\+(1\d)(?=[\s,\]}])')
_STRINGS_MAX = 200_000
"""The limit on strings to scan. Each costs a Python call and memory, and a forged file can have millions."""


class _Head(msgspec.Struct):
    format: str


def readable_json(data: bytes) -> bytes:
    """Return the file in UTF-8, with integers that a JSON tool shortened (as in 1.5e+17) written out in full."""
    data = as_utf8(data)
    return _STRING_OR_POWER.sub(_expand_exponent, data, _STRINGS_MAX) if _EXPONENT.search(data) else data


def _expand_exponent(match: re.Match[bytes]) -> bytes:
    """Return a JSON number such as 1.5e+17 with all its digits. A match of a JSON string is returned unchanged."""
    return match[1] + (match[2] or b"").ljust(int(match[3]), b"0") if match[1] else match[0]


def read_format_name(data: bytes) -> str:
    """Return the `format` field of a JSON file, or an empty string.

    If it is the first field, it is found even when the rest of the file is damaged.
    """
    data = as_utf8(data)
    if first := _FORMAT_FIRST.match(data):
        return first[1].decode()
    try:
        return msgspec.json.decode(data, type=_Head).format
    except (msgspec.MsgspecError, RecursionError, ValueError):
        return ""


def is_chain_receipt(head: bytes) -> bool:
    """Return whether a file that begins with `head` claims to be the receipt of a chain, of any release."""
    return read_format_name(head[:HEAD_BYTES]).startswith("quorate chain receipt ")


def require_same_values(data: bytes, written: bytes) -> None:
    """Raise MalformedBytes unless a receipt file has the same JSON values as its re-encoded form.

    This keeps a file from showing anything that was not verified, such as a repeated key. `data` is the file, and
    `written` the result of decoding and encoding it. That decoding must come first, as it bounds the depth.
    """
    if msgspec.json.format(data, indent=-1).strip() != written and _parse_for_comparison(data) != _parse_for_comparison(
        written
    ):
        message = (
            "this is not the one form that a receipt file may have: a key is repeated or missing, or a value was "
            "changed"
        )
        raise MalformedBytes(message, field="receipt", fix="ask the sender for the original file", evidence=data[:256])


def _parse_for_comparison(data: bytes) -> object:
    """Parse JSON so that only whitespace, escapes and the order of keys are ignored.

    An object becomes its sorted pairs, so a repeated key is kept. Integers stay digits, so 1 does not equal true.
    """
    return json.loads(
        data.decode(), parse_int=str.encode, object_pairs_hook=lambda pairs: tuple(sorted(pairs, key=itemgetter(0)))
    )
