"""Builds a provider's response to a request for offers (`Ask`): an offer, or a refusal without a counter-offer."""

from __future__ import annotations

from bisect import bisect_right
from typing import NamedTuple

import msgspec

from quorate.market.pricing import in_tiers, price_at_most
from quorate.market.repricing import PriceRule, bid_level, prices_at
from quorate.model.buying import WAYS
from quorate.model.market.request_for_offers import Ask
from quorate.model.offer import Offer, Prices
from quorate.model.units import CLOCK_SKEW_MS_MAX, HOUR_MS

JOBS_PER_SLOT = 8
"""How many jobs of a batch a provider bids for, for each of its slots."""


class Seller(NamedTuple):
    """A provider's current listed offer, its configured prices, its pricing rule and its load. The rule's *levels* are
    prices in thousandths of a micro-credit, from the lowest (`floor`) to the listed one (`level`)."""

    offer: Offer
    listed: Prices
    tariff: PriceRule
    busy_per_mille: int


def unanswerable(ask: Ask, standing: Offer, now_ms: int) -> str:
    """Return why a provider with the listed offer `standing` makes no offer at any price, or "" if it can make one."""
    wanted = ask.wanted
    if ask.closes_ms + CLOCK_SKEW_MS_MAX < now_ms or ask.holds_until_ms <= now_ms:
        return "the ask is over"
    if ask.holds_until_ms > now_ms + 2 * HOUR_MS:
        return "an offer holds for two hours at most"
    if ask.hold.kind != WAYS[ask.way].hold:
        return f"buy {ask.way} has no hold {ask.hold.kind}"
    offered = {*standing.capabilities, *(tier.name for tier in standing.tiers)}
    if lacking := [word for word in (*wanted.capabilities, *wanted.privacy) if word not in offered]:
        return f"it does not offer {lacking[0][:64]}"
    return "it has too little memory" if wanted.memory_bytes > standing.memory_bytes_max else ""


def negotiated(ask: Ask, seller: Seller) -> Offer | str:
    """Return an offer at the highest price from the floor to the listed price that the buyer accepts, or a refusal."""
    return _offer_up_to(ask, seller, seller.tariff.level)


def bid(ask: Ask, seller: Seller) -> Offer | str:
    return _offer_up_to(ask, seller, bid_level(seller.tariff, seller.busy_per_mille))


def _offer_up_to(ask: Ask, seller: Seller, level: int) -> Offer | str:
    offer = seller.offer
    if any(f"function:{one.name}" in ask.wanted.capabilities for one in offer.functions):
        return offer  # a function has a fixed price, which the buyer's node checks against its limit

    def cost(level: int) -> int:
        return price_at_most(in_tiers(prices_at(seller.listed, level), offer, ask.wanted.privacy), ask.wanted.fuel)

    levels = range(seller.tariff.floor, level + 1)
    within = bisect_right(levels, int(ask.price_micro), key=cost) if ask.price_micro else len(levels)
    if not within:
        return f"it does not sell a run for {ask.price_micro:,} micro-credits"
    return msgspec.structs.replace(offer, prices=prices_at(seller.listed, levels[within - 1]))


def answer_to(ask: Ask, key: bytes, terms: Offer, now_ms: int) -> Offer:
    """Return `terms` as the offer that responds to `ask`, whose digest is `key`."""
    slots = min(ask.jobs, JOBS_PER_SLOT * terms.slots)
    dates = {"issued_ms": now_ms, "expires_ms": ask.holds_until_ms}
    return msgspec.structs.replace(terms, answers=key, hold=ask.hold, slots=slots, **dates)
