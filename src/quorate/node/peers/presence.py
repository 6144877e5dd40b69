"""Tracks which peers are connected, have announced a shutdown (*goodbye*), or are unreachable (docs/adr/networks.md). A
*Hello* is the message in which a node introduces itself and says whether it accepts jobs."""

from __future__ import annotations

from collections.abc import Callable

from quorate.model.signing.signed_statements import ServiceState
from quorate.model.units import Millis, NodeId

FLAP_MS = 3_000
"""How long a disconnected peer can still be drawn. Links drop briefly on reconnection, and are absent at startup."""
GOODBYE_MS = 10_000
"""A peer that is still connected this long after its goodbye has restarted, and its Hello was lost."""
WITHDRAWAL_MS = 10_000
"""How long a peer's own report that it accepts no jobs is trusted. After that only the ledger's list of offers counts,
because the Hello that reverses the report may be lost."""
_NOBODY: frozenset[NodeId] = frozenset()


class Presence:
    """The presence of a node's peers. `connected` returns the current peers, and `follow` whether a peer is still being
    searched for. In the methods, `now` is this node's time and `said_ms` is the peer's timestamp."""

    def __init__(
        self, connected: Callable[[], frozenset[NodeId]], follow: Callable[[NodeId], bool] = lambda peer: False
    ) -> None:
        self._connected = connected
        self._follow = follow
        self._peers: frozenset[NodeId] = frozenset()
        self._first_ms: Millis | None = None
        self._polled_ms = Millis(0)
        self._missed_ms: dict[NodeId, Millis] = {}
        self._stamps_ms: dict[NodeId, int] = {}
        self._goodbyes: dict[NodeId, Millis] = {}
        self._services: dict[NodeId, tuple[ServiceState, Millis]] = {}

    def poll(self, now: Millis) -> frozenset[NodeId]:
        """Update the state, and return the peers that have appeared since the last call."""
        peers = self._connected()
        self._first_ms, self._polled_ms = self._first_ms or now, now
        fresh = _NOBODY
        if peers is not self._peers:
            self._missed_ms |= dict.fromkeys(self._peers - peers, now)
            fresh, self._peers = peers - self._peers, peers
        if not self._goodbyes:
            return fresh
        fresh |= {peer for peer, came_ms in self._goodbyes.items() if peer in peers and now > came_ms + GOODBYE_MS}
        for peer in fresh:
            self._goodbyes.pop(peer, None)
        return fresh

    def hello(self, peer: NodeId, said_ms: int, service: ServiceState = "serving") -> None:
        """Record a Hello. Messages may be reordered, so only a Hello with a later timestamp cancels a goodbye."""
        if said_ms >= self._stamps_ms.get(peer, 0) and service != self.service_of(peer):
            self._services[peer] = service, self._polled_ms
        if said_ms > self._stamps_ms.get(peer, 0):
            self._stamps_ms[peer] = said_ms
            self._goodbyes.pop(peer, None)

    def goodbye(self, peer: NodeId, said_ms: int, now: Millis) -> bool:
        """Record a goodbye, and return whether it is new, as opposed to repeated or outdated."""
        if said_ms < self._stamps_ms.get(peer, 0) or peer in self._goodbyes:
            return False
        self._stamps_ms[peer], self._goodbyes[peer] = said_ms, now
        return True

    @property
    def departed(self) -> frozenset[NodeId]:
        """The peers that have sent a goodbye and have not come back."""
        return frozenset(self._goodbyes)

    def service_of(self, peer: NodeId) -> ServiceState:
        """Return the state that the peer last reported, or "serving" if it has reported none."""
        return self._services[peer][0] if peer in self._services else "serving"

    def is_withdrawing(self, peer: NodeId) -> bool:
        """Return whether the peer has just stopped accepting jobs, so that the ledger may still list its offer."""
        return self.service_of(peer) != "serving" and self._polled_ms < self._services[peer][1] + WITHDRAWAL_MS

    def missed_since(self, peer: NodeId) -> int:
        """Return the time at which an absent peer left, or 0 if this node has never seen it."""
        return self._goodbyes.get(peer, self._missed_ms.get(peer, Millis(0)))

    def absence(self, peer: NodeId) -> str:
        """Return why a peer should not be drawn, as a phrase that follows its name, or "" if it may be drawn."""
        if peer in self._goodbyes:
            return "has said goodbye"
        if peer in self._peers or self._first_ms is None or self._follow(peer):
            return ""
        missing_ms = self._polled_ms - self._missed_ms.get(peer, self._first_ms)
        return "cannot be reached from this node" if missing_ms > FLAP_MS and peer not in self._connected() else ""
