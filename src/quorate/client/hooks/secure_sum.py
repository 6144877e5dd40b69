"""`SecureSum`: a sum over several owners on secret shares, as other products see it. `products.py` opens one."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from decimal import Decimal
from typing import Protocol


class SecureSum(Protocol):
    """A verified proposal that lists this user as an owner, and reveals only the sum of one vector from each owner.

    `proposal` is its id, and `recipient` the id of the only party that learns the sum. `owners` has the start of
    each owner's key by name, and `least` of them must take part.
    `lines` describes the proposal for a person, by subject.
    """

    proposal: str
    recipient: str
    owners: dict[str, str]
    least: int
    operators: tuple[str, ...]
    lines: dict[str, str]

    def check(self, numbers: Sequence[Decimal]) -> None:
        """Raises the error for which `contribute` would reject these numbers. It writes nothing."""

    def contribute(self, numbers: Sequence[Decimal]) -> None:
        """Writes encrypted shares of exactly these numbers into the proposal. A repeat writes the same shares."""

    async def release_keys(self, wait_s: float, waiting: Callable[[], None]) -> str:
        """Verifies the proposer's job, and gives it the keys. Returns its id, or "" if none appears in time."""
