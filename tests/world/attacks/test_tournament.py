"""No strategy earns more than honesty under a vote, and no false claim does under the check.

`bench/tournament.py` and `bench/tournament_confirm.py` have the figures.
"""

from __future__ import annotations

import pytest
from tests.support.long_mode import FRESH, LARGE
from tests.world.attacks.tournament import (
    CANCELLER,
    COLLUDER,
    CRASHER,
    DOUBLER,
    FAKER,
    FLOODER,
    HONEST,
    IDLER,
    LIAR,
    NINE_TIMES,
    PADDER,
    PRICES,
    STRATEGIES,
    TIME_PADDER,
    TURNS,
    play_checked,
    play_four,
    play_refuted_lie,
    play_sixteen,
)
from tests.world.simulation.genesis import BOND_MICRO

from quorate.market.pricing import PADDING_FACTOR
from quorate.verify.methods.spot import Spot

pytestmark = pytest.mark.slow


@pytest.mark.timeout(3_600 if LARGE else 600)
def test_no_strategy_earns_more_than_honesty_in_a_vote_among_sixteen() -> None:
    found = play_sixteen(2_000 if LARGE else 220, seed=FRESH)
    for strategy in STRATEGIES:
        assert found.compare_profit(strategy) <= 1 + found.estimate_luck(strategy), strategy
    # No requester gets work much below its price. A round without a quorum earns only attempt fees.
    for requester in (HONEST, CRASHER, CANCELLER):
        assert found.unit_prices[requester] > 0.8 * PRICES.per_mega_fuel_micro, requester


@pytest.mark.parametrize("strategy", [IDLER, LIAR, FLOODER])
def test_among_four_operators_no_cheat_earns_more_in_the_same_jobs(strategy: str) -> None:
    """Everybody runs every job, so this comparison has no luck in it."""
    found = play_four(strategy, len(TURNS))
    assert found.earnings[strategy][0] <= 1.001 * min(found.earnings[HONEST])
    assert found.compare_profit(strategy) < 1.001


def test_among_four_operators_a_dear_one_is_drawn_all_the_same() -> None:
    """This is a known limit (docs/security/market.md)."""
    found = play_four(NINE_TIMES, len(TURNS))
    assert found.earnings[NINE_TIMES][0] == pytest.approx(9 * found.earnings[HONEST][0], rel=0.01)


def test_a_refuted_lie_costs_more_than_the_lies_that_spot_checks_miss_are_paid() -> None:
    pay, loss = play_refuted_lie()
    assert loss > Spot.one_in * pay
    assert play_refuted_lie(protocol=12) == (pay, BOND_MICRO)


@pytest.mark.parametrize("strategy", [IDLER, FAKER, COLLUDER, DOUBLER, PADDER])
def test_no_false_claim_earns_more_than_honesty_under_the_check(strategy: str) -> None:
    found = play_checked(strategy, 66)
    assert found.compare_profit(strategy) < 1


def test_padded_processor_time_raises_the_mean_price_far_less_than_its_cap() -> None:
    """Two of the three that agree must be colluders, which an even draw gives them in one job in eight."""
    fair, padded = (play_checked(kind, 66, is_timed=True).unit_prices[HONEST] for kind in (HONEST, TIME_PADDER))
    assert fair < padded < fair * (1 + (PADDING_FACTOR - 1) / 3)
