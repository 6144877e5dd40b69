"""A provider's standing price, its bids, and the rule by which the price follows the load.

The operator names prices for 10^6 of fuel. The prices for a run and for an attempt move in proportion. Functions keep
their own prices.

The rule: once an hour, the price is multiplied by 1 + (busy - 1/2) / 4. `busy` is the share of the slots that were in
use during that hour. So the price moves by at most an eighth an hour. It never falls under the floor.
"""

from __future__ import annotations

import msgspec

from quorate.market.pricing import times
from quorate.model.offer import Prices
from quorate.model.units import HOUR_MS, MicroCredits

FINE = 1000
"""A level is a price in thousandths of a micro-credit, so that an eighth of a small price is not rounded away."""
PRICE_MAX = 10**6


class PriceRule(msgspec.Struct, frozen=True):
    """`level` is the standing price, which the rule has last set at `moved_ms`. `floor` is a level too."""

    level: int
    floor: int
    auto: bool = False
    moved_ms: int = 0

    @property
    def due_ms(self) -> int:
        return self.moved_ms + HOUR_MS


def first_tariff(listed: Prices) -> PriceRule:
    """A provider gives no discount until its operator has set a floor."""
    return PriceRule(listed.per_mega_fuel_micro * FINE, listed.per_mega_fuel_micro * FINE)


def followed(tariff: PriceRule, busy_per_mille: int, now_ms: int) -> PriceRule:
    """The tariff after one step of the rule, if one is due. Missed hours are not made up for."""
    if not tariff.auto or now_ms < tariff.due_ms:
        return tariff
    off = min(max(busy_per_mille, 0), 1000) - 500
    move = tariff.level * abs(off) // 4000
    level = min(PRICE_MAX * FINE, tariff.level + move) if off > 0 else tariff.level - move
    return msgspec.structs.replace(tariff, level=max(level, tariff.floor), moved_ms=now_ms)


def bid_level(tariff: PriceRule, busy_per_mille: int) -> int:
    """An idle machine bids its floor, and a full one its standing price."""
    return tariff.floor + (tariff.level - tariff.floor) * min(busy_per_mille, 1000) // 1000


def prices_at(listed: Prices, level: int) -> Prices:
    """The prices of the provider's configuration, moved to `level` and rounded up."""
    own = listed.per_mega_fuel_micro * FINE
    if not own:
        return msgspec.structs.replace(listed, per_mega_fuel_micro=MicroCredits(-(-level // FINE)))
    return times(listed, level, own)
