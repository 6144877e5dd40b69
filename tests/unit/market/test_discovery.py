"""Rings, slices, cards, and who gets a seat in a roster."""

from __future__ import annotations

from collections import Counter
from fnmatch import fnmatchcase
from random import Random

import pytest
from tests.support.values import quorum
from tests.unit.market.test_matching import found, listing, node, refused, request, standing

from quorate.market import offer_search
from quorate.market.offer_search import Ring, Wanted
from quorate.model.market.discovery import WANTED
from quorate.model.units import NodeId


def test_rings_go_from_near_to_far_and_stay_within_the_regions_of_the_job() -> None:
    assert offer_search.rings(Wanted("wasm"), "town", "eu") == (Ring(neighbourhood="town"), Ring(region="eu"), Ring())
    assert offer_search.rings(Wanted("wasm"), "", "") == (Ring(),)
    assert offer_search.rings(Wanted("wasm", ("us", "eu")), "town", "eu") == (Ring(region="eu"), Ring(region="us"))


@pytest.mark.parametrize(("sellers", "questions"), [(10_000, 1), (600, 2), (30, 2), (0, 2)])
def test_a_search_among_ten_thousand_simulated_providers_takes_few_questions(sellers: int, questions: int) -> None:
    dice = Random(1)
    topics = [
        offer_search.topic("x" if number < sellers else "y", "", "eu", NodeId(dice.randbytes(32)))
        for number in range(10_000)
    ]
    heard, last, asked = set[int](), list[int](), 0
    for pattern in offer_search.patterns("x", [Ring()], 250, lambda: len(last)):
        last[:] = [number for number, topic in enumerate(topics) if fnmatchcase(topic, pattern)]
        heard, asked = heard.union(last), asked + 1
        if len(heard) >= WANTED:
            break
    assert asked == questions
    assert min(sellers, WANTED) <= len(heard) <= min(sellers, 700)


def test_a_card_shows_what_an_offer_lacks() -> None:
    one = listing(1, capabilities=("wasm:pure", "function:search"))
    card = offer_search.card_of(one.offer)
    assert offer_search.offer_on(card) == one.digest
    assert offer_search.is_promising(card, Wanted("function", needs=("function:search", "wasm")))
    assert not offer_search.is_promising(card, Wanted("function", needs=("function:matmul",)))
    assert not offer_search.is_promising(b"", Wanted("any"))


def test_an_operator_has_four_machines_in_a_roster_and_the_busy_ones_make_room() -> None:
    listings = [listing(at, operator="big" if at < 6 else f"small {at}") for at in range(8)]
    known = standing(listings)._replace(load_per_mille={node(0): 500, node(3): 500})
    answer = found(request(), listings, known)
    assert Counter(entry.operator for entry in answer.roster.entries) == {"big": 4, "small 6": 1, "small 7": 1}
    assert {(one.provider, one.rule) for one in answer.removed} == {(node(0), "roster"), (node(3), "roster")}


@pytest.mark.parametrize(("replicas", "changes"), [(1, True), (3, False)])
def test_load_costs_an_operator_its_seat_only_in_a_job_without_a_vote(replicas: int, changes: bool) -> None:
    listings = [listing(at) for at in range(WANTED + 2)]
    asked, idle = request(proof=quorum(replicas)), standing(listings)
    seated = [entry.provider for entry in found(asked, listings, idle).roster.entries]
    busy = idle._replace(load_per_mille=dict.fromkeys(seated[:2], 900))
    assert ([entry.provider for entry in found(asked, listings, busy).roster.entries] != seated) == changes


def test_the_nearest_get_the_seats_before_the_heaviest() -> None:
    listings = [listing(at) for at in range(WANTED + 2)]
    times = {node(at): 3 for at in range(2, WANTED + 2)} | {node(0): 40}
    known = standing(listings)._replace(answer_ms=times)
    known = known._replace(reputation={**known.reputation, node(0): 9_000, node(1): 9_000})
    assert [one.provider for one in found(request(), listings, known).removed] == [node(0), node(1)]
    known = known._replace(answer_ms=times | {node(0): 9})
    assert node(0) in {entry.provider for entry in found(request(), listings, known).roster.entries}


def test_a_shortage_says_which_rule_removed_how_many() -> None:
    listings = [listing(0), listing(1, fuel_max=1), listing(2, fuel_max=1), listing(3, capabilities=())]
    assert refused(request(), listings).detail.endswith(
        "1 can run this job (rule size removed 2, rule capability removed 1)"
    )
