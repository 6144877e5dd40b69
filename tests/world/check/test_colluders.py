"""Colluders who know the rules of the check stay within its odds."""

from __future__ import annotations

from math import sqrt
from statistics import mean

import pytest
from tests.support.long_mode import FRESH, sample
from tests.world.check.colluders import STRATEGIES, WEIGHTS, measure

from quorate.verify.check.odds import compute_odds

pytestmark = pytest.mark.slow


def test_ten_thousand_users_average_at_most_a_tenth_of_a_wrong_result():
    assert 0 < mean(measure("once", 10_000, FRESH)) <= 0.1


@pytest.mark.parametrize("colluders", [3, 5])
@pytest.mark.parametrize("strategy", STRATEGIES)
def test_no_strategy_beats_the_odds(strategy, colluders):
    users, bound = sample(2_000, large=10_000), compute_odds(WEIGHTS, colluders).mean
    error = sqrt(bound * (1 + bound) / users)  # a sum of geometric variables varies no more than a single one
    assert mean(measure(strategy, users, FRESH, colluders=colluders)) <= bound + 5 * error
