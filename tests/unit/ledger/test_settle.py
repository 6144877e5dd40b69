"""Settlement for each proof method: who is paid what, by whose word, and what is refused."""

from __future__ import annotations

import msgspec
import pytest
from tests.support.ledger import ledger_juries
from tests.support.ledger.ledger_world import AUDIT_SEED, BALANCE, BOND, Claim, Deal, World

from quorate.ledger.blocks import Reply
from quorate.ledger.invariants import check
from quorate.ledger.payouts import Due, compute_payments
from quorate.model.claim import Commit
from quorate.model.history.ledger_events import WindowsOpened
from quorate.model.serialization.codec import decode
from quorate.model.settlement import Settlement
from quorate.model.transaction import CloseForced, Settle
from quorate.model.units import NodeId
from quorate.verify.methods import method_of


def settled(reply: Reply) -> Settlement:
    assert reply.answer.status == "ok", reply.answer
    return decode(reply.events[0].event, Settlement)


def claims_of(deal: Deal, *tags: str, number: int = 1) -> list[Claim]:
    return [deal.claim(member, number, tag) for member, tag in zip(deal.cohort(number), tags, strict=True)]


def kinds(settlement: Settlement) -> list[tuple[str, int]]:
    return [(payment.reason, payment.amount_micro) for payment in settlement.payments]


def test_a_quorum_pays_those_who_agree_and_refunds_the_rest() -> None:
    world = World()
    deal = world.open(k=3, threshold=2)
    claims = claims_of(deal, "right", "right", "wrong")
    result = settled(world.post(world.node, deal.settle(claims)))
    assert result.accepted
    assert kinds(result)[:2] == [("price", 110), ("price", 110)]
    assert [payment.account for payment in result.payments[:2]] == [claims[0].member, claims[1].member]
    assert world.balance(claims[2].member) == 1_000
    assert world.balance(world.requester) == BALANCE - 220
    assert [(event.account, event.kind) for event in result.reputation] == [
        (claims[0].member, "agreed"),
        (claims[1].member, "agreed"),
        (claims[2].member, "dissented"),
    ]
    assert world.score(claims[0].member) > world.score(claims[2].member) == 500
    assert world.stake(claims[2].member) == 20_000
    check(world.state)


def test_each_is_paid_by_its_own_offer_under_the_cap_of_the_agreement() -> None:
    world = World()
    for place, who in enumerate(world.providers):
        prices = msgspec.structs.replace(world.offer(who).prices, base_micro=100 + place)
        world.stand(who, prices=prices)
    deal = world.open(k=3)
    claims = [deal.claim(member, fuel=2_000_001) for member in deal.cohort()]
    result = settled(world.post(world.node, deal.settle(claims)))
    for payment in result.payments[:3]:
        assert payment.amount_micro == world.offers[payment.account].prices.base_micro + 3 * 10


def test_fuel_above_the_limit_is_paid_up_to_the_cap() -> None:
    world = World()
    deal = world.open("trust")
    claim = deal.claim(deal.members[0], fuel=10**12)
    result = settled(world.post(world.node, deal.settle([claim])))
    assert kinds(result)[0] == ("price", deal.agreement.price_max_micro)


def test_a_deterministic_trap_is_billed_and_a_failure_is_not() -> None:
    world = World()
    deal = world.open("trust")
    claim = deal.claim(deal.members[0], status="out_of_fuel")
    assert settled(world.post(world.node, deal.settle([claim]))).accepted
    deal = world.open("trust", terms={"rounds": 1})
    claim = deal.claim(deal.members[0], status="wall_clock")
    assert world.status(world.node, deal.settle([claim], ack=False)) == "ok"
    world.wait(2_001)  # the member could report its use
    result = settled(world.post(world.node, CloseForced(world.network, deal.id)))
    assert not result.accepted
    assert kinds(result)[0] == ("attempt", 20)


def test_a_split_in_every_round_pays_attempt_fees() -> None:
    world = World()
    deal = world.open(k=3, terms={"rounds": 2})
    first, second = claims_of(deal, "a", "b", "c"), claims_of(deal, "a", "a", "b", number=2)
    result = settled(world.post(world.node, deal.settle(first, second, ack=False)))
    assert not result.accepted
    assert kinds(result)[:-1] == [("attempt", 20)] * 6
    assert {event.kind for event in result.reputation} == {"attempted"}
    assert world.balance(world.requester) == BALANCE - 6 * 20


def test_a_split_then_a_quorum_pays_both_rounds() -> None:
    world = World()
    deal = world.open(k=3, terms={"rounds": 2})
    first, second = claims_of(deal, "a", "b", "c"), claims_of(deal, "a", "a", "a", number=2)
    result = settled(world.post(world.node, deal.settle(first, second)))
    assert kinds(result)[:-1] == [("attempt", 20)] * 3 + [("price", 110)] * 3


