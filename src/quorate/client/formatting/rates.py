"""The prices of a function as people read them."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from quorate.model.offer import Prices
    from quorate.model.views import OfferLine


def rates(prices: Prices | OfferLine) -> str:
    """`100 a call + 50 a minute`, in micro-credits."""
    parts = {
        "call": prices.base_micro,
        "minute": prices.per_minute_micro,
        "MiB": prices.per_mebibyte_micro,
        "million of fuel": prices.per_mega_fuel_micro,
    }
    return " + ".join(f"{amount:,} a {unit}" for unit, amount in parts.items() if amount) or "free"
