"""The line with which a person joins a tenant. It says where the API is and whom to expect there."""

from __future__ import annotations

import base64

import msgspec

from quorate.crypto.digests import digest
from quorate.errors import InvalidField
from quorate.model.access import DoorAddress
from quorate.model.units import KIB, Bytes32, Hash, Node

PREFIX = "qi1_"
LINE_CHARACTERS_MAX = 32 * KIB
_CHECK_BYTES = 4


class InvitationLine(msgspec.Struct, frozen=True, array_like=True):
    network: Hash
    node: Node
    secret: Bytes32
    url: str
    authority: str
    server_name: str

    @property
    def address(self) -> DoorAddress:
        return DoorAddress(self.url, self.node.hex(), self.authority, self.server_name)

    @property
    def text(self) -> str:
        data = msgspec.msgpack.encode(self)
        return PREFIX + base64.urlsafe_b64encode(_check(data) + data).decode().rstrip("=")

    def __repr__(self) -> str:
        return f"InvitationLine({self.url!r})"


def read_line(text: str) -> InvitationLine:
    """Raises InvalidField, which quotes nothing of the secret."""
    try:
        data = base64.urlsafe_b64decode(text.strip()[len(PREFIX) : LINE_CHARACTERS_MAX] + "==")
        line = msgspec.msgpack.decode(data[_CHECK_BYTES:], type=InvitationLine)
    except (ValueError, RecursionError, msgspec.MsgspecError):
        line = None
    if line is None or line.text != text.strip():
        limit, fix = f"one word that begins with {PREFIX}", "copy all that quorate tenant invite has printed"
        raise InvalidField("damaged, or not one of a tenant", field="invitation", limit=limit, fix=fix)
    return line


def _check(data: bytes) -> bytes:
    return digest("tenant invitation line", data)[:_CHECK_BYTES]
