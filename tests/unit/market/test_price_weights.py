"""A price above the median lowers a provider's share of the jobs, and a price below it buys nothing (S-B18)."""

from __future__ import annotations

from collections import Counter

import pytest
from tests.support.values import TRUST, made
from tests.unit.market.test_matching import found, listing, node, quorum, request, standing

from quorate.cohort.selection import cohort, draw_order
from quorate.crypto.digests import digest
from quorate.jobs.quote import build_quote
from quorate.market.load_balancing import spread
from quorate.market.offer_book import Listing
from quorate.model.buying import Buy
from quorate.model.offer import prices_of
from quorate.model.responses.views import Quote
from quorate.model.units import NodeId

SCORE = 5_000
BUDGET = 10**9


def asking(*factors: int) -> list[Listing]:
    """Return offers of different operators at these multiples of one price."""
    return [
        listing(at, prices=prices_of(base=100 * factor, mega_fuel=10 * factor, attempt=20 * factor))
        for at, factor in enumerate(factors)
    ]


def weigh(listings: list[Listing], loads: dict[NodeId, int] | None = None, **changes: object) -> list[int]:
    scores = standing(listings)._replace(load_per_mille=loads or {})
    match = found(request(proof=TRUST, budget_micro=BUDGET, **changes), listings, scores)
    return [entry.weight for entry in match.roster.entries]


def test_the_weight_falls_with_the_square_of_the_price_and_a_low_price_adds_nothing() -> None:
    assert weigh(asking(0, 1, 10, 10, 10, 20, 90)) == [SCORE] * 5 + [SCORE // 4, SCORE // 81]


@pytest.mark.parametrize(
    ("base", "mega_fuel", "attempt"),
    [(230, 0, 0), (0, 40, 0), (0, 0, 260)],
    ids=["base", "fuel", "attempt fee"],
)
def test_no_part_of_a_price_hides_behind_the_others(base: int, mega_fuel: int, attempt: int) -> None:
    odd = listing(3, prices=prices_of(base=base, mega_fuel=mega_fuel, attempt=attempt))
    assert weigh([*asking(1, 1, 1), odd])[3] <= SCORE // 4


@pytest.mark.parametrize("factor", [0, 9])
def test_one_operator_with_many_offers_does_not_move_the_median(factor: int) -> None:
    prices = prices_of(base=100 * factor, mega_fuel=10 * factor, attempt=20 * factor)
    many = [listing(at, prices=prices, operator="one") for at in range(3, 7)]
    assert weigh([*asking(1, 1, 1), *many]) == [SCORE] * 3 + [SCORE // 81 if factor else SCORE] * 4


def test_half_of_the_operators_may_ask_for_nothing() -> None:
    assert weigh(asking(0, 0, 1, 1)) == [SCORE] * 4


def test_a_dear_provider_gains_no_weight_from_the_load_of_the_others() -> None:
    loads = {node(at): 900 for at in range(3)}
    assert weigh(asking(1, 1, 1, 2), loads) == [SCORE // 10] * 3 + [SCORE // 40]


def test_standing_prices_do_not_weigh_the_bidders_of_an_auction() -> None:
    auction = made(Buy, way="auction", price_micro=0, answer_ms=1_000, jobs=1)
    assert weigh(asking(1, 1, 1, 9), buy=auction) == [SCORE] * 4


@pytest.mark.parametrize("factor", [2, 9])
def test_a_dear_provider_earns_less_in_a_batch(factor: int) -> None:
    listings = asking(1, 1, 1, factor)
    offers = {one.offer.provider: one.offer for one in listings}
    match = found(request(proof=TRUST, budget_micro=BUDGET), listings)
    places = Counter({node(0): 1})
    for number in range(1_000):
        spread(match, places, offers.__getitem__, b"%d" % number)
    assert 0 < factor * places[node(3)] < min(places[node(at)] for at in range(3))


def quote_among(listings: list[Listing], protocol: int = 13) -> Quote:
    asked = request(proof=quorum(4), budget_micro=BUDGET)._replace(protocol=protocol)
    return build_quote(asked, found(asked, listings), {one.offer.provider: one.offer for one in listings}, 400)


@pytest.mark.slow
def test_the_odds_of_a_quote_cover_colluders_that_are_drawn_more_often_than_dear_operators() -> None:
    listings = asking(1, 1, 1, 1, 2, 3, 9)
    roster = found(request(proof=quorum(4), budget_micro=BUDGET), listings).roster
    colluders = {node(at) for at in range(3)}
    cohorts = (cohort(draw_order(roster, digest("test", b"%d" % number)), 4, ()) for number in range(2_000))
    drawn_ppb = sum(colluders.issubset(members) for members in cohorts) * 10**9 // 2_000
    risk = quote_among(listings).risk
    at_one_price = quote_among(asking(*[1] * 7)).risk
    assert risk is not None
    assert at_one_price is not None
    assert at_one_price.wrong_ppb < drawn_ppb <= risk.wrong_ppb < 10**9


@pytest.mark.parametrize(("protocol", "is_stated"), [(12, False), (13, True)])
def test_a_quote_states_the_bond_that_follows_the_price(protocol: int, is_stated: bool) -> None:
    quote = quote_among(asking(1, 1, 1, 1), protocol)
    assert any("40 times its pay" in line and "needs 9 operators" in line for line in quote.sentences) == is_stated
    assert (quote.bond_fees_micro, quote.surety_micro) == (0, 0)
