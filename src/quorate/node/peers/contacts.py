"""Decides which members a node *follows* (tracks the presence of), and which it notifies (docs/adr/market.md).

In a large network, a node announces that it starts, drains or stops only to the ledger, the governors and the peers
that have sent it messages. Otherwise each newcomer would cost every member a message.
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Iterable, Mapping

from quorate.crypto.checkpoints import ValidatorHistory
from quorate.model.market.discovery import WANTED
from quorate.model.units import Millis, NodeId
from quorate.node.peers.membership import Membership
from quorate.ports import Transport

_Nodes = frozenset[NodeId]
FOLLOW_AGAIN_MS = 60_000
LENDERS_MAX = 16  # a lender is a provider from which this node may fetch a package
_POLL_S = 0.05
_GREETING_S = 0.7
"""The time within which a newly connected peer reports whether it accepts jobs."""


class Contacts:
    def __init__(
        self,
        own: NodeId,
        transport: Transport,
        members: Membership,
        validator_history: ValidatorHistory,
    ) -> None:
        self._own, self._transport, self._members = own, transport, members
        self._validator_history = validator_history
        self._peers: _Nodes = frozenset()
        self._cache_key: tuple[_Nodes, _Nodes, bool] = (frozenset(), frozenset(), False)
        self._followed_for: tuple[object, ...] = ()

    @property
    def is_large(self) -> bool:
        return len(self._members.ids) > WANTED

    def peers(self, *, itself: bool) -> _Nodes:
        """Return the connected members, optionally with this node. The set is cached until its inputs change."""
        linked, members = self._transport.peers(), self._members.ids
        if self._cache_key != (linked, members, itself):
            self._cache_key = linked, members, itself
            self._peers = linked if linked <= members else linked & members
            self._peers = self._peers | {self._own} if itself else self._peers
        return self._peers

    def follow_needed(self, now: Millis, *, is_requester: bool) -> None:
        """Follow the members whose presence this node needs to know even if it sends them nothing.

        The ledger and the governors follow everybody, and everybody follows them. A requester follows all members in a
        small network. In a large one, it follows only the providers that respond to its searches.
        """
        members = self._members
        state = (now // FOLLOW_AGAIN_MS, members.ids, members.governors, self._validator_history.newest)
        if state == self._followed_for:
            return
        self._followed_for = state
        needed = {*self._validator_history.newest.accounts, *members.governors.accounts, *members.heard_governors}
        own = members.get(self._own)
        if self._own in needed or (own and own.role == "validator") or (is_requester and not self.is_large):
            needed |= members.ids
        for member in needed:
            self._transport.follow(member)

    def list_reachable(self, members: Iterable[NodeId]) -> list[NodeId]:
        """Follow `members`, and return those that are connected or still being searched for, except this node."""
        peers = self._transport.peers()
        return [one for one in members if one != self._own and (self._transport.follow(one) or one in peers)]

    async def look_for(self, members: Collection[NodeId]) -> None:
        """Wait until `peers` is accurate for `members`. This takes seconds if a newly followed member is offline."""
        had_to_search = False
        while members := [one for one in members if self._transport.follow(one)]:
            had_to_search = True
            await asyncio.sleep(_POLL_S)
        if had_to_search:
            await asyncio.sleep(_GREETING_S)

    async def look_for_lenders(self, first: Collection[NodeId] = ()) -> None:
        """Connect to `first` and to the oldest providers, which are the most likely to have a package to share."""
        providers = [one for one in self._members.all() if one.role == "provider" and not one.removed_ms]
        oldest = sorted(providers, key=lambda member: member.joined_ms)[:LENDERS_MAX]
        await self.look_for([*first, *(member.account for member in oldest)])

    def to_notify(self, peers: _Nodes, heard: Mapping[NodeId, Millis]) -> list[NodeId]:
        """Return the peers to notify of this node's state, sorted so that simulations are deterministic."""
        validators = {*self._validator_history.newest.accounts}
        if self.is_large and self._own not in validators:
            peers = peers.intersection((*validators, *self._members.governors.accounts, self._own, *heard))
        return sorted(peers)
