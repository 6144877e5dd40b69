"""Estimates the clocks of a node's peers from the times in their latest Hello messages, which introduce a node."""

from __future__ import annotations

from quorate.model.units import CLOCK_SKEW_MS_MAX, NodeId
from quorate.ports import Clock

JUMP_INTERVAL_MS = 1_000
"""The minimum interval between reported jumps. Each triggers a Hello, so two erratic clocks could loop forever."""


class PeerClocks:
    """Stores each clock as its offset from this machine's monotonic clock, which cannot be set."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._own_ms = self._offset_ms(clock.now_ms())
        self._peers_ms: dict[NodeId, int] = {}
        self._quiet_until_ms: dict[NodeId, int] = {}

    def _offset_ms(self, time_ms: int) -> int:
        return time_ms - self._clock.monotonic_ms()

    def heard(self, peer: NodeId, said_ms: int) -> bool:
        """Record a peer's time. Return whether its clock has jumped, unless a jump was just reported."""
        now_ms = self._offset_ms(said_ms)
        before_ms, self._peers_ms[peer] = self._peers_ms.get(peer, now_ms), now_ms
        steady_ms = self._clock.monotonic_ms()
        if abs(now_ms - before_ms) <= CLOCK_SKEW_MS_MAX or steady_ms < self._quiet_until_ms.get(peer, steady_ms):
            return False
        self._quiet_until_ms[peer] = steady_ms + JUMP_INTERVAL_MS
        return True

    def has_leapt(self) -> bool:
        """Return whether this machine's clock has jumped since the last call."""
        before_ms, self._own_ms = self._own_ms, self._offset_ms(self._clock.now_ms())
        return abs(self._own_ms - before_ms) > CLOCK_SKEW_MS_MAX

    def agreeing(self, now_ms: int) -> set[NodeId]:
        own_ms = self._offset_ms(now_ms)
        return {peer for peer, its_ms in self._peers_ms.items() if abs(its_ms - own_ms) <= CLOCK_SKEW_MS_MAX}
