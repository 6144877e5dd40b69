"""The weights in the draw of a vote: they follow a provider's score and size, but each only up to the median.

Size is slots times speed, and keeps a sweep from queueing at the slowest machines. A provider states both itself, so a
claim above the median must earn nothing. Scores rise with each accepted result, and colluders get theirs at once.
Without the cap, each vote that they win would raise their chance in the next draw. The weights never depend on load.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from statistics import median_low

from quorate.market.offer_book import Listing
from quorate.market.price_weights import FULL_PPM
from quorate.model.units import NodeId

FACTOR_MIN_PPM = FULL_PPM // 8
"""Even the smallest provider keeps this share of its weight, because a vote is safer with more independent members."""


def compute_size_factors(listings: Sequence[Listing]) -> dict[NodeId, int]:
    """Return the factor by which each provider's size lowers its weight, in parts per million."""
    sizes = {one.offer.provider: max(1, one.offer.slots) * max(1, one.offer.fuel_per_s) for one in listings}
    capped = cap_at_median(listings, sizes)
    cap = max(capped.values())
    return {provider: max(FACTOR_MIN_PPM, FULL_PPM * size // cap) for provider, size in capped.items()}


def cap_at_median(listings: Sequence[Listing], amounts: Mapping[NodeId, int]) -> dict[NodeId, int]:
    """Return each provider's amount, or the median if that is lower.

    An operator counts once, with its highest amount, so that one with many machines cannot raise the median.
    """
    own = {one.offer.provider: amounts.get(one.offer.provider, 0) for one in listings}
    highest: dict[str, int] = {}
    for listing in listings:
        highest[listing.operator] = max(own[listing.offer.provider], highest.get(listing.operator, 0))
    cap = median_low(highest.values())
    return {provider: min(amount, cap) for provider, amount in own.items()}
