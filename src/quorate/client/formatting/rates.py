"""Formats a function's prices for display."""

from __future__ import annotations

from typing import TYPE_CHECKING

from quorate.market.amount_formatting import in_credits

if TYPE_CHECKING:
    from quorate.model.offer import Prices
    from quorate.model.responses.views import OfferLine


def rates(prices: Prices | OfferLine) -> str:
    """Return the prices as in `0.0001 credits a call + 0.00005 a minute`."""
    parts = {
        "call": prices.base_micro,
        "minute": prices.per_minute_micro,
        "MiB": prices.per_mebibyte_micro,
        "million fuel": prices.per_mega_fuel_micro,
    }
    line = " + ".join(f"{in_credits(amount, unit=False)} a {unit}" for unit, amount in parts.items() if amount)
    return line.replace(" ", " credits ", 1) or "free"
