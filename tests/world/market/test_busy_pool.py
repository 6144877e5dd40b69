"""Three colluders among twelve operators answer at once, while a sweep keeps the nine honest ones busy for a day."""

from __future__ import annotations

import pytest
from tests.support.long_mode import FRESH, LARGE
from tests.world.market.busy_pool import Sweep, chance_of_at_least, run_sweep

pytestmark = pytest.mark.slow

SEEDS = (1, 2, 3, 4, 5) if LARGE else (1 + FRESH % 5,)
ODDS_OF_A_DRAW = 0.0454
"""That all three colluders are among four members. Equal weights would give 1.8 %, but five honest machines are smaller
than the median, and have 1/6, 1/3, 1/3, 3/8 and 5/6 of a colluder's weight."""


@pytest.mark.timeout(2_400)  # a full CI run traces it, and gives it a lower priority than the tests with real nodes
@pytest.mark.parametrize("seed", SEEDS)
def test_colluders_win_only_the_votes_that_the_draw_gives_them(seed):
    figures = run_sweep(Sweep("colluders", jobs=200, seed=seed))
    assert figures.wrong <= figures.lost_rounds, figures
    assert chance_of_at_least(figures.lost_rounds, figures.rounds, ODDS_OF_A_DRAW) >= 0.01, figures
    assert figures.finished >= 60, "a pool that finishes nothing has no wrong results either"


@pytest.mark.parametrize("seed", SEEDS)
def test_nine_in_ten_of_sixty_jobs_finish(seed):
    figures = run_sweep(Sweep("colluders", jobs=60, seed=seed))
    assert figures.finished >= 54, figures


def test_a_short_timeout_hands_the_vote_to_the_colluders_as_the_quote_warns():
    figures = run_sweep(Sweep("colluders", jobs=30, transfer_minutes=5))
    assert figures.wrong > 10, figures
