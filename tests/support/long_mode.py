"""How much the tests do (ADR 0083).

A plain `make test` takes small samples and skips the heavy scenarios. The full run of `.ci/run` has every scenario.
QUORATE_LONG=1 also takes the large samples, and QUORATE_LONG=N draws N times as many random cases. Part of the seeds
are fresh in every run, and printed: QUORATE_SEED repeats a run with the same ones.
"""

from __future__ import annotations

import os
from collections.abc import Callable

import pytest

LARGE = "QUORATE_LONG" in os.environ
FULL = LARGE or os.environ.get("CI", "").lower() == "true"
LONG = max(1, int(os.environ.get("QUORATE_LONG", "1")))
FRESH = int(os.environ.get("QUORATE_SEED", "0"))
"""A seed that nobody has seen before; `tests/conftest.py` draws it."""

full_run_only = pytest.mark.skipif(not FULL, reason="a heavy scenario: .ci/run runs it, and so does QUORATE_LONG=1")


def long_mode_only(test: Callable[..., None]) -> Callable[..., None] | None:
    """For a scenario that takes minutes. It is a test only from QUORATE_LONG=2 on."""
    return test if LONG > 1 else None


def sample(usual: int, *, large: int) -> int:
    """How many cases to draw, times the long mode."""
    return LONG * (large if LARGE else usual)


def seeds(count: int) -> list[int]:
    """1, 2, 3 ... and at the end the fresh one: `count` of them, times the long mode. A small sample has two."""
    return [*range(1, sample(min(2, count), large=count)), FRESH]
