"""A member that its requester has refuted loses a multiple of its pay, from the free stake that is its own."""

from __future__ import annotations

from typing import Any

import pytest
from tests.support.ledger.ledger_juries import CAPABLE, accusation, case_of, decided, jury_of, settled
from tests.support.ledger.ledger_world import BOND, Deal, Notes, World

from quorate.ledger.invariants import check
from quorate.ledger.stakes import start_unbonding
from quorate.ledger.state import RETAIN_MS, Surety, with_account
from quorate.market.bonds import BOND_PER_PAY
from quorate.model.agreement import EscrowOpened
from quorate.model.dispute import Refuted
from quorate.model.offer import prices_of
from quorate.model.serialization.codec import decode

STAKE = 20_000
PAY = 300


def town(providers: int = 4, **rules: Any) -> World:
    world = World(providers=providers, signatures=Notes, **rules)
    for who in world.providers:
        world.stand(who, capabilities=CAPABLE, prices=prices_of(PAY, 0, 20), expires_ms=world.now + 3 * RETAIN_MS)
    return world


def dispute_as_requester(first: Deal) -> Deal:
    world = first.world
    order = accusation(world, case_of(first), requester=world.requester.node_id)
    reply = world.post(world.node, order)
    assert reply.answer.status == "ok", reply.answer
    return Deal(world, order.agreement, decode(reply.events[0].event, EscrowOpened))


@pytest.mark.parametrize(("protocol", "lost"), [(12, BOND), (13, BOND_PER_PAY * PAY)])
def test_the_bond_follows_the_pay_and_nobody_receives_the_addition(protocol: int, lost: int) -> None:
    world = town(protocol=protocol)
    first = settled(world)
    (liar,) = first.cohort()
    had = world.balance(world.requester)
    jury = dispute_as_requester(first)
    assert world.state.cases[first.agreement.job].pledge_micro == BOND
    refuted = decode(decided(jury, "right").events[1].event, Refuted)
    assert (refuted.lost_micro, world.stake(liar)) == (lost, STAKE - lost)
    assert world.state.council.burnt_micro == lost - BOND
    assert world.balance(world.requester) == had + BOND - 3 * PAY
    check(world.state)
    world.crash()


def test_a_third_party_takes_only_the_bond_that_it_has_pledged() -> None:
    world = town()
    first = settled(world)
    decided(jury_of(first), "right")
    assert world.stake(first.cohort()[0]) == STAKE - BOND


@pytest.mark.parametrize("is_friend_first", [True, False])
def test_a_dispute_by_a_friend_of_the_liar_does_not_lower_the_bond(is_friend_first: bool) -> None:
    world = town()
    first = settled(world)
    disputes = (jury_of, dispute_as_requester) if is_friend_first else (dispute_as_requester, jury_of)
    juries = [dispute(first) for dispute in disputes]
    decided(juries[1], "right")
    assert world.stake(first.cohort()[0]) == STAKE - BOND_PER_PAY * PAY


@pytest.mark.parametrize(
    ("lent", "bound", "left"),
    [(STAKE, 0, STAKE - BOND), (11_000, 0, 11_000), (0, 6_000, 6_000 + BOND), (6_000, 7_000, 13_000)],
)
def test_lent_stake_and_the_bonds_of_other_jobs_stay(lent: int, bound: int, left: int) -> None:
    world = town()
    first = settled(world)
    (liar,) = first.cohort()
    changes: dict[str, Any] = {"sureties": (Surety(bound, world.now + RETAIN_MS),)} if bound else {}
    world.state = with_account(world.state, liar, lent_micro=lent, **changes)
    decided(dispute_as_requester(first), "right")
    assert world.stake(liar) == left


def test_stake_that_is_being_withdrawn_is_burnt_too() -> None:
    world = town()
    first = settled(world)
    (liar,) = first.cohort()
    world.state = start_unbonding(world.state, liar, STAKE - BOND)
    decided(dispute_as_requester(first), "right")
    assert world.stake(liar) + world.state.accounts[liar].leaving_micro == STAKE - BOND_PER_PAY * PAY
    check(world.state)


def test_an_appeal_restores_what_a_false_jury_has_burnt() -> None:
    world = town(11)
    honest = settled(world, "right")
    (victim,) = honest.cohort()
    had = world.balance(victim) + world.stake(victim)
    jury = dispute_as_requester(honest)
    decided(jury, "agreed among us")
    assert world.stake(victim) == STAKE - BOND_PER_PAY * PAY
    decided(jury_of(jury), "right")
    assert world.balance(victim) + world.stake(victim) >= had
    assert world.state.council.burnt_micro == 0
    check(world.state)
