"""Summarises the providers' offers: what is for sale, and at which median prices."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from statistics import median_low

from quorate.market.offer_book import Listing
from quorate.market.offer_search import NO_KINDS, function_subject, tier_subject
from quorate.model.offer import Offer, Prices, prices_of
from quorate.model.program import FUNCTION
from quorate.model.responses.market_views import MedianPrice


def wares(offer: Offer) -> Iterator[tuple[str, Prices]]:
    """Yield each kind of program, function and privacy tier of an offer, with its prices."""
    kinds = (word.partition(":")[0] for word in offer.capabilities if ":" in word)
    yield from ((kind, offer.prices) for kind in dict.fromkeys(kinds) if kind not in (FUNCTION, *NO_KINDS))
    yield from ((function_subject(function.name), function.prices) for function in offer.functions)
    for tier in offer.tiers:
        plain = offer.prices.base_micro, offer.prices.per_mega_fuel_micro
        yield tier_subject(tier.name), prices_of(*(-(-amount * tier.per_mille // 1000) for amount in plain))


def medians(listings: Sequence[Listing]) -> tuple[MedianPrice, ...]:
    """Return the median prices of everything on offer: kinds of program first, then functions, then privacy tiers."""
    sellers: dict[str, list[tuple[str, Prices]]] = {}
    for listing in listings:
        for item, prices in wares(listing.offer):
            sellers.setdefault(item, []).append((listing.operator, prices))
    return tuple(_median(item, sellers[item]) for item in sorted(sellers, key=lambda item: (":" in item, item)))


def _median(item: str, sellers: Sequence[tuple[str, Prices]]) -> MedianPrice:
    return MedianPrice(
        what=item,
        providers=len(sellers),
        operators=len({operator for operator, _ in sellers}),
        base_micro=median_low(prices.base_micro for _, prices in sellers),
        per_mega_fuel_micro=median_low(prices.per_mega_fuel_micro for _, prices in sellers),
        per_minute_micro=median_low(prices.per_minute_micro for _, prices in sellers),
        per_mebibyte_micro=median_low(prices.per_mebibyte_micro for _, prices in sellers),
    )
