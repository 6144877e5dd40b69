"""The worker's side of a stoppable run: it sees the notice in the shared buffer, and sends the guest's saves to the
pool."""

from __future__ import annotations

from collections.abc import Callable

from quorate.execute import frames
from quorate.execute.engine import RunEnd
from quorate.execute.shared_buffer import SharedBuffer

SAVE_EVERY_S = 1.0
"""A guest that saves in a tight loop must not keep the provider's process busy."""


class SaveSender:
    """Implements `SaveTaker` for the run with this `number`."""

    def __init__(
        self, number: int, shared_buffer: SharedBuffer, send: Callable[[frames.Frame], None], now_s: Callable[[], float]
    ) -> None:
        self._number, self._shared_buffer, self._send, self._now_s = number, shared_buffer, send, now_s
        self._next_s = 0.0
        self._is_final = False

    def has_notice(self) -> bool:
        return self._shared_buffer.has_notice(self._number)

    def wants_save(self) -> bool:
        """The first save after the notice is the last, because the provider then ends the run."""
        return not self._is_final and (self.has_notice() or self._now_s() >= self._next_s)

    def take(self, save: RunEnd) -> None:
        self._is_final = self.has_notice()
        self._send(frames.Saved(self._number, save))
        self._next_s = self._now_s() + SAVE_EVERY_S
