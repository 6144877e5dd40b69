"""The presence of peers: which are there, have said goodbye, or cannot be reached (docs/adr/networks.md)."""

from __future__ import annotations

from collections.abc import Callable

from quorate.model.signing.signed_statements import ServiceState
from quorate.model.units import Millis, NodeId

FLAP_MS = 3_000
"""A peer may be missing so long and still be drawn. Links are gone for a moment when a session opens again, and a node
that has just started has none yet."""
GOODBYE_MS = 10_000
"""A peer that is still connected so long after its goodbye has started again, and its Hello was lost."""
WITHDRAWAL_MS = 10_000
"""So long a peer's own word that it takes no work counts. Then the ledger's list of offers decides alone, because the
Hello that takes the word back may be lost."""
_NOBODY: frozenset[NodeId] = frozenset()


class Presence:
    """`connected` returns the present peers, and `follow` whether a peer is still being looked for.

    `now` is of this node's clock, `said_ms` of the peer's.
    """

    def __init__(
        self, connected: Callable[[], frozenset[NodeId]], follow: Callable[[NodeId], bool] = lambda peer: False
    ) -> None:
        self._connected = connected
        self._follow = follow
        self._peers: frozenset[NodeId] = frozenset()
        self._first_ms: Millis | None = None
        self._polled_ms = Millis(0)
        self._missed_ms: dict[NodeId, Millis] = {}
        self._said_ms: dict[NodeId, int] = {}
        self._goodbyes: dict[NodeId, Millis] = {}
        self._services: dict[NodeId, tuple[ServiceState, Millis]] = {}

    def poll(self, now: Millis) -> frozenset[NodeId]:
        """Returns the peers that have appeared since the last look."""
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
        """Messages may overtake each other, so only a later Hello takes a goodbye back."""
        if said_ms >= self._said_ms.get(peer, 0) and service != self.service_of(peer):
            self._services[peer] = service, self._polled_ms
        if said_ms > self._said_ms.get(peer, 0):
            self._said_ms[peer] = said_ms
            self._goodbyes.pop(peer, None)

    def goodbye(self, peer: NodeId, said_ms: int, now: Millis) -> bool:
        """Returns whether this is news."""
        if said_ms < self._said_ms.get(peer, 0) or peer in self._goodbyes:
            return False
        self._said_ms[peer], self._goodbyes[peer] = said_ms, now
        return True

    @property
    def departed(self) -> frozenset[NodeId]:
        """The peers that have said goodbye and have not come back."""
        return frozenset(self._goodbyes)

    def service_of(self, peer: NodeId) -> ServiceState:
        """What the peer has said last since this node started."""
        return self._services[peer][0] if peer in self._services else "serving"

    def is_withdrawing(self, peer: NodeId) -> bool:
        """Whether the peer has just stopped taking work, so that the ledger may still list its offer."""
        return self.service_of(peer) != "serving" and self._polled_ms < self._services[peer][1] + WITHDRAWAL_MS

    def missed_since(self, peer: NodeId) -> int:
        """When an absent peer went, or 0 if this node has never seen it."""
        return self._goodbyes.get(peer, self._missed_ms.get(peer, Millis(0)))

    def absence(self, peer: NodeId) -> str:
        """Why a peer should not be drawn; the text continues "it ...". Empty if it may be."""
        if peer in self._goodbyes:
            return "has said goodbye"
        if peer in self._peers or self._first_ms is None or self._follow(peer):
            return ""
        missing_ms = self._polled_ms - self._missed_ms.get(peer, self._first_ms)
        return "cannot be reached from this node" if missing_ms > FLAP_MS and peer not in self._connected() else ""
