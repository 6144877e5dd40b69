"""The endpoints of reservations. Only the owner of a node can reserve machines."""

from __future__ import annotations

from typing import TYPE_CHECKING

from quorate.api.body_formats import Parameters
from quorate.api.endpoints.registry import RESERVATIONS, Caller, Scope, digest_named, endpoint
from quorate.model.preemption import ReservationList, ReservationOrder, ReservationView, ReservationWish

if TYPE_CHECKING:
    from quorate.node.roles.requester.buying.reservations import ReservationHandler


class ReservationName(Parameters, frozen=True):
    """The id of a reservation, or its beginning."""

    reservation: str


@endpoint("POST", "/v1/reservation-offers", Scope.OWNER, role=RESERVATIONS)
async def reservation_offer(handler: ReservationHandler, caller: Caller, request: ReservationWish) -> ReservationView:
    """The cheapest offer to keep machines. It holds for a minute, and costs nothing."""
    return await handler.offer(request)


@endpoint("POST", "/v1/reservations", Scope.OWNER, status=201, role=RESERVATIONS)
async def reserve(handler: ReservationHandler, caller: Caller, request: ReservationOrder) -> ReservationView:
    """Takes an offer. The node then pays each minute through the channel, ten minutes ahead."""
    return await handler.book(
        digest_named(request.reservation, "reservation"), digest_named(request.channel, "channel")
    )


@endpoint("GET", "/v1/reservations", Scope.OWNER, role=RESERVATIONS)
async def reservations(handler: ReservationHandler, caller: Caller, request: None) -> ReservationList:
    """The reservations that have not ended, and those of the last 30 days."""
    return handler.listing()


@endpoint("DELETE", "/v1/reservations/{reservation}", Scope.OWNER, role=RESERVATIONS)
async def end_reservation(handler: ReservationHandler, caller: Caller, request: ReservationName) -> ReservationView:
    """Ends a reservation early. What is paid stays paid, and the rest of its channel comes back."""
    return await handler.end(request.reservation)
