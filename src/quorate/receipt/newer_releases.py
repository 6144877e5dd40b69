"""Tells the receipt of a newer release from a forged one, after it has failed its check.

Such a receipt may have any new field or word, so only these are read: the number in its format, the version of its
genesis, and the protocol of its checkpoints. The checkpoint of a channel may be older than the job, so there the
protocol that the provider's offer names counts too. Nobody vouches for these numbers: they never make a receipt pass.
"""

from __future__ import annotations

import base64
import re
from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import Any

import msgspec

from quorate.errors import MalformedBytes, OtherVersion
from quorate.model.codec import entry_in
from quorate.model.protocols import NEWEST, require_spoken
from quorate.model.text_encodings import as_utf8

_FORMAT = re.compile(r"quorate [a-z ]{1,32} ([2-9]|[1-9][0-9]{1,8})")
"""All formats of this release have the number 1."""


def refuse_newer_file(data: bytes) -> None:
    """Raises OtherVersion if this JSON is of a newer release."""
    try:
        file = msgspec.json.decode(as_utf8(data), type=dict[str, Any])
    except (msgspec.MsgspecError, RecursionError, ValueError):
        return
    if isinstance(name := file.get("format"), str) and _FORMAT.fullmatch(name):
        raise OtherVersion(f'a newer release wrote this "{name}"', field="format", fix="install the newest Quorate")
    refuse_newer(file.get("receipt"))


def _from_base64(text: str) -> bytes:
    return base64.b64decode(text, validate=True)


def refuse_newer(plain: object, bytes_of: Callable[[str], bytes] = _from_base64) -> None:
    """The same for a value as dicts and lists, with bytes as they are or as text."""
    genesis = plain.get("genesis") if isinstance(plain, dict) else None
    if isinstance(genesis, dict) and type(version := genesis.get("version")) is int:
        require_spoken(version)
    statements = [item for item in _maps_in(plain) if "noun" in item]
    in_channel = any(item["noun"] == "agreement" and _entry(item, "channel", bytes_of) for item in statements)
    for item in statements:
        if item["noun"] == "checkpoint" or (in_channel and item["noun"] == "offer"):
            protocol = _entry(item, "protocol", bytes_of)
            if type(protocol) is int and protocol > NEWEST:
                require_spoken(protocol)


def refuse_newer_value(value: msgspec.Struct) -> None:
    refuse_newer(msgspec.to_builtins(value, builtin_types=(bytes,)))


def _maps_in(plain: object) -> Iterator[dict[str, Any]]:
    left = [plain]
    while left:
        if isinstance(item := left.pop(), dict):
            yield item
            left += item.values()
        elif isinstance(item, list | tuple):
            left += item


def _entry(statement: dict[str, Any], key: str, bytes_of: Callable[[str], bytes]) -> object:
    body = statement.get("body")
    with suppress(MalformedBytes, ValueError):
        body = bytes_of(body) if isinstance(body, str) else body
        return entry_in(body, key) if isinstance(body, bytes) else None
    return None
