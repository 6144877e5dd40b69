"""Computes a provider's listed price and its bids, and adjusts the price to the load.

The operator sets prices for 10^6 of fuel. The prices for a run and for an attempt move in proportion. Functions keep
their own prices.

With automatic pricing, the price is multiplied once an hour by 1 + (busy - 1/2) / 4, where `busy` is the share of the
slots in use during that hour. So the price moves by at most an eighth an hour. It never falls below the floor.
"""

from __future__ import annotations

import msgspec

from quorate.market.pricing import times
from quorate.model.offer import Prices
from quorate.model.units import HOUR_MS, MicroCredits

FINE = 1000
"""A *level* is a price in thousandths of a micro-credit, so that an eighth of a small price is not rounded away."""
PRICE_MAX = 10**6


class PriceRule(msgspec.Struct, frozen=True):
    """A provider's listed price (`level`) and lowest price (`floor`), as levels. `moved_ms` is the last adjustment."""

    level: int
    floor: int
    auto: bool = False
    moved_ms: int = 0

    @property
    def due_ms(self) -> int:
        return self.moved_ms + HOUR_MS


def first_tariff(listed: Prices) -> PriceRule:
    """Return the initial rule. Its floor is the listed price, so there is no discount until the operator sets one."""
    return PriceRule(listed.per_mega_fuel_micro * FINE, listed.per_mega_fuel_micro * FINE)


def followed(tariff: PriceRule, busy_per_mille: int, now_ms: int) -> PriceRule:
    """Return the rule after one automatic adjustment, if one is due. Missed hours are skipped."""
    if not tariff.auto or now_ms < tariff.due_ms:
        return tariff
    off = min(max(busy_per_mille, 0), 1000) - 500
    move = tariff.level * abs(off) // 4000
    level = min(PRICE_MAX * FINE, tariff.level + move) if off > 0 else tariff.level - move
    return msgspec.structs.replace(tariff, level=max(level, tariff.floor), moved_ms=now_ms)


def bid_level(tariff: PriceRule, busy_per_mille: int) -> int:
    """Return the level to bid, from the floor for an idle machine up to the listed price for a full one."""
    return tariff.floor + (tariff.level - tariff.floor) * min(busy_per_mille, 1000) // 1000


def prices_at(listed: Prices, level: int) -> Prices:
    """Return the configured prices `listed`, scaled to `level` and rounded up."""
    own = listed.per_mega_fuel_micro * FINE
    if not own:
        return msgspec.structs.replace(listed, per_mega_fuel_micro=MicroCredits(-(-level // FINE)))
    return times(listed, level, own)
