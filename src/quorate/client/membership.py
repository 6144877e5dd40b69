"""The part of the client that invites and removes machines, and takes its own node out of service."""

from __future__ import annotations

from quorate.api import endpoints
from quorate.client.api_client import ApiClient
from quorate.model.admission_views import (
    USUAL_MINUTES,
    InvitationOrder,
    InvitationView,
    MemberView,
    NewInvitation,
    RemovalOrder,
    RemovalView,
)
from quorate.model.departure import DepartureView, ServiceView
from quorate.model.price_views import PriceOrder, PriceView


class MemberMethods:
    _api: ApiClient

    async def invite(
        self,
        *,
        operator: str = "",
        neighbourhood: str = "",
        role: str = "",
        machines: int = 1,
        minutes: int = USUAL_MINUTES,
    ) -> NewInvitation:
        """Makes an invitation; `InvitationOrder` explains the defaults. Only the founder's node can do this."""
        return await self._api.ask(endpoints.invite, InvitationOrder(operator, neighbourhood, role, machines, minutes))

    async def invitations(self) -> tuple[InvitationView, ...]:
        views = await self._api.ask(endpoints.invitations, None)
        return tuple(views)

    async def revoke_invitation(self, invitation: str) -> InvitationView:
        return await self._api.ask(endpoints.revoke_invitation, endpoints.invitation_named(invitation))

    async def drain(self) -> ServiceView:
        """Lets the node take no new jobs until `resume`. Jobs under way go on."""
        return await self._api.ask(endpoints.drain, None)

    async def resume(self) -> ServiceView:
        """Lets a drained node take jobs again."""
        return await self._api.ask(endpoints.resume, None)

    async def price(
        self,
        *,
        floor_micro: int | None = None,
        standing_micro: int | None = None,
        auto: bool | None = None,
        proof_micro: int | None = None,
        proves: bool | None = None,
    ) -> PriceView:
        """The price of the node's provider for a million of fuel, after the changes that are given. With `auto` it
        follows the load, and never falls under the floor. `proof_micro` is the price of the smallest proof, and
        `proves` says whether it sells proofs at all."""
        order = PriceOrder(floor_micro, standing_micro, auto, proof_micro, proves)
        if order == PriceOrder():
            return await self._api.ask(endpoints.own_price, None)
        return await self._api.ask(endpoints.set_price, order)

    async def leave(self) -> DepartureView:
        """Lets the node leave the network; its process keeps running. Raises JobsUnderWay."""
        return await self._api.ask(endpoints.leave, None)

    async def members(self) -> tuple[MemberView, ...]:
        """The members, with those that were removed."""
        views = await self._api.ask(endpoints.members, None)
        return tuple(views)

    async def remove_member(self, node: str, *, keep_invitation: bool = False) -> RemovalView:
        """Removes the member with this name or id for ever, and revokes its invitation. Raises NotAMember."""
        return await self._api.ask(endpoints.remove_member, RemovalOrder(node, keep_invitation))
