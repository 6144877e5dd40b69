"""The published rule by which a price follows the load."""

from __future__ import annotations

from random import Random

import pytest

from quorate.market.repricing import FINE, PriceRule, bid_level, followed, prices_at
from quorate.model.offer import prices_of
from quorate.model.units import HOUR_MS

RULE = PriceRule(level=8 * FINE, floor=2 * FINE, auto=True)


@pytest.mark.parametrize(("busy", "level"), [(0, 7_000), (250, 7_500), (500, 8_000), (1000, 9_000), (5000, 9_000)])
def test_the_price_moves_by_the_published_rule(busy: int, level: int) -> None:
    assert followed(RULE, busy, HOUR_MS).level == level


def test_it_moves_at_most_an_eighth_in_an_hour_and_never_under_the_floor() -> None:
    dice, rule, now, levels = Random(80), RULE, 0, {0: RULE.level}
    for turn in range(5_000):
        now += dice.choice((1_000, 600_000, 5 * HOUR_MS))
        after = followed(rule, dice.randrange(1000) // (4 if turn % 1000 < 500 else 1), now)
        if after.level != rule.level:
            assert now - max(levels) >= HOUR_MS
            assert 8 * abs(after.level - rule.level) <= rule.level
            levels[now] = after.level
        rule = after
    assert min(levels.values()) == RULE.floor


def test_a_fixed_price_stays() -> None:
    fixed = PriceRule(level=8 * FINE, floor=2 * FINE)
    assert followed(fixed, 1000, 9 * HOUR_MS) == fixed


def test_an_idle_machine_bids_its_floor_and_a_full_one_its_price() -> None:
    assert [bid_level(RULE, busy) for busy in (0, 500, 1000)] == [2_000, 5_000, 8_000]


def test_all_prices_move_in_proportion() -> None:
    assert prices_at(prices_of(100, 10, 20), 2 * FINE) == prices_of(20, 2, 4)
    assert prices_at(prices_of(100, 0, 20), 2 * FINE) == prices_of(100, 2, 20)
