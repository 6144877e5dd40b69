"""The product's own batch finishes a sweep on a busy pool in each condition, within the odds that were quoted."""

from __future__ import annotations

from statistics import median

import pytest
from tests.support.long_mode import FRESH, LARGE
from tests.world.market.busy_pool import CONDITIONS, SHORT_JOBS, Sweep, chance_of_at_least, run_sweep

pytestmark = [pytest.mark.slow, pytest.mark.timeout(2_400)]

SEEDS = (1, 2, 3, 4, 5) if LARGE else (1 + FRESH % 5,)
UNSTEADY = [name for name in CONDITIONS if name != "steady"] if LARGE else ["colluders+desktops"]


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


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("condition", UNSTEADY)
def test_nineteen_in_twenty_finish_and_wrong_results_stay_within_the_odds(condition, seed):
    figures = run_sweep(Sweep(condition, seed=seed, is_batch=True))
    assert figures.finished >= 190, figures
    assert figures.wrong < 30, figures
    assert chance_of_at_least(figures.wrong, figures.draws, figures.quoted_odds) >= 0.01, figures
