"""A token bucket for work that no bill covers, such as compiling (docs/adr/services.md)."""

from __future__ import annotations

import contextlib
import math
from collections.abc import Callable, Iterator
from typing import NamedTuple

from quorate.errors import QuotaReached
from quorate.model.units import HOUR_MS, MINUTE_MS


class Cap(NamedTuple):
    """A bucket's capacity (`most`) and refill per hour. `what` names the resource in "your share of ..." errors."""

    what: str
    most: int
    hourly: int


class Allowance:
    """One organisation's quota. Work that has begun is allowed to finish, and any excess becomes a debt. Only the
    holder of the lock `turn` may queue for the compiler, so that organisations alternate there."""

    def __init__(self, cap: Cap, now_ms: Callable[[], int]) -> None:
        import asyncio  # imported late, because workers load this module but need no event loop

        self.turn = asyncio.Lock()
        self._cap, self._now_ms = cap, now_ms
        self._used, self._since_ms = 0.0, now_ms()

    @property
    def is_used_up(self) -> bool:
        self.spend(0)
        return self._used >= self._cap.most

    def require(self) -> None:
        if self.is_used_up:
            minutes = math.floor((self._used - self._cap.most) / self._cap.hourly * HOUR_MS / MINUTE_MS) + 1
            raise QuotaReached(f"your organisation has used its share of {self._cap.what} here; try in {minutes} min")

    def spend(self, amount: float) -> None:
        now = self._now_ms()
        refill = (now - self._since_ms) * self._cap.hourly / HOUR_MS
        self._used, self._since_ms = max(0.0, self._used - refill) + amount, now

    @contextlib.contextmanager
    def timing(self) -> Iterator[None]:
        self.require()
        began_ms = self._now_ms()
        try:
            yield
        finally:
            self.spend(self._now_ms() - began_ms)


def turn_of(allowance: Allowance | None) -> contextlib.AbstractAsyncContextManager[None]:
    return allowance.turn if allowance else contextlib.nullcontext()


def charged(allowance: Allowance | None) -> contextlib.AbstractContextManager[None]:
    """Charge the duration of a `with` block in milliseconds. Raise QuotaReached on entry if no quota is left."""
    return allowance.timing() if allowance else contextlib.nullcontext()
