"""Lets the nodes of a very large world share the tables that are equal in all of them.

Each node has tables of all members, of their keys, and of its peers. Ten thousand copies do not fit into one process.
Here the founders are listed once, and each node writes its changes on top. So such a world shows messages and bytes as
they are, but not what these tables cost in memory and CPU time: `bench/scale.py` measures that in a single node.
"""

from __future__ import annotations

import asyncio
import contextlib
import operator
from collections import ChainMap
from collections.abc import Callable, Iterable, Iterator
from collections.abc import Set as AbstractSet
from functools import lru_cache
from typing import Any
from unittest.mock import patch

from msgspec.structs import replace
from tests.world.simulation import world
from tests.world.simulation.wire import Wire

from quorate.adapters import ledger_routes
from quorate.crypto import checkpoints
from quorate.messaging.evidence_verifier import Directory
from quorate.model.network import Genesis
from quorate.model.units import NodeId
from quorate.node import evidence_store, node
from quorate.node.organisation_caps import OrganisationCaps
from quorate.node.peers import membership

Nodes = frozenset[NodeId]
NOTICE_S = 0.1
"""The wire notices so late that a node has come or gone."""


@lru_cache(maxsize=256)
def _combine(operation: Callable[[Nodes, Nodes], Any], left: Nodes, right: Nodes) -> Any:
    return operation(left, right)


class Others(AbstractSet[NodeId]):
    """A shared set without one node. Operations that every node does are computed once; others give a frozenset."""

    def __init__(self, everybody: Nodes, own: NodeId) -> None:
        self.everybody = everybody
        self.own = own

    _from_iterable = frozenset

    def __contains__(self, one: object) -> bool:
        return one != self.own and one in self.everybody

    def __iter__(self) -> Iterator[NodeId]:
        return filter(self.own.__ne__, self.everybody)

    def __len__(self) -> int:
        return len(self.everybody) - (self.own in self.everybody)

    def __le__(self, other: Any) -> bool:
        is_within = isinstance(other, frozenset) and _combine(operator.le, self.everybody, other)
        return is_within or super().__le__(other)

    def __sub__(self, other: Any) -> Any:
        if isinstance(other, Others) and other.own == self.own:
            return Others(_combine(operator.sub, self.everybody, other.everybody), self.own)
        return self.everybody.difference(other, [self.own]) if other else self

    def __or__(self, other: Any) -> Nodes:
        return (self.everybody - {self.own}).union(other)

    def intersection(self, other: Iterable[NodeId]) -> Nodes:
        return self.everybody.intersection(other) - {self.own}

    def issuperset(self, other: Iterable[NodeId]) -> bool:
        return all(one in self for one in other)


class SharedWire(Wire):
    """A node counts each running member as reachable, even across a cut link."""

    _running: Nodes = frozenset()
    _notice_s = 0.0

    def reachable(self, node: NodeId) -> Any:
        now_s = asyncio.get_running_loop().time()
        if now_s >= self._notice_s:
            self._notice_s = now_s + NOTICE_S
            if self._ends.keys() != self._running:
                self._running = frozenset(self._ends)
        everybody = _combine(operator.and_, self._running, self._ends[node].members)
        _, found = self._reachable.get(node, (0, None))
        if found is None or found.everybody is not everybody:
            found = Others(everybody, node)
            self._reachable[node] = 0, found
        return found


def _compute_once(compute: Callable[[Any], Any]) -> Callable[[Any], Any]:
    """Remember the first result. A world has one genesis, and even its hash would read all accounts."""
    results = []

    def remembered(argument: Any) -> Any:
        if not results:
            results.append(compute(argument))
        return results[0]

    return remembered


@contextlib.contextmanager
def shared_tables() -> Iterator[None]:
    """Share the tables within one world, in which nobody is removed or replaces keys."""
    list_founders = _compute_once(lambda genesis: {one.account: one for one in membership._founders(genesis)})
    list_keys = _compute_once(Directory)
    ids: dict[tuple[int, NodeId | None], Nodes] = {}
    organisations: dict[int, dict[str, Any]] = {}
    read_members = OrganisationCaps._read_members

    def read_members_once(caps: OrganisationCaps) -> None:
        known = caps._members.known
        if known not in organisations:
            read_members(caps)
            organisations[known] = {name: vars(caps)[name] for name in ("_known", "_organisations", "_sole_buyer")}
        vars(caps).update(organisations[known])

    def make_directory(pinned: list[Any], fetch: Any) -> Directory:
        shared = list_keys(pinned)
        directory = Directory(pinned[-1:], fetch)  # the last key is the node's own
        directory._pinned = ChainMap(directory._pinned, shared._pinned)
        directory._known_to_all = shared._known_to_all
        return directory

    class SharedMembership(membership.Membership):
        def __init__(self, genesis: Genesis, *parts: Any) -> None:
            super().__init__(replace(genesis, accounts=()), *parts)
            self._members = ChainMap(self._members, list_founders(genesis))

        def _present(self) -> Nodes:
            key = self.known, None if self._own in self._members else self._own
            if key not in ids:
                ids[key] = super()._present()
            return ids[key]

    with (
        patch.object(world, "Wire", SharedWire),
        patch.object(node, "Membership", SharedMembership),
        patch.object(evidence_store, "Directory", make_directory),
        patch.object(OrganisationCaps, "_read_members", read_members_once),
        patch.object(checkpoints, "first_validators", _compute_once(checkpoints.first_validators)),
        patch.object(ledger_routes, "value_digest", _compute_once(ledger_routes.value_digest)),
        patch.object(Genesis, "size_max", 1 << 26),  # a real genesis has at most 4,096 accounts
    ):
        try:
            yield
        finally:
            _combine.cache_clear()
