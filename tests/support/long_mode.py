"""How long tests that draw their cases at random go on.

QUORATE_LONG=N makes each of them N times as long; without it they take the sample of an ordinary run. Part of the seeds
are fresh in every run, and printed: QUORATE_SEED repeats a run with the same ones.
"""

from __future__ import annotations

import os

LONG = max(1, int(os.environ.get("QUORATE_LONG", "1")))
FRESH = int(os.environ.get("QUORATE_SEED", "0"))
"""A seed that nobody has seen before; `tests/conftest.py` draws it."""


def sample(usual: int, *, in_ci: int) -> int:
    """How many cases to draw, times the long mode. Continuous integration has more time than a user."""
    return LONG * (in_ci if os.environ.get("CI") == "true" else usual)


def seeds(count: int) -> list[int]:
    """1, 2, 3 ... and at the end the fresh one; `count` of them, times the long mode."""
    return [*range(1, count * LONG), FRESH]
