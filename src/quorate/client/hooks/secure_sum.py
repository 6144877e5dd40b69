"""`SecureSum`: the interface through which other products use a sum on secret shares. `products.py` opens one."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from decimal import Decimal
from typing import Protocol


class SecureSum(Protocol):
    """A verified proposal that lists this user as an owner, and reveals only the sum of one vector from each owner.

    `proposal` is its id, and `recipient` the id of the only party that learns the sum. `owners` maps names to key
    prefixes, and at least `least` owners must take part. `lines` describes the proposal for display, by topic.
    """

    proposal: str
    recipient: str
    owners: dict[str, str]
    least: int
    operators: tuple[str, ...]
    lines: dict[str, str]

    def check(self, numbers: Sequence[Decimal]) -> None:
        """Raise the error that `contribute` would raise for these numbers, without writing anything."""

    def contribute(self, numbers: Sequence[Decimal]) -> None:
        """Write encrypted shares of exactly these numbers into the proposal. A second call writes the same shares."""

    async def release_keys(self, wait_s: float, waiting: Callable[[], None]) -> str:
        """Verify the proposer's job, and give it the keys. Return its id, or "" if no job appears in time."""
