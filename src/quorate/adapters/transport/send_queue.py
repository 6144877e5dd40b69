"""Sends messages to one peer, in order, without blocking the event loop.

Sending a message takes about 15 µs while the peer reads. If the peer stops reading and the buffers (2.5 MB and more on
loopback) are full, it can take seconds. So the event loop sends a message itself only if little was sent since the last
message of the peer. Otherwise the message is queued, and a worker thread sends it. If the queue is full, messages are
dropped.
"""

from __future__ import annotations

import threading
from collections import deque
from collections.abc import Callable
from typing import Any

from quorate.model.units import MIB

STRAIGHT_BYTES_MAX = 256 * 1024
"""Far less than the buffers hold, so that the event loop can always send this much at once, even if the peer has
stopped reading."""
QUEUE_BYTES_MAX = 32 * MIB

Submit = Callable[[Callable[[], None]], Any]


class Lane:
    """Call `send` and `heard` in the event loop. `_drain` runs in a worker thread. `put` sends one message."""

    def __init__(self, put: Callable[[bytes], None], submit: Submit) -> None:
        self._put = put
        self._submit = submit
        self._lock = threading.Lock()
        self._queue: deque[bytes] = deque()
        self._queued_bytes = 0
        self._draining = False
        self._unheard_bytes = 0
        self.shed = 0

    def send(self, payload: bytes) -> None:
        self._unheard_bytes += len(payload)
        # only the loop starts `_drain`, so if it is not running now, no queued message can overtake this one
        if not self._draining and self._unheard_bytes <= STRAIGHT_BYTES_MAX:
            self._put(payload)
        else:
            self.queue(payload)

    def queue(self, payload: bytes) -> None:
        """Leaves the message to a worker thread in any case."""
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
        """Call this when the peer has sent something: then it is also reading."""
        self._unheard_bytes = 0

    def close(self) -> None:
        """Closes the lane. Queued messages are lost."""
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
