"""A node's private score of each operator, for each kind of work. It never leaves the node.

Experience leaves operators out, and it chooses among them where the buyer chooses. It never changes a weight in a draw,
because rosters are public.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Literal

import msgspec

from quorate.model.units import DAY_MS

Lesson = Literal["good", "failed", "wrong"]
"""`failed`: no result, or a bill that the buyer's clock contradicts. `wrong`: a result that was shown to be false."""
BEST, STRANGER, GATE = 10_000, 5_000, 2_500
"""The highest score, that of an unknown operator, and the least one that still gets work."""
HEALS_A_DAY = 100
"""An operator without work could never regain its score. So a bad score rises slowly, up to that of a stranger."""


class Experience(msgspec.Struct, frozen=True):
    """The score of one operator for one kind of work, at the time of its last lesson."""

    score: int = STRANGER
    time_ms: int = 0

    def at(self, now_ms: int) -> int:
        healed = self.score + max(0, now_ms - self.time_ms) // DAY_MS * HEALS_A_DAY
        return max(self.score, min(STRANGER, healed))

    def after(self, lesson: Lesson, now_ms: int) -> Experience:
        """A wrong result takes everything, because one that is found stands for many that were not."""
        score = self.at(now_ms)
        if lesson == "good":
            return Experience(score + -(-(BEST - score) // 100), now_ms)
        return Experience(score - -(-score // 10) if lesson == "failed" else 0, now_ms)


def left_out(scores: Mapping[str, int], needed: int) -> frozenset[str]:
    """The operators below the gate, the worst first. At least `needed` remain, and more than half: a majority that
    lies makes the honest look wrong, and must not get every place by that."""
    spare = len(scores) - max(needed, len(scores) // 2 + 1)
    bad = sorted((score, operator) for operator, score in scores.items() if score < GATE)
    return frozenset(operator for _, operator in bad[: max(0, spare)])
