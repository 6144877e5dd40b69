"""The endpoints of reservations. Only the owner of a node can reserve machines."""

from __future__ import annotations

from typing import TYPE_CHECKING

from quorate.api.endpoints.registry import ApiRole, Caller, Scope, digest_named
from quorate.api.http_forms import Parameters
from quorate.model.market.preemption import ReservationList, ReservationOrder, ReservationView, ReservationWish

if TYPE_CHECKING:
    from quorate.node.roles.requester.buying.reservations import ReservationHandler

RESERVATIONS: ApiRole[ReservationHandler] = ApiRole("reservations")


class ReservationName(Parameters, frozen=True):
    """The id of a reservation, or a prefix of the id."""

    reservation: str


@RESERVATIONS.endpoint("POST", "/v1/reservation-offers", Scope.OWNER)
async def reservation_offer(handler: ReservationHandler, caller: Caller, request: ReservationWish) -> ReservationView:
    """Returns the cheapest offer to reserve machines. The offer is valid for a minute, and costs nothing."""
    return await handler.offer(request)


@RESERVATIONS.endpoint("POST", "/v1/reservations", Scope.OWNER, status=201)
async def reserve(handler: ReservationHandler, caller: Caller, request: ReservationOrder) -> ReservationView:
    """Accepts a reservation offer. The node then pays for each minute through the channel, ten minutes ahead."""
    return await handler.book(
        digest_named(request.reservation, "reservation"), digest_named(request.channel, "channel")
    )


@RESERVATIONS.endpoint("GET", "/v1/reservations", Scope.OWNER)
async def reservations(handler: ReservationHandler, caller: Caller, request: None) -> ReservationList:
    """Lists the reservations that have not ended, and those of the last 30 days."""
    return handler.listing()


@RESERVATIONS.endpoint("DELETE", "/v1/reservations/{reservation}", Scope.OWNER)
async def end_reservation(handler: ReservationHandler, caller: Caller, request: ReservationName) -> ReservationView:
    """Ends a reservation early. Paid minutes are not refunded; the rest of its channel is returned."""
    return await handler.end(request.reservation)
