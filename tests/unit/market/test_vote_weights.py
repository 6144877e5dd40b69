"""In the draw of a vote, size and score count only up to the median, and the quote includes the substitute."""

from __future__ import annotations

from msgspec.structs import replace
from tests.support.values import TRUST
from tests.unit.market.test_matching import found, listing, node, quorum, request, standing

from quorate.jobs.risk import estimate_risk
from quorate.market.slot_waits import SLOT_WAIT_MS


def match(listings, scores=None, proof=None):
    usual = request().job.core.timeouts
    asked = request(
        proof=proof or replace(quorum(4), threshold=3),
        budget_micro=10**9,
        timeouts=replace(usual, transfer_ms=SLOT_WAIT_MS),
    )
    known = standing(listings)
    reputation = {node(at): score for at, score in enumerate(scores)} if scores else known.reputation
    return asked, found(asked, listings, known._replace(reputation=reputation))


def weigh(*arguments, **options):
    return [entry.weight for entry in match(*arguments, **options)[1].roster.entries]


def sized(*sizes):
    return [listing(at, slots=slots, fuel_per_s=speed * 10**9) for at, (slots, speed) in enumerate(sizes)]


def test_a_small_provider_is_drawn_less_often_and_a_claim_above_the_median_earns_nothing():
    listings = sized((1, 1), (2, 2), (4, 2), (8, 2), (16, 1), (64, 3), (64, 9))
    assert weigh(listings) == [625, 1_250, 2_500, 5_000, 5_000, 5_000, 5_000]
    assert weigh(listings, proof=TRUST) == [5_000] * 7


def test_a_score_above_the_median_earns_nothing():
    assert weigh(sized(*[(4, 1)] * 5), [300, 500, 500, 9_000, 10_000]) == [300, 500, 500, 500, 500]


def test_the_quote_includes_the_substitute_and_the_further_rounds():
    asked, terms = match(sized(*[(4, 1)] * 12))
    risk = estimate_risk(asked.job.core, terms, 250)
    assert risk.wrong_ppb == 18_181_819
    assert risk.worst_wrong_ppb == 45_454_546, "all three colluders are among the first five of twelve"
    assert risk.under_load.endswith("at most 4.55 %.")
