"""Says whom a job asks if only some providers can sell it: the one with its reserved machines, or friends."""

from __future__ import annotations

from collections.abc import Collection

from quorate.jobs.requester.state import Unmatched
from quorate.market.offer_book import Listing
from quorate.model.job import JobCore
from quorate.model.units import NodeId
from quorate.node.roles.requester.buying.reservations import ReservationHandler

NO_RESERVATION = "you have no reservation with these times and machines; fix: quorate reservation list"


def sellers(
    core: JobCore, listings: tuple[Listing, ...], reservations: ReservationHandler, friends: Collection[NodeId]
) -> tuple[Listing, ...] | Unmatched:
    """`friends` have said that this node is their friend. Until one has, a job asks everybody."""
    way = core.buy.way if core.buy else ""
    if way == "friend":
        return tuple(one for one in listings if one.offer.provider in friends) or listings
    if way != "reserved":
        return listings
    provider = reservations.provider_of(core)
    if provider is None:
        return Unmatched("UnknownReservation", NO_RESERVATION, is_final=True)
    return tuple(one for one in listings if one.offer.provider == provider)
