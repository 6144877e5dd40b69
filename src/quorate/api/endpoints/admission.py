"""The endpoints of invitations and members. Every node lists the members; only a governor's node changes them. A *hub*
relays for other nodes. `quorate network desk` lets a governor's node admit machines, as the founder's does."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated

from msgspec import Meta

from quorate.api.endpoints.governance import GOVERNANCE
from quorate.api.endpoints.registry import EVERY_NODE, HEX, ApiRole, Caller, Scope
from quorate.api.http_forms import Parameters
from quorate.errors import InvalidField
from quorate.model.responses.admission_views import (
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
    from quorate.node.governance_handler import Governance
    from quorate.node.node import Node
    from quorate.node.roles.authority.role import AuthorityRole

AUTHORITY: ApiRole[AuthorityRole] = ApiRole(
    "authority", whose="the founder's, or a governor's after quorate network desk"
)


class InvitationName(Parameters, frozen=True):
    invitation: Annotated[str, Meta(description="The id of an invitation, from the list of invitations.")]


def invitation_named(text: str) -> InvitationName:
    """Validate an invitation id before it is put into a URL. The error omits `text`, which may be the secret."""
    if not HEX.fullmatch(text):
        raise InvalidField(
            "the value is not a valid invitation id",
            field="invitation",
            fix="use an id from quorate network invitations",
        )
    return InvitationName(text)


@AUTHORITY.endpoint("POST", "/v1/invitations", Scope.NODE_OPERATE, status=201)
async def invite(handler: AuthorityRole, caller: Caller, request: InvitationOrder) -> NewInvitation:
    """Creates an invitation for machines. Only this response contains its secret."""
    return await handler.invite(request)


@AUTHORITY.endpoint("GET", "/v1/invitations", Scope.NODE_OPERATE)
async def invitations(handler: AuthorityRole, caller: Caller, request: None) -> list[InvitationView]:
    """Lists the invitations in order of expiry. Each stays listed for at least 30 days after it expires."""
    return handler.invitations()


@AUTHORITY.endpoint("DELETE", "/v1/invitations/{invitation}", Scope.NODE_OPERATE)
async def revoke_invitation(handler: AuthorityRole, caller: Caller, request: InvitationName) -> InvitationView:
    """Revokes an invitation. Members who have already joined with it stay."""
    return await handler.revoke(request.invitation)


@EVERY_NODE.endpoint("GET", "/v1/members", Scope.SIGNED_IN)
async def members(handler: Node, caller: Caller, request: None) -> list[MemberView]:
    """Lists the members that this node knows, including removed ones."""
    await handler.contacts.look_for(handler.members.ids)
    return _list_members(handler)


@EVERY_NODE.endpoint("GET", "/v1/contacts", Scope.SIGNED_IN)
async def contacts(handler: Node, caller: Caller, request: None) -> list[MemberView]:
    """Lists the same members without contacting any. Behind hubs, those not in use count as `unreachable`."""
    return _list_members(handler)


def _list_members(handler: Node) -> list[MemberView]:
    reached, states = handler.peers(), dict[bytes, MemberState]()
    for peer in handler.members.ids:
        if (service := handler.presence.service_of(peer)) == "left" or peer in reached:
            states[peer] = "reachable" if service == "serving" else service
    states[handler.node_id] = "this node"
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
        for one in handler.members.all()
        if not one.is_user
    ]


@GOVERNANCE.endpoint("POST", "/v1/removals", Scope.NODE_OPERATE)
async def remove_member(handler: Governance, caller: Caller, request: RemovalOrder) -> RemovalView:
    """Removes a member permanently. Every node disconnects from it, and its certificate is not renewed. If several
    governors must approve, this records one approval, and returns an error unless it was the last one needed.
    """
    return await handler.remove(request)
