"""Sends messages to one peer, in order, without blocking the event loop.

A send takes about 15 µs while the peer reads, but seconds once the buffers (2.5 MB or more on loopback) are full. So
the event loop sends directly only if little was sent since the peer's last message. Otherwise the message is queued for
a worker thread, or dropped if the queue is full.
"""

from __future__ import annotations

import threading
from collections import deque
from collections.abc import Callable
from typing import Any

from quorate.model.units import MIB

STRAIGHT_BYTES_MAX = 256 * 1024
"""The limit for direct sends. It is far below the buffer size, so they never block, even if the peer stops reading."""
QUEUE_BYTES_MAX = 32 * MIB

Submit = Callable[[Callable[[], None]], Any]


class PeerQueue:
    """The send queue for one peer. Call `send` and `heard` in the event loop. `put` does the actual, blocking send."""

    def __init__(self, put: Callable[[bytes], None], submit: Submit) -> None:
        self._put = put
        self._submit = submit
        self._lock = threading.Lock()
        self._queue: deque[bytes] = deque()
        self._queued_bytes = 0
        self._draining = False
        self._unheard_bytes = 0
        self.shed = 0  # the number of dropped messages

    def send(self, payload: bytes) -> None:
        self._unheard_bytes += len(payload)
        # Only the event loop starts `_drain`, so if it is not running now, sending directly keeps the order.
        if not self._draining and self._unheard_bytes <= STRAIGHT_BYTES_MAX:
            self._put(payload)
        else:
            self.queue(payload)

    def queue(self, payload: bytes) -> None:
        """Queue the message for a worker thread, or drop it if the queue is full."""
        with self._lock:
            if self._queued_bytes + len(payload) > QUEUE_BYTES_MAX:
                self.shed += 1
                return
            self._queue.append(payload)
            self._queued_bytes += len(payload)
            if self._draining:
                return
            self._draining = True
        self._submit(self._drain)

    def heard(self) -> None:
        """Record that the peer has sent something, which shows that it is also reading."""
        self._unheard_bytes = 0

    def close(self) -> None:
        """Drop all queued messages."""
        with self._lock:
            self._queue.clear()
            self._queued_bytes = 0

    def _drain(self) -> None:
        while True:
            with self._lock:
                if not self._queue:
                    self._draining = False
                    return
                payload = self._queue.popleft()
                self._queued_bytes -= len(payload)
            self._put(payload)
