"""The endpoints of *friends*: nodes whose jobs this node runs for free, or on credit up to a limit."""

from __future__ import annotations

from typing import TYPE_CHECKING

from quorate.api.endpoints.registry import ApiRole, Caller, Scope
from quorate.api.http_forms import Parameters
from quorate.model.market.friends import FriendList, FriendOrder, Repayment

if TYPE_CHECKING:
    from quorate.node.friends import Friends

FRIENDS: ApiRole[Friends] = ApiRole("friends")


class FriendName(Parameters, frozen=True):
    """The name or id of a node."""

    node: str


@FRIENDS.endpoint("GET", "/v1/friends", Scope.NODE_OPERATE)
async def friends(handler: Friends, caller: Caller, request: None) -> FriendList:
    """Lists the friends of this node, their friends, and who owes what."""
    return handler.listing()


@FRIENDS.endpoint("POST", "/v1/friends", Scope.NODE_OPERATE)
async def add_friend(handler: Friends, caller: Caller, request: FriendOrder) -> FriendList:
    """Sets the rule for a friend, replacing any earlier rule for that node."""
    return await handler.add(request)


@FRIENDS.endpoint("DELETE", "/v1/friends/{node}", Scope.NODE_OPERATE)
async def remove_friend(handler: Friends, caller: Caller, request: FriendName) -> FriendList:
    """Removes the rule for a friend. Its running jobs continue, and its debt remains."""
    return await handler.remove(request.node)


@FRIENDS.endpoint("POST", "/v1/repayments", Scope.NODE_OPERATE)
async def note_repayment(handler: Friends, caller: Caller, request: Repayment) -> FriendList:
    """Records a repayment, which reduces a node's debt. No money moves."""
    return await handler.repay(request)