def test_an_ended_job_with_rounds_left_waits_for_its_members() -> None:
    world = World()
    deal = world.open(k=3, terms={"rounds": 2})
    reply = world.post(world.node, deal.settle(claims_of(deal, "a", "b", "c"), ack=False))
    window = decode(reply.events[0].event, WindowsOpened)
    assert (reply.answer.status, window.cause, window.reveal_by_ms) == ("ok", "settle", world.now + 2_000)
    close = CloseForced(network=world.network, agreement=deal.id)
    assert world.status(world.providers[0], close) == "too_early"
    world.wait(2_001)
    result = settled(world.post(world.providers[0], close))
    assert (result.cause, result.accepted) == ("settle", False)
    assert kinds(result)[:-1] == [("attempt", 20)] * 3


@pytest.mark.slow
@pytest.mark.parametrize("poster", ["node", "member", "stranger"])
def test_an_opening_needs_the_signature_of_its_member_whoever_posts_it(poster: str) -> None:
    """Otherwise a requester's node cheats members of their pay: it invents openings and has a friend post them."""
    world = World(nodes=2)
    deal = world.open(k=3)
    claims = claims_of(deal, "a", "a", "a")
    who = {"node": world.node, "member": world.identities[claims[0].member], "stranger": world.extra[0]}[poster]
    value = deal.settle(claims, drop=(claims[1].commit, claims[2].commit, claims[1].assignment, claims[2].assignment))
    assert world.status(who, value) == "commit_unsigned"
    assert settled(world.post(who, deal.settle(claims))).accepted


@pytest.mark.parametrize("poster", ["node", "member"])
def test_a_settlement_shows_every_round(poster: str) -> None:
    world = World()
    deal = world.open(k=3, terms={"rounds": 2})
    first, second = claims_of(deal, "a", "b", "c"), claims_of(deal, "a", "a", "a", number=2)
    who = world.node if poster == "node" else world.identities[second[0].member]
    assert world.status(who, deal.settle(second)) == "round_missing"
    assert settled(world.post(who, deal.settle(first, second))).accepted


def test_an_acknowledgement_counts_for_an_agreeing_member_of_its_round_only() -> None:
    world = World()
    deal = world.open(k=3, threshold=2)
    claims = claims_of(deal, "right", "right", "wrong")
    for ack in (deal.ack(claims[2]), deal.ack(claims[0], number=2)):
        assert world.status(world.node, deal.settle(claims, ack=False, add=(ack,))) == "not_delivered"
    forged = msgspec.structs.replace(deal.ack(claims[0]), signer=claims[0].member)
    assert world.status(world.node, deal.settle(claims, ack=False, add=(forged,))) == "wrong_signer"
    assert settled(world.post(world.node, deal.settle(claims))).accepted


@pytest.mark.parametrize("posters", [("node", "node"), ("node", "member"), ("member", "node")])
def test_settling_twice_pays_once(posters: tuple[str, str]) -> None:
    world = World()
    deal = world.open(k=3)
    claims = claims_of(deal, "a", "a", "a")
    people = {"node": world.node, "member": world.identities[claims[0].member]}
    first = settled(world.post(people[posters[0]], deal.settle(claims)))
    money = [world.balance(who) for who in (*world.providers, world.requester)]
    reply = world.post(people[posters[1]], deal.settle(claims, ack=True))
    again = world.post(people[posters[1]], deal.settle(claims, add=(deal.abort(2),)))
    assert reply.answer.status == ("ok" if posters[0] == posters[1] else "already_settled")
    assert again.answer.status == "already_settled"
    for said in (reply, again):
        assert decode(said.events[0].event, Settlement) == first
        assert not said.fresh
    assert [world.balance(who) for who in (*world.providers, world.requester)] == money


def test_a_rerun_that_is_not_audited_needs_one_claim() -> None:
    world = World()
    deal = world.open("rerun", one_in=10**6)
    claim = deal.claim(deal.members[0])
    assert method_of(deal.agreement.proof).width(1, AUDIT_SEED, claim.commitment) == 1
    result = settled(world.post(world.node, deal.settle([claim])))
    assert kinds(result)[0] == ("price", 110)


def test_an_audited_rerun_needs_a_second_claim_that_agrees() -> None:
    world = World()
    deal = world.open("rerun", one_in=1, terms={"rounds": 1})
    claims = claims_of(deal, "a", "a")
    assert world.status(world.node, deal.settle(claims[:1])) == "close_malformed"
    result = settled(world.post(world.node, deal.settle(claims)))
    assert kinds(result)[:2] == [("price", 110)] * 2
    deal = world.open("rerun", one_in=1, terms={"rounds": 1})
    result = settled(world.post(world.node, deal.settle(claims_of(deal, "a", "b"), ack=False)))
    assert kinds(result)[:2] == [("attempt", 20)] * 2


