"""The default number of workers. It is separate so that starting a deployment does not have to import the pool."""

from __future__ import annotations

import os


def slots_default() -> int:
    """Return the number of usable cores, at most four. It is at least two, so a long job cannot block all others."""
    return min(4, max(2, count_cores()))


def count_cores() -> int:
    """Return how many cores this process may use."""
    return len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count() or 1
