"""The money of tickets: none appears, none disappears, and none goes to a thief."""

from __future__ import annotations

from random import Random

import pytest
from msgspec.structs import replace
from tests.support.ledger.ledger_tickets import AMOUNT, Booth, rsa_key
from tests.support.ledger.ledger_world import BALANCE, World

from quorate.ledger.accounts import get_holdings
from quorate.ledger.invariants import check
from quorate.ledger.state import RETAIN_MS
from quorate.model.payments.ticket import EPOCH_MS

pytestmark = pytest.mark.slow


@pytest.fixture
def booth() -> Booth:
    return Booth(World(providers=0, nodes=3, archived=True))


def test_a_ticket_moves_its_amount_once_and_only_to_its_holder(booth: Booth) -> None:
    world = booth.world
    booth.sell(world.requester)
    booth.sell(world.requester)
    holder, ticket = booth.ticket("fresh")
    assert world.status(world.extra[0], ticket) == "ticket_forged"
    assert world.status(holder, ticket) == world.status(holder, ticket) == "ok"
    world.crash()
    assert world.status(holder, replace(ticket, nonce=b"2" * 32)) == "ticket_spent"
    world.wait(2 * RETAIN_MS)
    assert world.status(holder, ticket) == "ticket_spent"
    assert (world.balance(holder), world.balance(world.requester)) == (AMOUNT, BALANCE - 2 * AMOUNT)
    check(world.state)


def test_an_issuer_cannot_have_more_redeemed_than_was_bought_under_its_key(booth: Booth) -> None:
    world, other = booth.world, Booth(booth.world, "other")
    other.sell(world.requester)
    booth.sell(world.requester)
    assert world.status(world.requester, booth.purchase()) == "ok"  # paid, and not signed
    assert [world.status(*booth.ticket(name)) for name in "ab"] == ["ok", "ticket_fund_empty"]
    check(world.state)


def test_the_issuer_gets_no_money_for_a_wrong_signature(booth: Booth) -> None:
    world, purchase = booth.world, booth.purchase()
    world.post(world.requester, purchase)
    wrong = booth.signed(world.requester, booth.purchase()).blind_signature
    signed = booth.signed(world.requester, purchase)
    assert world.status(booth.issuer, replace(signed, blind_signature=wrong)) == "ticket_forged"
    assert world.state.ticket_funds[booth.id].left_micro == 0


def test_a_purchase_can_be_finished_days_later_and_is_paid_once(booth: Booth) -> None:
    world, purchase = booth.world, booth.purchase()
    signed = booth.signed(world.requester, purchase)
    for _ in range(3):
        assert world.status(world.requester, purchase) == "ok"
        world.wait(2 * RETAIN_MS)
        assert world.status(booth.issuer, signed) == "ok"
    assert (world.balance(world.requester), world.state.ticket_funds[booth.id].sales.sold) == (BALANCE - AMOUNT, 1)


def test_an_ended_key_pays_back_what_is_unsigned_and_shares_what_is_left(booth: Booth) -> None:
    world, (ann, ben) = booth.world, booth.world.extra
    world.post(world.requester, booth.purchase())
    for buyer in (ann, ann, ben):
        booth.sell(buyer)
    late = booth.ticket("late")
    world.wait(EPOCH_MS)
    assert world.status(ann, booth.purchase()) == "ticket_expired"
    assert world.status(*booth.ticket("in the next epoch")) == "ok"
    world.wait(EPOCH_MS)
    quiet = get_holdings(world.state, world.requester.node_id, world.now)
    assert quiet is not None
    assert quiet.balance_micro == BALANCE
    assert world.status(*late) == "ticket_expired"
    assert world.balance(world.requester) == BALANCE
    assert abs(BALANCE - world.balance(ben) - AMOUNT // 3) <= 2
    state = world.state
    assert not any((state.ticket_funds, state.purchases, state.ticket_buyers, state.spent_tickets))
    check(state)


def test_nobody_gets_a_key_of_their_own(booth: Booth) -> None:
    world, second = booth.world, replace(booth.key, modulus=rsa_key("other")[0])
    assert world.status(booth.issuer, second) == "ticket_key_taken"
    assert world.status(booth.issuer, replace(second, amount_micro=AMOUNT + 1)) == "malformed"
    assert world.status(booth.issuer, replace(second, epoch=second.epoch + 1)) == "ticket_expired"
    assert world.status(booth.issuer, replace(second, modulus=bytes(256))) == "weak_key"
    assert world.status(world.requester, replace(second, issuer=world.requester.node_id)) == "not_authorised"


def test_the_crowd_counts_accounts_but_not_those_that_tickets_have_paid(booth: Booth) -> None:
    world = booth.world
    for buyer in (world.requester, world.requester, world.extra[0]):
        booth.sell(buyer)
    holder, ticket = booth.ticket("fresh")
    world.post(holder, ticket)
    booth.sell(holder)
    sales = world.state.ticket_funds[booth.id].sales
    assert (sales.sold, sales.buyers) == (4, 2)


def test_random_trade_keeps_the_invariants(booth: Booth) -> None:
    world, dice = booth.world, Random(1)
    for step in range(60):
        buyer, purchase = dice.choice([world.requester, *world.extra]), booth.purchase()
        world.post(buyer, purchase)
        if dice.random() < 0.6:
            world.post(booth.issuer, booth.signed(buyer, purchase))
        if dice.random() < 0.4:
            world.post(*booth.ticket(f"holder {step}"))
        world.wait(dice.randrange(EPOCH_MS // 12))
        check(world.state)
    assert not world.state.ticket_funds
