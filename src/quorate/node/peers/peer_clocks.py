"""The clocks of a node's peers, estimated from their last greetings."""

from __future__ import annotations

from quorate.model.units import CLOCK_SKEW_MS_MAX, NodeId
from quorate.ports import Clock

NEWS_MS = 1_000
"""A leap is answered with a greeting. Without this pause, two peers with wild clocks would never stop greeting."""


class PeerClocks:
    """Each clock is kept as its distance from this machine's monotonic time, which nobody can set."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._own_ms = self._distance_ms(clock.now_ms())
        self._peers_ms: dict[NodeId, int] = {}
        self._quiet_until_ms: dict[NodeId, int] = {}

    def _distance_ms(self, time_ms: int) -> int:
        return time_ms - self._clock.monotonic_ms()

    def heard(self, peer: NodeId, said_ms: int) -> bool:
        """Returns whether the peer's clock has leapt since its last greeting, unless it had just done so."""
        now_ms = self._distance_ms(said_ms)
        before_ms, self._peers_ms[peer] = self._peers_ms.get(peer, now_ms), now_ms
        steady_ms = self._clock.monotonic_ms()
        if abs(now_ms - before_ms) <= CLOCK_SKEW_MS_MAX or steady_ms < self._quiet_until_ms.get(peer, steady_ms):
            return False
        self._quiet_until_ms[peer] = steady_ms + NEWS_MS
        return True

    def has_leapt(self) -> bool:
        """Whether the own clock has, since the last call."""
        before_ms, self._own_ms = self._own_ms, self._distance_ms(self._clock.now_ms())
        return abs(self._own_ms - before_ms) > CLOCK_SKEW_MS_MAX

    def agreeing(self, now_ms: int) -> set[NodeId]:
        own_ms = self._distance_ms(now_ms)
        return {peer for peer, its_ms in self._peers_ms.items() if abs(its_ms - own_ms) <= CLOCK_SKEW_MS_MAX}
