"""The names of keys in Zenoh.

q/NETWORK/NODE/in/BOX/SENDER    frames for a node; BOX is its side and a channel
q/NETWORK/NODE/up/WORD          a liveliness token: it stands as long as the session of the node can be reached
q/NETWORK/find/TOPIC/NODE       what a node answers; a topic has four words

A node with links to two hubs has a session for each, its sides 0 and 1. Every other node has only side 0.
Behind hubs, SENDER is `*` and the sender is in an attachment, unless the receiver runs a release before 0.6.0.
"""

from __future__ import annotations

import re
from dataclasses import dataclass
from enum import IntEnum

from quorate.errors import InvalidField
from quorate.model.units import NodeId

_NETWORK_BYTES = 8
_NODE = re.compile(r"[0-9a-f]{64}")
_WORD = re.compile(r"[0-9a-z.:\[\]_-]{1,320}")
PAUSE, BYE = "pause", "bye"
"""The last token of a session: another session follows, or none."""
TAKES_PIECES = "p"
"""Ends the name of a run that accepts pieces and attachments. Earlier releases only compare such names."""


class Channel(IntEnum):
    """Messages overtake blobs, and the frames that the parties of a shares job exchange."""

    MESSAGES = 0
    BLOBS = 1
    PARTIES = 2


def node_named(text: str) -> NodeId | None:
    return NodeId(bytes.fromhex(text)) if _NODE.fullmatch(text) else None


@dataclass(frozen=True, slots=True)
class KeyNames:
    prefix: str

    @classmethod
    def of(cls, network: bytes) -> KeyNames:
        if len(network) < _NETWORK_BYTES:
            limit = f"{_NETWORK_BYTES} bytes or more"
            raise InvalidField(
                f"the network id is too short ({len(network)} bytes)",
                field="network",
                limit=limit,
                fix="pass the full network id",
            )
        return cls(f"q/{network[:_NETWORK_BYTES].hex()}")

    def inbox(self, node: NodeId, side: int, channel: Channel, sender: NodeId | None = None) -> str:
        """The key for frames from `sender` to `node`. Without a sender, the pattern for all senders."""
        return f"{self.prefix}/{node.hex()}/in/{side}{channel:d}/{sender.hex() if sender is not None else '*'}"

    def up(self, node: NodeId, word: str) -> str:
        return f"{self.prefix}/{node.hex()}/up/{word}"

    def find(self, topic: str = "*/*/*/*", node: NodeId | None = None) -> str:
        """Without a node, the pattern for all nodes."""
        return f"{self.prefix}/find/{topic}/{node.hex() if node is not None else '*'}"

    def all_up(self, node: NodeId | None = None) -> str:
        """Return the pattern for the tokens of one node, or of all nodes."""
        return f"{self.prefix}/{node.hex() if node is not None else '*'}/up/*"

    def node_up(self, key: str) -> tuple[NodeId, str] | None:
        """Decodes an `up` key. None for other keys."""
        parts = key.split("/")
        if len(parts) != 5 or "/".join(parts[:2]) != self.prefix or parts[3] != "up" or not _WORD.fullmatch(parts[4]):
            return None
        node = node_named(parts[2])
        return None if node is None else (node, parts[4])