def test_a_rerun_after_a_split_has_two_places_whatever_the_choice() -> None:
    world = World()
    deal = world.open("rerun", one_in=10**6, terms={"rounds": 2})
    failed = deal.claim(deal.members[0], status="worker_death")
    second = [deal.claim(member, 2) for member in deal.members[1:3]]
    assert world.status(world.node, deal.settle([failed], second[:1])) == "close_malformed"
    assert settled(world.post(world.node, deal.settle([failed], second))).accepted


def test_a_closing_lists_members_in_draw_order_each_once() -> None:
    world = World()
    deal = world.open(k=3)
    claims = claims_of(deal, "a", "a", "a")
    for members in (
        tuple(claim.member for claim in reversed(claims)),
        (claims[0].member, claims[0].member, claims[2].member),
        (claims[0].member,),
    ):
        close = deal.close(claims, members=members)
        value = deal.settle(claims, drop=(deal.close(claims),), add=(close,))
        assert world.status(world.node, value) == "close_malformed"
    four = [deal.claim(member) for member in deal.members[:4]]
    assert world.status(world.node, deal.settle(four)) == "close_malformed"


def test_evidence_of_nothing_decides_nothing_for_a_member() -> None:
    world = World()
    deal = world.open(k=3)
    empty = Settle(network=world.network, agreement=deal.id, evidence=(), openings=(), outcome=b"")
    assert world.status(world.providers[0], empty) == "undecided"
    assert world.balance(world.requester) == BALANCE - deal.opened.escrow_micro
    assert deal.opened.escrow_micro > BOND


def test_an_acknowledgement_without_its_closing_pays_no_other_claim_with_that_result() -> None:
    world = World()
    deal = world.open("trust")
    worked, unasked = deal.claim(deal.members[0]), deal.members[-1]
    copy = deal.claim_of(unasked, 1, worked.opening.body, worked.result)
    theft = deal.settle([copy], drop=(copy.assignment, deal.close([copy])))
    assert world.status(world.identities[unasked], theft) == "round_missing"
    assert world.status(world.node, deal.settle([worked])) == "ok"


def test_dues_above_the_escrow_are_cut() -> None:
    deal = World().open()
    dues = [Due(member, 70, "attempt") for member in deal.cohort()]
    paid = compute_payments(deal.terms, dues, spend_micro=100, bond_micro=BOND)
    assert [(one.reason, one.amount_micro) for one in paid] == [("attempt", 70), ("attempt", 30), ("refund", BOND)]


def vote_of_three(kind: str) -> tuple[Deal, NodeId]:
    """A vote that needs all of its three members, and a provider that has no place in it. For a jury, that provider is
    the accused."""
    world = World(providers=4)
    for who in world.providers:
        world.stand(who, capabilities=ledger_juries.CAPABLE)
    if kind == "job":
        deal = world.open(k=3, threshold=3, terms={"rounds": 1})
    else:
        deal = ledger_juries.jury_of(ledger_juries.settled(world))
    return deal, next(who.node_id for who in world.providers if who.node_id not in deal.members)


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["job", "jury"])
@pytest.mark.parametrize(
    ("fault", "status"),
    [("a repeated member", "close_malformed"), ("a forged signature", "bad_signature"), ("an outsider", "not_drawn")],
)
def test_a_vote_counts_each_drawn_member_once_and_only_with_its_signature(kind: str, fault: str, status: str) -> None:
    deal, outsider = vote_of_three(kind)
    world, claims = deal.world, claims_of(deal, "right", "right", "right")
    first, second, third = claims
    if fault == "a repeated member":
        false = deal.settle([first, second, second])
    elif fault == "a forged signature":
        by_second = deal.sign(second.member, decode(third.commit.body, Commit))
        forged = third._replace(commit=msgspec.structs.replace(by_second, signer=third.member))
        false = deal.settle([first, second, forged])
    else:
        vote = deal.claim(outsider)
        false = deal.settle(claims, add=(vote.assignment, vote.commit))
        false = msgspec.structs.replace(false, openings=(first.opening, second.opening, vote.opening))
    assert world.status(world.node, false) == status
    assert settled(world.post(world.node, deal.settle(claims))).accepted


@pytest.mark.parametrize("kind", ["job", "jury"])
def test_an_opening_that_is_shown_twice_is_one_vote(kind: str) -> None:
    deal, _ = vote_of_three(kind)
    first, second, _ = claims = claims_of(deal, "right", "right", "right")
    twice = msgspec.structs.replace(deal.settle(claims), openings=(first.opening, second.opening, second.opening))
    (event,) = deal.world.post(deal.node, twice).events
    assert decode(event.event, WindowsOpened), "nothing is settled: the ledger waits for the third member"
