"""The default number of workers. The command that starts a deployment needs it, so it imports nothing of the pool."""

from __future__ import annotations

import os


def slots_default() -> int:
    """How many guests run at once here: one for each core that this process may use, at most four. There are at least
    two, so that a short job does not wait for one of hours."""
    return min(4, max(2, count_cores()))


def count_cores() -> int:
    """Return how many cores this process may use."""
    return len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count() or 1
