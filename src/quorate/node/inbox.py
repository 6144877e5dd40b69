"""The queue of everything that waits for a turn of the node's loop.

There is one queue for the node's own work (clocks, results of runs, calls of its API) and one for the messages of each
peer. Each turn takes items from all queues in rotation. So a peer that sends a flood delays only its own messages. No
queue may be longer than the memory that is still free, so one peer cannot fill the memory that others need.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from itertools import islice
from typing import NamedTuple

from quorate.model.units import MIB, NodeId
from quorate.node.loop_turn import Work

INBOX_BYTES_MAX = 256 * MIB
"""The most bytes of messages from all peers together. One peer alone can use half of it, two peers a third each."""
ITEM_BYTES = 4_096
"""The size that is added for each message. It is more than a message really needs, and so also limits the number of
messages."""


class RawEnvelope(NamedTuple):
    """An unopened envelope."""

    sender: NodeId
    data: bytes


class Inbox:
    """`refused` counts messages without room. They are lost, and their senders send them again, as after any loss."""

    def __init__(self) -> None:
        self._own: deque[Work] = deque()
        self._envelopes: dict[NodeId, deque[RawEnvelope]] = {}
        self._bytes: dict[NodeId, int] = {}
        self._all_bytes = 0
        self.refused = 0

    def __len__(self) -> int:
        return len(self._own) + sum(len(line) for line in self._envelopes.values())

    def __bool__(self) -> bool:
        return bool(self._own or self._envelopes)

    def put(self, work: Work) -> None:
        self._own.append(work)

    def post(self, message: RawEnvelope) -> bool:
        """Adds a message. Returns False if there was no room."""
        sender, size = message.sender, len(message.data) + ITEM_BYTES
        waiting, all_waiting = self._bytes.get(sender, 0) + size, self._all_bytes + size
        if waiting > INBOX_BYTES_MAX - all_waiting:
            self.refused += 1
            return False
        self._bytes[sender], self._all_bytes = waiting, all_waiting
        self._envelopes.setdefault(sender, deque()).append(message)
        return True

    def take(self, most: int) -> Iterator[Work | RawEnvelope]:
        """Takes up to `most` of the items that wait now: one of each queue in turn, starting with the node's own work.
        If the caller stops early, the others stay."""
        return islice(self._in_turn(), min(most, len(self)))

    def _in_turn(self) -> Iterator[Work | RawEnvelope]:
        while self:
            if self._own:
                yield self._own.popleft()
            for sender in list(self._envelopes):
                yield self._next_of(sender)

    def _next_of(self, sender: NodeId) -> RawEnvelope:
        """Takes a message of `sender`, and moves its queue to the end, so that the next turn starts with another
        one."""
        line = self._envelopes.pop(sender)
        message = line.popleft()
        size = len(message.data) + ITEM_BYTES
        self._all_bytes -= size
        self._bytes[sender] -= size
        if line:
            self._envelopes[sender] = line
        else:
            del self._bytes[sender]
        return message
