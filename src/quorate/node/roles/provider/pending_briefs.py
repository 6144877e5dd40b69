"""Briefs that wait at a provider for their assignments. Mostly both come in one envelope."""

from __future__ import annotations

from typing import NamedTuple

from quorate.messaging.fair_share_cache import FairShareCache
from quorate.model.signature import Stamp
from quorate.model.units import MIB, Digest, Millis, NodeId

BRIEF_BYTES_MAX = 32 * MIB
"""All briefs together. It must exceed the largest envelope, because all briefs of an envelope are read before its
assignments."""
WAITS_MS = 60_000
"""A requester's node repeats the brief with each assignment, so a brief is not needed for long."""


class HeldBrief(NamedTuple):
    """A brief whose assignment has not come yet, and the stamps that came with it."""

    body: bytes
    stamps: tuple[Stamp, ...]
    came_ms: Millis


def _bytes_of(brief: HeldBrief) -> int:
    return len(brief.body) + sum(len(stamp.signature) for stamp in brief.stamps)


class Briefs:
    """By sender and agreement. Who sends many loses its own first."""

    def __init__(self) -> None:
        self._held: FairShareCache[NodeId, tuple[NodeId, Digest], HeldBrief] = FairShareCache(
            BRIEF_BYTES_MAX, _bytes_of
        )

    @property
    def size(self) -> int:
        """How many bytes are held."""
        return self._held.size

    def hold(self, sender: NodeId, agreement: Digest, brief: HeldBrief) -> None:
        self._held.pop((sender, agreement))  # so that the oldest ones stay first
        self._held.put(sender, (sender, agreement), brief)

    def take(self, sender: NodeId, agreement: Digest) -> HeldBrief | None:
        return self._held.pop((sender, agreement))

    def forget_old(self, now: Millis) -> Millis | None:
        """Forgets the briefs that waited too long. Returns when to call it again, or None if no brief is left."""
        while oldest := next(self._held.items(), None):
            key, brief = oldest
            if brief.came_ms + WAITS_MS > now:
                return Millis(brief.came_ms + WAITS_MS)
            self._held.pop(key)
        return None
