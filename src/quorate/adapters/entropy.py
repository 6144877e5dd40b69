"""Randomness from the operating system (getrandom on Linux). It blocks only until the kernel's pool is initialized."""

from __future__ import annotations

import os

from quorate.errors import InvalidField

DRAW_BYTES_MAX = 1 << 20


class SystemEntropy:
    """Implements `Entropy`. Nothing is buffered, so a forked process never repeats its parent's random bytes."""

    def draw(self, size: int) -> bytes:
        if not 0 < size <= DRAW_BYTES_MAX:
            raise InvalidField(
                f"{size} random bytes cannot be requested in one call",
                field="size",
                limit=f"1 to {DRAW_BYTES_MAX}",
                fix="request them in several calls",
            )
        return os.urandom(size)
