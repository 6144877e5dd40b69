"""Distinguishes the receipt of a newer release from a forged one, after it has failed verification.

Such a receipt may have any new field or value, so only three things are read: the number in its format, the version of
its genesis, and the protocol of its checkpoints. A payment channel's checkpoint may be older than the job, so for such
a job the protocol in the provider's offer is read too. These numbers are unverified, so they never make a receipt pass.
"""

from __future__ import annotations

import base64
import re
from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import Any

import msgspec

from quorate.errors import MalformedBytes, OtherVersion
from quorate.model.protocols import NEWEST, require_supported_protocol
from quorate.model.serialization.codec import entry_in
from quorate.model.text_encodings import as_utf8

_FORMAT = re.compile(r"quorate [a-z ]{1,32} ([2-9]|[1-9][0-9]{1,8})")
"""All formats of this release have the number 1."""


def refuse_newer_file(data: bytes) -> None:
    """Raise OtherVersion if a newer release wrote this JSON file. Do nothing for any other data."""
    try:
        file = msgspec.json.decode(as_utf8(data), type=dict[str, Any])
    except (msgspec.MsgspecError, RecursionError, ValueError):
        return
    if isinstance(name := file.get("format"), str) and _FORMAT.fullmatch(name):
        raise OtherVersion(f'a newer release wrote this "{name}"', field="format", fix="install the newest Quorate")
    refuse_newer(file.get("receipt"))


def _from_base64(text: str) -> bytes:
    """Decode strict base64. Raises ValueError."""
    return base64.b64decode(text, validate=True)


def refuse_newer(plain: object, bytes_of: Callable[[str], bytes] = _from_base64) -> None:
    """Raise OtherVersion if a receipt uses a protocol version that this release does not support.

    `plain` is the receipt as nested dictionaries and lists. `bytes_of` decodes binary fields that are given as strings.
    """
    genesis = plain.get("genesis") if isinstance(plain, dict) else None
    if isinstance(genesis, dict) and type(version := genesis.get("version")) is int:
        require_supported_protocol(version)
    statements = [item for item in _walk_dicts(plain) if "noun" in item]
    in_channel = any(item["noun"] == "agreement" and _read_body_field(item, "channel", bytes_of) for item in statements)
    for item in statements:
        if item["noun"] == "checkpoint" or (in_channel and item["noun"] == "offer"):
            protocol = _read_body_field(item, "protocol", bytes_of)
            if type(protocol) is int and protocol > NEWEST:
                require_supported_protocol(protocol)


def refuse_newer_value(value: msgspec.Struct) -> None:
    """Raise OtherVersion if a decoded receipt uses an unsupported protocol."""
    refuse_newer(msgspec.to_builtins(value, builtin_types=(bytes,)))


def _walk_dicts(plain: object) -> Iterator[dict[str, Any]]:
    """Yield every dictionary in a nested value, without recursion."""
    pending = [plain]
    while pending:
        if isinstance(item := pending.pop(), dict):
            yield item
            pending += item.values()
        elif isinstance(item, list | tuple):
            pending += item


def _read_body_field(statement: dict[str, Any], key: str, bytes_of: Callable[[str], bytes]) -> object:
    """Return the field `key` of a signed statement's CBOR body, or None if it cannot be read.

    `bytes_of` decodes a body that is given as a string, such as base64.
    """
    body = statement.get("body")
    with suppress(MalformedBytes, ValueError):
        body = bytes_of(body) if isinstance(body, str) else body
        return entry_in(body, key) if isinstance(body, bytes) else None
    return None
