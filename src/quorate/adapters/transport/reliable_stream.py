"""Numbers and retransmits the messages between two nodes, so that a reopened session or a dead relay loses none.

The sender keeps a message until the receiver acknowledges it. If no acknowledgement comes, the sender sends a probe.
The probe is queued behind the messages, so its response shows whether any were lost. Only then are they retransmitted,
so a slow link never gets duplicates. Streams are in memory only: they speed up, but do not replace, a node's retries.
"""

from __future__ import annotations

import struct
from collections import deque
from collections.abc import Callable
from enum import IntEnum

from quorate.model.units import KIB, MIB

KEPT_BYTES_MAX = 32 * MIB
NAME_BYTES = 8
COPIES = 2
"""Each byte that is sent or acknowledged allows this many bytes of retransmission. Without that limit, a peer that
acknowledges nothing would get all kept messages again for each short response."""
COPY_BYTES_MIN = 16 * KIB
PROBE_AGAIN_TICKS = 5
"""An unanswered probe is repeated after this many ticks. A slow node gets probes from all of its peers, and would fall
further behind if it had to respond to each in every tick."""
_HEAD = struct.Struct(">BQ8sQ8sQ")
"""The frame header: kind, sequence number, the sender's stream id, the last number that the sender no longer keeps, the
receiver's stream id, and the last number that the sender has received."""
HEAD_BYTES = _HEAD.size


class FrameKind(IntEnum):
    MESSAGE = 2
    PROBE = 3
    ANSWER = 4
    FIRST_PIECE = 5
    MIDDLE_PIECE = 6
    LAST_PIECE = 7


class Stream:
    """One end of a stream. `name` is a random id, by which the peer detects a restart. `put` sends unreliably."""

    kinds = frozenset({FrameKind.MESSAGE, FrameKind.PROBE, FrameKind.ANSWER})

    def __init__(self, name: bytes, put: Callable[[bytes], None]) -> None:
        self._name, self._put = name, put
        self._kept: deque[tuple[FrameKind, bytes]] = deque()
        self._let_go = self._sent_at_tick = 0  # the number of the last message that is no longer kept
        self._other, self._arrived = bytes(NAME_BYTES), 0
        self._probes = self._copy_bytes = 0
        self._ticks_since_probe = 0
        self._asked: tuple[int, int] | None = None
        """The number of the oldest unanswered probe, and that of the last message sent before it."""
        self.kept_bytes = 0
        self.silent_ticks = 0
        """The ticks for which messages have been unacknowledged without any frame from the other end."""

    @property
    def backlog_bytes(self) -> int:
        """The bytes that the other end has not acknowledged."""
        return self.kept_bytes

    @property
    def held_bytes(self) -> int:
        """The bytes that this end holds in memory."""
        return self.kept_bytes

    def send(self, message: bytes) -> None:
        self._transmit(FrameKind.MESSAGE, message)

    def ping(self) -> None:
        """Make the other end send a frame. Real probes never use the number 0, so nothing is retransmitted."""
        self._frame(FrameKind.PROBE, 0)

    def discard(self) -> None:
        """Drop all buffered messages. The next frame's header makes the other end skip them."""
        self._release(self._sent)
        self.silent_ticks = 0

    def _transmit(self, kind: FrameKind, message: bytes) -> None:
        self._kept.append((kind, message))
        self.kept_bytes += _HEAD.size + len(message)
        self._earn(_HEAD.size + len(message))
        while self.kept_bytes > KEPT_BYTES_MAX:
            self._release(self._let_go + 1)
        self._frame(kind, self._sent, message)

    def tick(self) -> None:
        self._ticks_since_probe += 1
        if self._let_go < self._sent_at_tick:
            self.silent_ticks += 1
            if self._asked is None or self._ticks_since_probe >= PROBE_AGAIN_TICKS:
                self.probe()
        self._sent_at_tick = self._sent

    def probe(self) -> None:
        if self._kept:
            self._probes += 1
            self._ticks_since_probe = 0
            self._asked = self._asked or (self._probes, self._sent)
            self._frame(FrameKind.PROBE, self._probes)

    def receive(self, frame: bytes) -> bytes | None:
        """Process a frame, and return its message if it is the next in order. Raises ValueError for invalid bytes."""
        if len(frame) < _HEAD.size or frame[0] not in self.kinds:
            raise ValueError("a peer sent bytes that are not a valid frame of the message stream")
        kind, number, other, let_go, name, arrived = _HEAD.unpack_from(frame)
        self._arrived = max(self._arrived, let_go) if other == self._other else let_go
        self._other = other
        self.silent_ticks = 0
        if name == self._name:
            before = self.kept_bytes
            self._release(arrived)
            self._earn(before - self.kept_bytes)
        if kind == FrameKind.PROBE:
            self._frame(FrameKind.ANSWER, number)
        elif kind == FrameKind.ANSWER:
            self._answered(number)
        elif number == self._arrived + 1:
            self._arrived = number
            return frame[_HEAD.size :]
        return None

    def _answered(self, probe: int) -> None:
        if self._asked is None or probe < self._asked[0]:
            return
        has_lost = self._let_go < self._asked[1]
        self._asked = None
        self._end_round(has_lost=has_lost)

    def _end_round(self, *, has_lost: bool) -> None:
        if has_lost:
            self._send_again(KEPT_BYTES_MAX)

    def _send_again(self, bytes_max: int) -> int:
        """Retransmit the oldest messages, and return the number of the last one that was retransmitted."""
        self._copy_bytes = max(self._copy_bytes, COPY_BYTES_MIN)
        for number, (kind, message) in enumerate(self._kept, self._let_go + 1):
            self._frame(kind, number, message)
            self._copy_bytes = max(0, self._copy_bytes - _HEAD.size - len(message))
            bytes_max -= _HEAD.size + len(message)
            if not self._copy_bytes or bytes_max <= 0:
                return number
        return self._sent

    def _earn(self, size_bytes: int) -> None:
        self._copy_bytes = min(self._copy_bytes + COPIES * size_bytes, COPIES * KEPT_BYTES_MAX)

    @property
    def _sent(self) -> int:
        return self._let_go + len(self._kept)

    def _release(self, number: int) -> None:
        while self._kept and self._let_go < number:
            self.kept_bytes -= _HEAD.size + len(self._kept.popleft()[1])
            self._let_go += 1

    def _frame(self, kind: int, number: int, body: bytes = b"") -> None:
        self._put(_HEAD.pack(kind, number, self._name, self._let_go, self._other, self._arrived) + body)
