"""A member's queue of messages that have not been ordered yet, with the gateways that wait for their replies."""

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
"""The total limits. Members are exempt, so that a leader with a full queue still accepts what they forward."""
FORGOTTEN_MS = CROWDED_OUT_MS + 10_000
"""A message that is not resent within this time is dropped. By then a leader that ignores it has been replaced."""


@dataclass
class WaitingMessage:
    """A queued message. `sender` delivered it first, and `since_ms` is when it began to wait for the current leader."""

    message: ServiceMessage
    sender: NodeId
    since_ms: int
    sent_ms: int  # when it last arrived; on a follower, only from `sender`
    passed_on_ms: int = 0  # when it was last forwarded to the leader
    gateways: set[NodeId] = field(default_factory=set)


class WaitingMessages(dict[Digest, WaitingMessage]):
    """The queued messages by id, oldest first."""

    def __init__(self) -> None:
        super().__init__()
        self._counts, self._bytes = Counter[NodeId](), Counter[NodeId]()

    def take(self, key: Digest, waiting: WaitingMessage, *, is_member: bool) -> bool:
        """Add a message, or return False if the queue or the sender's share of it is full."""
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
        """Yield the oldest ready messages that fit into one slot (the next batch), leaving room for a timer message."""
        count, size_bytes = 1, 4 * MESSAGE_OVERHEAD_BYTES
        for key, waiting in self.items():
            if is_ready(key, waiting.message):
                count, size_bytes = count + 1, size_bytes + message_bytes(waiting.message)
                if count > SLOT_MESSAGES_MAX or size_bytes > SLOT_BYTES_MAX:
                    return
                yield waiting.message
