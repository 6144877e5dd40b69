"""The verbs with which an operator gives free service and credit."""

from __future__ import annotations

from typing import TYPE_CHECKING

from quorate.api.body_formats import Parameters
from quorate.api.endpoints.registry import FRIENDS, Caller, Scope, verb
from quorate.model.friends import FriendList, FriendOrder, Repayment

if TYPE_CHECKING:
    from quorate.node.friends import Friends


class FriendName(Parameters, frozen=True):
    """The name or id of a node."""

    node: str


@verb("GET", "/v1/friends", Scope.NODE_OPERATE, role=FRIENDS)
async def friends(desk: Friends, caller: Caller, ask: None) -> FriendList:
    """The friends of this node, their friends, and who owes what."""
    return desk.listing()


@verb("POST", "/v1/friends", Scope.NODE_OPERATE, role=FRIENDS)
async def add_friend(desk: Friends, caller: Caller, ask: FriendOrder) -> FriendList:
    """Writes the rule for a friend. It replaces an earlier rule for that node."""
    return await desk.add(ask)


@verb("DELETE", "/v1/friends/{node}", Scope.NODE_OPERATE, role=FRIENDS)
async def remove_friend(desk: Friends, caller: Caller, ask: FriendName) -> FriendList:
    """Ends the rule for a friend. Its running jobs go on, and its debt stays."""
    return await desk.remove(ask.node)


@verb("POST", "/v1/repayments", Scope.NODE_OPERATE, role=FRIENDS)
async def note_repayment(desk: Friends, caller: Caller, ask: Repayment) -> FriendList:
    """Lowers the debt of a node. No money moves."""
    return await desk.repay(ask)
