"""How large the samples of the tests are.

QUORATE_LONG=1 takes the large samples, and QUORATE_LONG=N draws N times as many random cases. Part of the seeds
are fresh in every run, and printed: QUORATE_SEED repeats a run with the same ones.
"""

from __future__ import annotations

import math
import os
from collections.abc import Callable, Sequence
from random import Random

from tests.support.repository import ROOT

LARGE = "QUORATE_LONG" in os.environ
LONG = max(1, int(os.environ.get("QUORATE_LONG", "1")))
FRESH = int(os.environ.get("QUORATE_SEED", "0"))
"""A seed that nobody has seen before; `tests/conftest.py` draws it."""
CASES_PER_DRAWN_CASE = 3
TABLES_THAT_NAME_TESTS = ("tests/features.toml", "tests/mutations/table.toml")


def long_mode_only(test: Callable[..., None]) -> Callable[..., None] | None:
    """For a scenario that takes minutes. It is a test only from QUORATE_LONG=2 on."""
    return test if LONG > 1 else None


def sample(usual: int, *, large: int) -> int:
    """How many cases to draw, times the long mode."""
    return LONG * (large if LARGE else usual)


def seeds(count: int) -> list[int]:
    """1, 2, 3 ... and at the end the fresh one: `count` of them, times the long mode. A small sample has two."""
    return [*range(1, sample(min(2, count), large=count)), FRESH]


def list_undrawn(cases: Sequence[str], seed: int) -> list[str]:
    """Return the node ids that a small sample leaves out, from those of one file's tests with the marker `drawn`.

    The sample has a third of them, rounded up. A test that a feature or a mutation names is never left out.
    """
    tables = "".join((ROOT / table).read_text(encoding="utf-8") for table in TABLES_THAT_NAME_TESTS)
    unnamed = sorted(case for case in cases if case.partition("[")[0] not in tables)
    # The names are part of the seed, so that files of equal length do not all keep the same positions.
    Random(f"{seed} {unnamed}").shuffle(unnamed)
    return unnamed[math.ceil(len(unnamed) / CASES_PER_DRAWN_CASE) :]
