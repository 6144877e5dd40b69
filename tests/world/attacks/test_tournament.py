"""No strategy earns more than honesty under the default vote, and the proof `confirm` removes those that do.

`bench/tournament.py` and `bench/tournament_confirm.py` have the figures.
"""

from __future__ import annotations

from statistics import mean

import pytest
from tests.support.long_mode import FRESH, LARGE
from tests.world.attacks.tournament import (
    CANCELLER,
    COLLUDER,
    CONFIRM_CHEATS,
    CRASHER,
    DOUBLER,
    FLOODER,
    FUEL_LIMIT,
    HONEST,
    IDLER,
    LIAR,
    NINE_TIMES,
    PADDER,
    PRICES,
    STRATEGIES,
    TURNS,
    play_confirmed,
    play_four,
    play_refuted_lie,
    play_sixteen,
)
from tests.world.simulation.genesis import BOND_MICRO

from quorate.market.pricing import price_at_most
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


@pytest.mark.parametrize("strategy", [IDLER, DOUBLER, PADDER])
def test_a_confirmed_batch_removes_those_that_take_too_much_after_a_few_jobs(strategy: str) -> None:
    """An honest operator runs ten of these copies. A cheat runs one or two, and one in each dispute before its own."""
    found = play_confirmed(strategy, 60)
    assert (found.finished, found.wrong, found.removed) == (60, 0, [strategy] * CONFIRM_CHEATS)
    assert mean(found.standings.earnings[strategy]) <= (1 + CONFIRM_CHEATS) * price_at_most(PRICES, FUEL_LIMIT)


def test_a_confirmed_batch_removes_only_colluders() -> None:
    found = play_confirmed(COLLUDER, 100)
    assert (found.finished, set(found.removed)) == (100, {COLLUDER})


def test_a_confirmed_batch_hardly_ever_draws_a_dear_operator() -> None:
    found = play_confirmed(NINE_TIMES, 60)
    assert (found.finished, found.removed) == (60, [])
    assert found.standings.compare_profit(NINE_TIMES) < 1
