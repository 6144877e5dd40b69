"""The verbs of reservations. Only the owner of a node can reserve machines."""

from __future__ import annotations

from typing import TYPE_CHECKING

from quorate.api.body_formats import Parameters
from quorate.api.endpoints.registry import RESERVATIONS, Caller, Scope, digest_named, verb
from quorate.model.preemption import ReservationList, ReservationOrder, ReservationView, ReservationWish

if TYPE_CHECKING:
    from quorate.node.roles.requester.buying.reservations import ReservationDesk


class ReservationName(Parameters, frozen=True):
    """The id of a reservation, or its beginning."""

    reservation: str


@verb("POST", "/v1/reservation-offers", Scope.OWNER, role=RESERVATIONS)
async def reservation_offer(desk: ReservationDesk, caller: Caller, ask: ReservationWish) -> ReservationView:
    """The cheapest offer to keep machines. It holds for a minute, and costs nothing."""
    return await desk.offer(ask)


@verb("POST", "/v1/reservations", Scope.OWNER, status=201, role=RESERVATIONS)
async def reserve(desk: ReservationDesk, caller: Caller, ask: ReservationOrder) -> ReservationView:
    """Takes an offer. The node then pays each minute through the channel, ten minutes ahead."""
    return await desk.book(digest_named(ask.reservation, "reservation"), digest_named(ask.channel, "channel"))


@verb("GET", "/v1/reservations", Scope.OWNER, role=RESERVATIONS)
async def reservations(desk: ReservationDesk, caller: Caller, ask: None) -> ReservationList:
    """The reservations that have not ended, and those of the last 30 days."""
    return desk.listing()


@verb("DELETE", "/v1/reservations/{reservation}", Scope.OWNER, role=RESERVATIONS)
async def end_reservation(desk: ReservationDesk, caller: Caller, ask: ReservationName) -> ReservationView:
    """Ends a reservation early. What is paid stays paid, and the rest of its channel comes back."""
    return await desk.end(ask.reservation)
