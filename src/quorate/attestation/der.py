"""Parses the subset of DER (X.690) that certificates need.

AMD gives every chip certificate the serial number 0. `cryptography` warns about this, and has announced that it will
reject such certificates. They are therefore parsed here, and the library only checks the signatures.
"""

from __future__ import annotations

import re
from datetime import UTC, datetime
from typing import NamedTuple

from quorate.errors import MalformedEvidence

BOOLEAN, INTEGER, BITS, OCTETS, OID, UTC_TIME, LONG_TIME, SEQUENCE, SET = 1, 2, 3, 4, 6, 0x17, 0x18, 0x30, 0x31
_TIME = re.compile(rb"(\d{4})(\d\d)(\d\d)(\d\d)(\d\d)(\d\d)Z")


def unreadable() -> MalformedEvidence:
    return MalformedEvidence(
        "a certificate or a list of revocations cannot be read", fix="get it from the vendor again"
    )


class DerItem(NamedTuple):
    """One DER item. `whole` includes the tag and length. Methods raise MalformedEvidence for an unexpected form."""

    tag: int
    body: bytes
    whole: bytes

    def content(self, tag: int) -> bytes:
        if self.tag != tag:
            raise unreadable()
        return self.body

    def items(self, least: int = 0, most: int = 1 << 16, tag: int = SEQUENCE) -> list[DerItem]:
        body, found, at = self.content(tag), [], 0
        while at < len(body):
            found.append(_item_at(body, at))
            at += len(found[-1].whole)
        if not least <= len(found) <= most:
            raise unreadable()
        return found

    def number(self) -> int:
        """Return the value of a non-negative INTEGER of at most four bytes."""
        body = self.content(INTEGER)
        if not 1 <= len(body) <= 4 or body[0] & 0x80:
            raise unreadable()
        return int.from_bytes(body)

    def time_ms(self) -> int:
        text = self.content(LONG_TIME) if self.tag != UTC_TIME else (b"20" if self.body < b"50" else b"19") + self.body
        if not (found := _TIME.fullmatch(text)):
            raise unreadable()
        year, month, day, hour, minute, second = map(int, found.groups())
        try:
            return int(datetime(year, month, day, hour, minute, second, tzinfo=UTC).timestamp()) * 1000
        except ValueError:
            raise unreadable() from None


def read(data: bytes) -> DerItem:
    """Parse `data` as exactly one item, without trailing bytes."""
    item = _item_at(data, 0)
    if len(item.whole) != len(data):
        raise unreadable()
    return item


def oid(dotted: str) -> bytes:
    """Return the DER content bytes of a dotted object identifier. Identifiers are compared in this form."""
    first, second, *rest = map(int, dotted.split("."))
    content = bytearray()
    for arc in (40 * first + second, *rest):
        content += bytes(0x80 | arc >> shift & 0x7F for shift in range((arc.bit_length() - 1) // 7 * 7, 0, -7))
        content.append(arc & 0x7F)
    return bytes(content)


def _item_at(data: bytes, at: int) -> DerItem:
    if at + 2 > len(data) or data[at] & 0x1F == 0x1F:
        raise unreadable()
    size, start = data[at + 1], at + 2
    if size & 0x80:
        digits = size & 0x7F
        size, start = int.from_bytes(data[start : start + digits]), start + digits
        if digits not in (1, 2) or size < (0x80 if digits == 1 else 0x100):
            raise unreadable()
    if start + size > len(data):
        raise unreadable()
    return DerItem(data[at], data[start : start + size], data[at : start + size])
