"""Whom a node can reach, and whom it tells that it has come, drains or goes (docs/adr/market.md).

In a large network it tells only the ledger, the governors and whoever has written to it. Otherwise each newcomer would
cost a message of every member.
"""

from __future__ import annotations

from collections.abc import Mapping

from quorate.crypto.checkpoints import ValidatorHistory
from quorate.model.discovery import WANTED
from quorate.model.units import Millis, NodeId
from quorate.node.membership import Membership
from quorate.ports import Transport

_Nodes = frozenset[NodeId]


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
        self._made_of: tuple[_Nodes, _Nodes, bool] = (frozenset(), frozenset(), False)

    @property
    def is_large(self) -> bool:
        return len(self._members.ids) > WANTED

    def peers(self, *, itself: bool) -> _Nodes:
        """The same object for as long as the transport's is."""
        linked, members = self._transport.peers(), self._members.ids
        if self._made_of != (linked, members, itself):
            self._made_of = linked, members, itself
            self._peers = linked if linked <= members else linked & members
            self._peers = self._peers | {self._own} if itself else self._peers
        return self._peers

    def to_notify(self, peers: _Nodes, heard: Mapping[NodeId, Millis]) -> list[NodeId]:
        """Sorted, as everywhere when a node sends to a set, so that simulations can be repeated."""
        pillars = {*self._validator_history.newest.accounts}
        if self.is_large and self._own not in pillars:
            peers = peers.intersection((*pillars, *self._members.governors.accounts, self._own, *heard))
        return sorted(peers)
