"""The product's own batch finishes a sweep of plain votes on a busy pool, and leaves room for others."""

from __future__ import annotations

from statistics import median

import pytest
from tests.support.long_mode import FRESH, LARGE
from tests.world.market.busy_pool import SHORT_JOBS, Sweep, run_sweep

pytestmark = [pytest.mark.slow, pytest.mark.timeout(2_400)]

SEEDS = (1, 2, 3, 4, 5) if LARGE else (1 + FRESH % 5,)


def test_a_steady_pool_finishes_all_in_twice_the_ideal_time_and_serves_another_user():
    """One seed has only eight short jobs, whose median depends on when slots happen to become free. Behind the batch's
    queue, they would wait for about an hour."""
    waits = []
    for seed in SEEDS:
        figures = run_sweep(Sweep("steady", seed=seed, is_batch=True))
        assert (figures.finished, figures.wrong, len(figures.short_waits)) == (200, 0, SHORT_JOBS), figures
        assert figures.hours <= 2 * figures.ideal_hours, figures
        waits += figures.short_waits
    assert median(waits) <= (15 if LARGE else 30), waits
