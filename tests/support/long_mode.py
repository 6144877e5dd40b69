"""How large the samples of the tests are.

QUORATE_LONG=1 takes the large samples, and QUORATE_LONG=N draws N times as many random cases. Part of the seeds
are fresh in every run, and printed: QUORATE_SEED repeats a run with the same ones.
"""

from __future__ import annotations

import os
from collections.abc import Callable

LARGE = "QUORATE_LONG" in os.environ
LONG = max(1, int(os.environ.get("QUORATE_LONG", "1")))
FRESH = int(os.environ.get("QUORATE_SEED", "0"))
"""A seed that nobody has seen before; `tests/conftest.py` draws it."""


def long_mode_only(test: Callable[..., None]) -> Callable[..., None] | None:
    """For a scenario that takes minutes. It is a test only from QUORATE_LONG=2 on."""
    return test if LONG > 1 else None


def sample(usual: int, *, large: int) -> int:
    """How many cases to draw, times the long mode."""
    return LONG * (large if LARGE else usual)


def seeds(count: int) -> list[int]:
    """1, 2, 3 ... and at the end the fresh one: `count` of them, times the long mode. A small sample has two."""
    return [*range(1, sample(min(2, count), large=count)), FRESH]
