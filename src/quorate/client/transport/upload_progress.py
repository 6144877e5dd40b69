"""Tells a caller how much of its request's body has been sent, without a parameter in every layer between them."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable, Iterator
from contextvars import ContextVar

QUIET_S = 1.0
"""A shorter upload reports nothing."""
on_sent: ContextVar[Callable[[int], None] | None] = ContextVar("on_sent", default=None)
"""Gets the bytes of a large body that have been sent. A new attempt counts from 0 again."""


class UploadProgress:
    """Reports consecutive uploads of `total_bytes` together as the step `sending`."""

    def __init__(self, report: Callable[[str, int, int], None] | None, total_bytes: int) -> None:
        self._report = report
        self._total_bytes = total_bytes
        self._finished_bytes = 0
        self._quiet_until_s = time.monotonic() + QUIET_S

    @contextlib.contextmanager
    def track(self, size_bytes: int) -> Iterator[None]:
        """Count the request that is sent inside this block."""
        token = on_sent.set(self._note_sent)
        try:
            yield
        finally:
            on_sent.reset(token)
        self._note_sent(size_bytes)
        self._finished_bytes += size_bytes

    def _note_sent(self, sent_bytes: int) -> None:
        if self._report and time.monotonic() >= self._quiet_until_s:
            self._report("sending", self._finished_bytes + sent_bytes, self._total_bytes)
