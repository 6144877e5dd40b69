"""Decodes a receipt in the formats of a node's HTTP API: canonical CBOR, or JSON with hexadecimal bytes."""

from __future__ import annotations

from contextlib import suppress

import msgspec

from quorate.errors import MalformedBytes, QuorateError
from quorate.model.outcome import Receipt
from quorate.model.serialization import json_form
from quorate.model.serialization.codec import decode, encode, entry_in, type_tag
from quorate.receipt.json_files import require_same_values
from quorate.receipt.newer_releases import refuse_newer

_CBOR_START = b"av"
"""After the header of its CBOR map, every encoded value begins with the key `v`."""


class _Head(msgspec.Struct):
    type: str


def is_cbor(data: bytes) -> bool:
    """Return whether the data begins like a value in Quorate's canonical CBOR."""
    return b"\xa0" <= data[:1] <= b"\xb8" and _CBOR_START in data[1:4]


def is_api_json(data: bytes) -> bool:
    """Return whether the data is JSON whose `type` field says that it is a receipt from the HTTP API."""
    try:
        return msgspec.json.decode(data, type=_Head).type == type_tag(Receipt)
    except (msgspec.MsgspecError, RecursionError, ValueError):
        return False


def from_cbor(data: bytes) -> Receipt:
    """Decode a receipt from canonical CBOR. Raises MalformedBytes, or OtherVersion for a newer release's receipt."""
    try:
        return decode(data, Receipt)
    except MalformedBytes:
        with suppress(MalformedBytes):
            names = ("genesis", "agreement", "offers", "escrow", "settlement")
            refuse_newer({name: entry_in(data, name) for name in names})
        raise


def from_api_json(data: bytes) -> Receipt:
    """Decode a receipt from the HTTP API's JSON. Raises MalformedBytes, or OtherVersion if it is too new."""
    plain = json_form.parsed(data)
    try:
        receipt = decode(encode(json_form.from_plain(plain, Receipt)), Receipt)
        require_same_values(data, json_form.to_json(receipt))
    except (QuorateError, RecursionError, ValueError) as error:
        genesis = plain.get("genesis")
        if isinstance(genesis, dict) and json_form.DECIMAL.fullmatch(str(genesis.get("version"))):
            genesis["version"] = int(genesis["version"])
        refuse_newer(plain, bytes.fromhex)
        why = f"{error.field}: {error.message}" if isinstance(error, QuorateError) else error
        raise MalformedBytes(f"the file is damaged: {why}", field="receipt", fix="download the receipt again") from None
    return receipt
