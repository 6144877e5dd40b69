"""Turns the power of validators into a few shares of the key of their coin (docs/adr/0084)."""

from __future__ import annotations

from functools import lru_cache


@lru_cache(maxsize=8)
def shares_for(powers: tuple[int, ...]) -> tuple[tuple[int, ...], int]:
    """The shares of each seat, and the highest threshold that all groups with over two thirds of the power reach. No
    group with a third or less reaches it.

    Rounding adds less than one lot to a seat. So the scale never exceeds three for each seat."""
    total, scale = sum(powers), 0
    while True:
        scale += 1
        shares = tuple(-(-power * scale // total) for power in powers)
        needs = _least_power(powers, shares).items()
        threshold = min(sum(shares) - held for held, power in needs if 3 * power < total)
        if all(held < threshold for held, power in needs if 3 * power <= total):
            return shares, threshold


def _least_power(powers: tuple[int, ...], shares: tuple[int, ...]) -> dict[int, int]:
    """For each number of shares, the power of the weakest group that has just so many."""
    least = {0: 0}
    for power, own in zip(powers, shares, strict=True):
        for held, before in list(least.items()):
            least[held + own] = min(before + power, least.get(held + own, before + power))
    return least
