"""Read-only market views at a requester's node: offers, median prices, open auctions, and a job's ranked providers."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Mapping
from typing import get_args

from quorate.errors import NoNetwork
from quorate.jobs.requester.state import JobState
from quorate.market.offer_book import Listing
from quorate.market.offer_search import ANY, Wanted, distance, function_subject, tier_subject
from quorate.market.price_survey import medians, wares
from quorate.market.pricing import job_price_at_most, priced
from quorate.model.job import PrivacyWord
from quorate.model.market.discovery import WANTED
from quorate.model.offer import Offer
from quorate.model.responses.market_views import MarketFilter, MarketOffer, MarketOrder, MarketView
from quorate.model.responses.views import RankedNode
from quorate.model.serialization.codec import decode
from quorate.node.roles.requester.role import Requester
from quorate.privacy.tiers import TIERS

_SERVED_BY_ALL = {tier.name for tier in TIERS}.difference(get_args(PrivacyWord))
"""The privacy tiers that every provider supports, and that offers therefore do not list."""
_ORDERS: Mapping[MarketOrder, Callable[[MarketOffer], object]] = {
    "near": lambda one: distance(one.answer_ms),
    "price": lambda one: (one.base_micro, one.per_mega_fuel_micro, one.per_minute_micro, one.per_mebibyte_micro),
    "reputation": lambda one: -one.reputation,
}


async def market(requester: Requester, only: MarketFilter, by: MarketOrder) -> MarketView:
    node, wanted = requester.node, _build_search(only)
    auctions, _ = await asyncio.gather(
        requester.auctions.open(wanted, only.pays_micro), requester.finder.survey(wanted)
    )
    listings = requester.market.offering(wanted, node.ports.clock.now_ms())
    rows = sorted((_build_offer_row(requester, one, wanted) for one in listings), key=lambda one: (one.name, one.node))
    return MarketView(
        offers=tuple(sorted(rows, key=_ORDERS[by])),  # type: ignore[arg-type]
        medians=medians(listings),
        auctions=auctions,
        is_sample=node.contacts.is_large and len(listings) >= WANTED,
    )


def _build_search(only: MarketFilter) -> Wanted:
    """Convert the filter to a search whose subject is the requirement that the fewest providers are likely to meet."""
    tiers = [tier_subject(name) for name in only.tiers if name not in _SERVED_BY_ALL]
    needs = tuple(filter(None, (only.function and function_subject(only.function), *tiers, only.kind)))
    return Wanted(needs[0] if needs else ANY, only.regions, needs)


def _build_offer_row(requester: Requester, listing: Listing, wanted: Wanted) -> MarketOffer:
    offer, market, sold = listing.offer, requester.market, dict(wares(listing.offer))
    member, prices = requester.node.members.get(offer.provider), sold.get(wanted.subject, offer.prices)
    return MarketOffer(
        node=offer.provider.hex(),
        name=member.name if member else "",
        operator=listing.operator,
        stated_region=offer.region,
        answer_ms=market.answer_ms.get(offer.provider),
        reputation=market.about(offer.provider)[1] or 0,
        confirmed=market.stands(listing.digest),
        base_micro=prices.base_micro,
        per_mega_fuel_micro=prices.per_mega_fuel_micro,
        per_minute_micro=prices.per_minute_micro,
        per_mebibyte_micro=prices.per_mebibyte_micro,
        sells=tuple(sold),
    )


def ranking(requester: Requester, state: JobState) -> tuple[RankedNode, ...]:
    """Return the providers that could be drawn for the job (its roster), by descending weight in the draw."""
    drawn = {entry.provider: place for place, entry in enumerate(state.order, 1)} if state.escrow else {}
    rows = []
    for entry in state.roster.entries if state.roster else ():
        offer = None
        with contextlib.suppress(NoNetwork):  # for a contract call the ledger picks the offers, so one may be missing
            offer = priced(state.value.core, decode(requester.market.signed_offer(entry.offer).body, Offer))
        rows.append(
            RankedNode(
                node=entry.provider.hex(),
                operator=entry.operator,
                weight=entry.weight,
                drawn=drawn.get(entry.provider, 0),
                most_micro=job_price_at_most(offer.prices, state.value) if offer else None,
                stated_region=offer.region if offer else "",
                answer_ms=requester.market.answer_ms.get(entry.provider),
            )
        )
    return tuple(sorted(rows, key=lambda row: (-row.weight, not row.drawn, row.drawn)))
