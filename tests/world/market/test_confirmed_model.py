"""The bound that `--proof confirm` prints holds against the colluders of `confirmed_model.py`."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import count
from math import exp, lgamma, log
from unittest.mock import patch

import pytest
from tests.support.long_mode import FRESH, sample
from tests.world.market.confirmed_model import STRATEGIES, Setting, play_batches

from quorate.verify.confirmation.bound import RISK_MAX, compute_risk
from quorate.verify.confirmation.rules import Confirmations
from quorate.verify.confirmation.state import SEQUENCE_COPIES

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]

BATCHES = sample(400, large=10_000)
CHAIN = Setting(copies=SEQUENCE_COPIES, is_chain=True)
FALSE_ALARMS = 1e-7


def list_chances(trials: int, odds: float) -> Iterator[float]:
    """Yield the binomial chance of 0, 1, 2 and more hits. Logarithms keep large samples from overflowing."""
    for hits in range(trials + 1):
        ways = lgamma(trials + 1) - lgamma(hits + 1) - lgamma(trials - hits + 1)
        yield exp(ways + hits * log(odds) + (trials - hits) * log(1 - odds))


def count_hits_max(trials: int, odds: float) -> int:
    """Return the number of hits that chance exceeds only with the odds `FALSE_ALARMS`."""
    chances = list(list_chances(trials, odds))
    return next(hits for hits in count() if sum(chances[hits + 1 :]) < FALSE_ALARMS)


@pytest.mark.parametrize("strategy", STRATEGIES)
@pytest.mark.parametrize("setting", [Setting(), Setting(colluders=5), Setting(absent=4)], ids=["3", "5", "thin"])
def test_the_printed_bound_holds_in_99_of_100_batches(setting: Setting, strategy: str) -> None:
    assert setting.risk <= RISK_MAX
    assert play_batches(setting, strategy, BATCHES, FRESH).exceeded <= count_hits_max(BATCHES, setting.risk)


@pytest.mark.parametrize("strategy", STRATEGIES)
def test_at_most_one_chain_in_twenty_is_wrong(strategy: str) -> None:
    assert CHAIN.risk <= 0.05
    assert play_batches(CHAIN, strategy, BATCHES, FRESH).exceeded <= count_hits_max(BATCHES, CHAIN.risk)


def test_colluders_that_want_one_wrong_result_reach_the_chance_that_is_computed() -> None:
    """So the bound is not loose, and the model's colluders are not harmless."""
    setting = Setting()
    risk = compute_risk(setting.pool, setting.colluders)
    hits = round(BATCHES * play_batches(setting, "in turn", BATCHES, FRESH, goal=1).wrong_mean)
    assert BATCHES - count_hits_max(BATCHES, 1 - risk) <= hits <= count_hits_max(BATCHES, risk)


def test_a_burst_would_break_chains_that_used_each_result_as_soon_as_it_is_confirmed() -> None:
    with patch.object(Confirmations, "release", Confirmations.find_result):
        assert play_batches(CHAIN, "burst", BATCHES, FRESH).exceeded > count_hits_max(BATCHES, CHAIN.risk)
