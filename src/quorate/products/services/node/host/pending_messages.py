"""The messages that have come to a member and have no number yet, with those who wait for their replies."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field

from quorate.model.services.service_slot import SLOT_BYTES_MAX, SLOT_MESSAGES_MAX, ServiceMessage
from quorate.model.units import MIB, Digest, NodeId
from quorate.products.services.rules.admission import MESSAGE_OVERHEAD_BYTES, message_bytes
from quorate.products.services.rules.failure_detector import CROWDED_OUT_MS

SENDER_MESSAGES_MAX, SENDER_BYTES_MAX = 512, 16 * MIB
MESSAGES_MAX, BYTES_MAX = 2_048, 64 * MIB
"""For all senders but members, so that a full queue does not make a leader ignore them."""
FORGOTTEN_MS = CROWDED_OUT_MS + 10_000
"""A message that nobody has sent again for so long is dropped. By then a leader that leaves it out is replaced."""


@dataclass
class WaitingMessage:
    """`sender` was the first to bring it. It has waited for this leader `since_ms`."""

    message: ServiceMessage
    sender: NodeId
    since_ms: int
    sent_ms: int
    passed_on_ms: int = 0
    gateways: set[NodeId] = field(default_factory=set)


class WaitingMessages(dict[Digest, WaitingMessage]):
    """By their ids, the oldest first."""

    def __init__(self) -> None:
        super().__init__()
        self._counts, self._bytes = Counter[NodeId](), Counter[NodeId]()

    def take(self, key: Digest, waiting: WaitingMessage, *, is_member: bool) -> bool:
        """False if there is no room."""
        sender, size = waiting.sender, message_bytes(waiting.message)
        is_full = len(self) >= MESSAGES_MAX or self._bytes.total() + size > BYTES_MAX
        has_enough = self._counts[sender] >= SENDER_MESSAGES_MAX or self._bytes[sender] + size > SENDER_BYTES_MAX
        if has_enough or (is_full and not is_member):
            return False
        self[key] = waiting
        self._counts[sender] += 1
        self._bytes[sender] += size
        return True

    def remove(self, key: Digest) -> WaitingMessage | None:
        if (waiting := self.pop(key, None)) is not None:
            self._counts[waiting.sender] -= 1
            self._bytes[waiting.sender] -= message_bytes(waiting.message)
        return waiting

    def next_slot(self, is_ready: Callable[[Digest, ServiceMessage], bool]) -> Iterator[ServiceMessage]:
        """The oldest messages that fit into one slot, with room for a tick."""
        count, size_bytes = 1, 4 * MESSAGE_OVERHEAD_BYTES
        for key, waiting in self.items():
            if is_ready(key, waiting.message):
                count, size_bytes = count + 1, size_bytes + message_bytes(waiting.message)
                if count > SLOT_MESSAGES_MAX or size_bytes > SLOT_BYTES_MAX:
                    return
                yield waiting.message
