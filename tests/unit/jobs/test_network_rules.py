"""The threshold is the network's: matching, votes, ledger, quote and receipt of one job all follow its genesis."""

from __future__ import annotations

import json

import pytest
from tests.support.job_town import Town
from tests.support.values import quorum

from quorate.errors import OtherVersion
from quorate.jobs.quote import build_quote
from quorate.market.matching import match
from quorate.model.protocols import NEWEST
from quorate.receipt.verify import check, check_json, to_json

pytestmark = pytest.mark.slow


@pytest.mark.parametrize(("threshold", "agree", "rounds"), [((2, 3), 2, 1), ((7, 10), 3, 2)])
def test_two_of_three_decide_where_the_network_says_so(threshold: tuple[int, int], agree: int, rounds: int) -> None:
    """One of three members lies: with two thirds the first round decides, with seven tenths a second one is needed."""
    town = Town(threshold=threshold)
    sealed = town.job(quorum(3))
    asked = town.request(sealed.job)
    offers = {listing.offer.provider: listing.offer for listing in town.listings()}
    quote = build_quote(asked, match(asked, town.listings(), town.standing()), offers, 200)
    assert quote.needed == agree
    state = town.run(sealed, {1: "wrong"})
    assert state.terms.proof == quorum(3, agree)
    receipt = town.receipt(state)
    assert receipt.verdict.rule == f"quorum: {agree} of 3 equal claims"
    assert (receipt.verdict.accepted, len(receipt.verdict.rounds)) == (True, rounds)
    assert check(receipt, network=town.network).outcome == "valid"


def test_the_receipt_of_another_version_is_refused_by_name() -> None:
    """It may have other fields: nothing is said about what it holds."""
    town = Town()
    plain = json.loads(to_json(town.receipt(town.run(town.job(quorum(1))))))
    plain["receipt"]["genesis"]["version"] = NEWEST + 1
    plain["receipt"]["novelty"] = "of a later version"
    with pytest.raises(OtherVersion, match=f"this network speaks version {NEWEST + 1}"):
        check_json(json.dumps(plain).encode(), network=town.network)
