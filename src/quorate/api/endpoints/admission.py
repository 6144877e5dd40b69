"""The verbs of invitations and members. Every node lists the members; only the founder's changes them."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated

from msgspec import Meta

from quorate.api.body_formats import Parameters
from quorate.api.endpoints.registry import EVERY_NODE, HEX, Caller, Scope, verb
from quorate.errors import InvalidField
from quorate.model.admission_views import (
    InvitationOrder,
    InvitationView,
    MemberState,
    MemberView,
    NewInvitation,
    RemovalOrder,
    RemovalView,
    shown_role,
)

if TYPE_CHECKING:
    from quorate.node.node import Shell
    from quorate.node.roles.authority.role import AuthorityRole


class InvitationName(Parameters, frozen=True):
    invitation: Annotated[str, Meta(description="The id of an invitation, as their list shows it.")]


def invitation_named(text: str) -> InvitationName:
    """Checks that `text` can be an id before it becomes part of a path. It may be a secret, so no error quotes it."""
    if not HEX.fullmatch(text):
        raise InvalidField("not an id", field="invitation", fix="quorate network invitations lists the ids")
    return InvitationName(text)


@verb("POST", "/v1/invitations", Scope.NODE_OPERATE, status=201, role="authority")
async def invite(desk: AuthorityRole, caller: Caller, ask: InvitationOrder) -> NewInvitation:
    """Makes an invitation. Only this answer has its secret."""
    return await desk.invite(ask)


@verb("GET", "/v1/invitations", Scope.NODE_OPERATE, role="authority")
async def invitations(desk: AuthorityRole, caller: Caller, ask: None) -> list[InvitationView]:
    """The invitations, in the order in which they expire. Each stays for at least 30 days after that."""
    return desk.invitations()


@verb("DELETE", "/v1/invitations/{invitation}", Scope.NODE_OPERATE, role="authority")
async def revoke_invitation(desk: AuthorityRole, caller: Caller, ask: InvitationName) -> InvitationView:
    """Lets nobody else join with an invitation. Those who have joined stay."""
    return await desk.revoke(ask.invitation)


@verb("GET", "/v1/members", Scope.SIGNED_IN, role=EVERY_NODE)
async def members(desk: Shell, caller: Caller, ask: None) -> list[MemberView]:
    """The members that this node knows, with those that were removed."""
    reached, states = desk.peers(), dict[bytes, MemberState]()
    for peer in desk.members.ids:
        if (service := desk.presence.service_of(peer)) == "left" or peer in reached:
            states[peer] = "reachable" if service == "serving" else service
    states[desk.node_id] = "this node"
    return [
        MemberView(
            id=one.account.hex(),
            name=one.name,
            role=shown_role(one.role),
            operator=one.operator,
            neighbourhood=one.neighbourhood,
            state="removed" if one.removed_ms else states.get(one.account, "unreachable"),
            joined_ms=one.joined_ms,
        )
        for one in desk.members.all()
        if not one.is_user
    ]


@verb("POST", "/v1/removals", Scope.NODE_OPERATE, role="authority")
async def remove_member(desk: AuthorityRole, caller: Caller, ask: RemovalOrder) -> RemovalView:
    """Removes a member for ever. Every node cuts it off, and it gets no further certificate."""
    return await desk.remove(ask)
