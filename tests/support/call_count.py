"""Counts the work of a function, which unlike its duration is the same on every machine."""

from __future__ import annotations

import cProfile
from collections.abc import Callable


def count_calls(work: Callable[[], object]) -> int:
    """Return how many functions `work` calls, including those written in C."""
    with cProfile.Profile() as profile:
        work()
    return sum(entry.callcount for entry in profile.getstats())
