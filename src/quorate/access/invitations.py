"""The invitation line with which a person joins a tenant: the API's address, the node's identity, and a secret."""

from __future__ import annotations

import base64
import re
from itertools import accumulate, islice

import msgspec

from quorate.access.pasted_text import the_only, unquoted
from quorate.crypto.digests import digest
from quorate.errors import InvalidField
from quorate.model.units import KIB, Bytes32, Hash, Node
from quorate.model.users.access import DoorAddress

PREFIX = "qi1_"
LINE_CHARACTERS_MAX = 32 * KIB
_CHECK_BYTES = 4
_STARTS_MAX, _PIECES_MAX = 8, 600


class InvitationLine(msgspec.Struct, frozen=True, array_like=True):
    """An invitation. `authority` (trusted PEM certificates) and `server_name` are for the TLS check of `url`."""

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
        return PREFIX + base64.urlsafe_b64encode(_checksum(data) + data).decode().rstrip("=")

    def __repr__(self) -> str:
        return f"InvitationLine({self.url!r})"


def read_line(text: str) -> InvitationLine:
    """Find and parse the invitation in pasted text. Raises a UserError, which never quotes the secret."""
    text = unquoted(text)
    starts = (found.start() for found in islice(re.finditer(r"\s?".join(PREFIX), text), _STARTS_MAX))
    lines = {line for start in starts if (line := _line_at_start(text[start : start + 2 * LINE_CHARACTERS_MAX]))}
    if not lines:
        limit, fix = f"one word that begins with {PREFIX}", "copy everything that quorate tenant invite printed"
        raise InvalidField(
            "the invitation is damaged, or is not an invitation to a tenant", field="invitation", limit=limit, fix=fix
        )
    return the_only(lines)


def _line_at_start(text: str) -> InvitationLine | None:
    """Parse the invitation at the start of `text`. It may be wrapped, so join words until the checksum matches."""
    pieces = re.split(r"[^A-Za-z0-9_\s-]", text, maxsplit=1)[0].split()
    for word in accumulate(pieces[:_PIECES_MAX]):
        try:
            data = base64.urlsafe_b64decode(word[len(PREFIX) : LINE_CHARACTERS_MAX] + "==")
            line = msgspec.msgpack.decode(data[_CHECK_BYTES:], type=InvitationLine)
        except (ValueError, RecursionError, msgspec.MsgspecError):
            continue
        return line if line.text == word else None
    return None


def _checksum(data: bytes) -> bytes:
    return digest("tenant invitation line", data)[:_CHECK_BYTES]
