"""The ledger takes an offer that answers an ask only as it was made: for that buyer, in time, and so often."""

from __future__ import annotations

from typing import Any

import pytest
from msgspec.structs import replace
from tests.support.ledger.ledger_auctions import HOLDS_MS, Auction
from tests.support.values import made

from quorate.crypto.digests import value_digest
from quorate.model.buying import STOPPABLE, Buy
from quorate.model.offer import prices_of
from quorate.model.serialization.codec import encode
from quorate.model.transaction import PostOffer, WithdrawOffer
from quorate.model.units import HOUR_MS


def test_offers_serve_as_many_jobs_as_their_ask_names() -> None:
    auction = Auction()
    first = auction.order()
    assert [auction.status(first), auction.status(first), auction.status(auction.order())] == ["ok"] * 3
    prices = auction.world.state.escrows[value_digest(first.agreement)].terms.prices
    assert set(prices.values()) == {prices_of(50, 5, 10)}
    auction.world.crash()
    assert auction.refusal(auction.order()) == "offer_used"
    assert auction.refusal(replace(auction.order(), ask=None, offers=())) == "offer_not_standing"
    assert auction.refusal(replace(auction.order(), ask=None, offers=(), roster=None)) == "roster_unknown"


def test_an_expired_offer_is_refused_and_its_count_is_forgotten() -> None:
    auction = Auction()
    assert auction.status(auction.order()) == "ok"
    auction.world.wait(HOLDS_MS)
    assert auction.refusal(auction.order()) == "offer_expired"
    auction.world.wait(2 * HOUR_MS)
    auction.world.stand(auction.world.providers[0])
    assert not auction.world.state.asks


def test_a_changed_offer_is_refused() -> None:
    auction = Auction()
    order, offers = auction.order(), auction.world.offers
    first, *others = order.offers
    offers[first.signer] = replace(offers[first.signer], prices=prices_of(1, 1, 1))
    forged = (replace(first, body=encode(offers[first.signer])), *others)
    assert auction.refusal(replace(order, offers=forged)) == "offer_changed"
    assert auction.refusal(replace(auction.order(), offers=forged)) == "bad_signature"
    assert auction.refusal(replace(auction.order(), ask=replace(auction.ask, jobs=3))) == "offer_changed"
    assert auction.refusal(replace(auction.order(), ask=None)) == "offer_changed"


@pytest.mark.parametrize("changes", [{"node": bytes(32)}, {"requester": bytes(32)}, {"hold": STOPPABLE}])
def test_an_offer_for_another_buyer_or_hold_is_refused(changes: dict[str, Any]) -> None:
    auction = Auction(**changes)
    assert auction.refusal(auction.order()) == "offer_changed"


@pytest.mark.parametrize("buy", [None, made(Buy, way="negotiate")])
def test_an_offer_for_a_friend_serves_no_job_that_hides_its_way(buy: Buy | None) -> None:
    """Such a job would cost nothing, and no debt would be written for it."""
    auction = Auction(way="friend")
    assert auction.refusal(auction.order(buy=buy)) == "offer_changed"
    assert auction.status(auction.order()) == "ok"


def test_an_offer_for_a_smaller_job_is_refused() -> None:
    wanted = Auction().ask.wanted
    auction = Auction(wanted=replace(wanted, fuel=wanted.fuel // 2))
    assert auction.refusal(auction.order()) == "offer_changed"


def test_a_node_cannot_agree_to_more_than_the_price_that_the_job_names() -> None:
    auction = Auction()
    assert auction.refusal(auction.order(buy=made(Buy, price_micro=99))) == "terms_mismatch"
    assert auction.status(auction.order(buy=made(Buy, price_micro=100))) == "ok"


def test_an_answer_ends_with_the_standing_offer_and_cannot_stand_itself() -> None:
    auction = Auction()
    world, order = auction.world, auction.order()
    who = world.identities[order.offers[0].signer]
    assert world.status(who, PostOffer(network=world.network, offer=order.offers[0])) == "malformed"
    assert world.status(who, WithdrawOffer(network=world.network, issued_ms=world.now)) == "ok"
    assert auction.refusal(order) == "offer_not_standing"
