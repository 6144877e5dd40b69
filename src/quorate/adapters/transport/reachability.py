"""The set of reachable peers. One that is only reopening its session still does, so that jobs go on drawing it."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from math import inf

from quorate.model.units import NodeId

EXCUSE_S = 3.0
"""An excuse covers a connection that ends within this time."""
RETURN_S = 10.0
"""An excused peer has this long to come back. Zenoh gives a silent machine the same time."""
RESTART_S = 0.5
"""A peer whose process is new is absent for this long, so that the node notices it and greets it again."""


@dataclass(slots=True)
class _Peer:
    run: str
    since: float = -inf
    lost_at: float = inf
    excused_until: float = -inf


class Attendance:
    """`now` gives seconds. A peer without an excuse counts for `linger_s` after it was lost."""

    def __init__(self, now: Callable[[], float], linger_s: float = 0.0) -> None:
        self._now, self._linger_s = now, linger_s
        self._peers: dict[NodeId, _Peer] = {}

    def seen(self, node: NodeId, run: str) -> None:
        """`run` names one start of the peer's process."""
        if node not in self:
            self._peers[node] = _Peer(run)
        elif self._peers[node].run != run:
            self._peers[node] = _Peer(run, since=self._now() + RESTART_S)
        self._peers[node].lost_at = inf

    def lost(self, node: NodeId) -> None:
        if node in self._peers:
            self._peers[node].lost_at = min(self._peers[node].lost_at, self._now())

    def excuse(self, nodes: Iterable[NodeId]) -> None:
        for node in nodes:
            if node in self:
                self._peers[node].excused_until = self._now() + EXCUSE_S

    def forget(self, node: NodeId) -> None:
        self._peers.pop(node, None)

    def __contains__(self, node: NodeId) -> bool:
        return node in self._peers and self._counts(self._peers[node], self._now())

    def present(self) -> frozenset[NodeId]:
        now = self._now()
        return frozenset(node for node, peer in self._peers.items() if peer.since <= now and self._counts(peer, now))

    def _counts(self, peer: _Peer, now: float) -> bool:
        return now < peer.lost_at + (RETURN_S if peer.lost_at <= peer.excused_until else self._linger_s)
