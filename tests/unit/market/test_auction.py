"""The winners of an auction, held against trying everything."""

from __future__ import annotations

from collections import Counter
from itertools import combinations, combinations_with_replacement
from random import Random

from quorate.market.asks.award import Tender, next_best, teams
from quorate.model.units import NodeId

SEED = b"seed"


def tender(number: int, group: int, cost: int, slots: int = 1) -> Tender:
    return Tender(NodeId(bytes([number]) * 32), f"operator-{group}", cost, slots)


def cheapest(tenders: list[Tender], jobs: int, places: int) -> tuple[int, list[Counter[Tender]]]:
    """The least cost of all ways to fill the jobs, and the winners of each way that has it."""
    possible = [team for team in combinations(tenders, places) if len({one.group for one in team}) == places]
    ways = (Counter(one for team in way for one in team) for way in combinations_with_replacement(possible, jobs))
    fitting = [way for way in ways if all(count <= one.slots for one, count in way.items())]
    least = min(map(cost_of, fitting), default=0)
    return least, [way for way in fitting if cost_of(way) == least]


def cost_of(winners: Counter[Tender]) -> int:
    return sum(one.cost_micro * count for one, count in winners.items())


def test_winners_and_prices_equal_those_of_trying_everything() -> None:
    dice, awarded = Random(15), 0
    for _ in range(1_000):
        jobs, places = dice.randint(1, 3), dice.randint(1, 3)
        bids = [tender(n, dice.randrange(5), dice.randint(0, 9), dice.randint(1, 3)) for n in range(dice.randint(1, 6))]
        found, (least, best) = teams(bids, jobs, places, dice.randbytes(8)), cheapest(bids, jobs, places)
        assert (found is None) == (not best), (bids, jobs, places)
        if found is not None:
            winners = Counter(one for team in found for one in team)
            assert (winners in best, cost_of(winners)) == (True, least), (bids, jobs, places)
            assert [len({one.group for one in team}) for team in found] == [places] * jobs
            awarded += 1
    assert 500 < awarded < 900


def test_a_tie_is_decided_by_the_seed_and_not_by_the_key() -> None:
    bids = [tender(number, number, 5) for number in range(4)]
    firsts = {found[0][0] for seed in range(40) if (found := teams(bids, 1, 1, bytes([seed])))}
    assert firsts == set(bids)


def test_the_reserves_are_the_next_bids_of_other_operators() -> None:
    bids = [tender(0, 0, 1), tender(1, 0, 2), tender(2, 1, 3), tender(3, 1, 4), tender(4, 2, 5), tender(5, 3, 6)]
    assert next_best(bids, [bids[0]], 2, SEED) == [bids[2], bids[4]]
