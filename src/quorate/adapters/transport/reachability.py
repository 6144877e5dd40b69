"""Tracks the reachable peers. A peer that is only reopening its session stays reachable, so jobs can still draw it."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from math import inf

from quorate.model.units import NodeId

EXCUSE_S = 3.0
"""To *excuse* a peer is to expect its disconnection. The excuse applies if it disconnects within this time."""
RETURN_S = 10.0
"""An excused peer stays reachable for this long after it disconnects. This equals Zenoh's timeout for a silent peer."""
RESTART_S = 0.5
"""A restarted peer is reported as absent for this long, so that the node notices the restart and greets it again."""


@dataclass(slots=True)
class _Peer:
    run: str
    since: float = -inf  # the time from which it is reported as present
    lost_at: float = inf
    excused_until: float = -inf


class Attendance:
    """The reachable peers. `now` returns seconds. An unexcused peer stays reachable for `linger_s` after it is lost."""

    def __init__(self, now: Callable[[], float], linger_s: float = 0.0) -> None:
        self._now, self._linger_s = now, linger_s
        self._peers: dict[NodeId, _Peer] = {}
        self._present: frozenset[NodeId] = frozenset()
        self._present_until = -inf

    def seen(self, node: NodeId, run: str) -> None:
        """Record that a peer is connected. `run` is the id of its current process, and changes at each restart."""
        if node not in self:
            self._peers[node] = _Peer(run)
        elif self._peers[node].run != run:
            self._peers[node] = _Peer(run, since=self._now() + RESTART_S)
        self._peers[node].lost_at = inf
        self._present_until = -inf

    def lost(self, node: NodeId) -> None:
        if node in self._peers:
            self._peers[node].lost_at = min(self._peers[node].lost_at, self._now())
            self._present_until = -inf

    def excuse(self, nodes: Iterable[NodeId]) -> None:
        for node in nodes:
            if node in self:
                self._peers[node].excused_until = self._now() + EXCUSE_S
        self._present_until = -inf

    def forget(self, node: NodeId) -> None:
        if self._peers.pop(node, None):
            self._present_until = -inf

    def __contains__(self, node: NodeId) -> bool:
        return node in self._peers and self._now() < self._counts_until(self._peers[node])

    def present(self) -> frozenset[NodeId]:
        """Return the reachable peers. The set is cached, since it is read five times a second and for each job."""
        now = self._now()
        if now >= self._present_until:
            spans = {node: (peer.since, self._counts_until(peer)) for node, peer in self._peers.items()}
            self._present = frozenset(node for node, (since, until) in spans.items() if since <= now < until)
            self._present_until = min((at for span in spans.values() for at in span if at > now), default=inf)
        return self._present

    def _counts_until(self, peer: _Peer) -> float:
        return peer.lost_at + (RETURN_S if peer.lost_at <= peer.excused_until else self._linger_s)
