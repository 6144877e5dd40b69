"""The odds of a wrong result if every substitute and further round helps the colluders."""

from __future__ import annotations

from fractions import Fraction
from itertools import combinations
from math import ceil

import pytest

from quorate.verify.collusion_odds import compute_worst_wrong_ppb, odds, repeat_ppb


@pytest.mark.parametrize(("pool", "colluders", "size", "needed"), [(12, 3, 4, 3), (9, 4, 4, 3), (7, 2, 2, 2)])
@pytest.mark.parametrize("substitutes", [0, 1, 2])
def test_in_one_round_colluders_win_if_enough_are_among_members_and_substitutes(
    pool, colluders, size, needed, substitutes
):
    wins = [sum(one < colluders for one in drawn) >= needed for drawn in combinations(range(pool), size + substitutes)]
    expected = ceil(Fraction(sum(wins), len(wins)) * 10**9)
    assert compute_worst_wrong_ppb(pool, colluders, size, needed, 1, substitutes) == expected


def test_each_further_chance_raises_the_odds():
    chances = [(1, 0), (3, 0), (3, 1), (3, 2)]
    found = [compute_worst_wrong_ppb(30, 8, 4, 3, rounds, substitutes) for rounds, substitutes in chances]
    assert found == sorted(set(found))
    assert found[1] > odds(30, 8, 4, 3, 3).wrong_ppb, "one colluder can force a round that closes without one member"


def test_fresh_draws_add_up():
    assert repeat_ppb(100_000_000, 4) == 343_900_000
