"""Each amount that the ledger compares with a limit is accepted at that limit, and refused one micro-credit past it."""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

import pytest
from msgspec.structs import replace
from tests.support.ledger.ledger_calls import Calls
from tests.support.ledger.ledger_channels import Pipe, opened
from tests.support.ledger.ledger_members import fresh, governed, proposal, take
from tests.support.ledger.ledger_notes import Pool
from tests.support.ledger.ledger_services import Hosted, hosts, opening
from tests.support.ledger.ledger_tickets import Booth
from tests.support.ledger.ledger_world import BALANCE, BOND, World
from tests.support.values import made

from quorate.ledger.anonymity.notes import NOTE_FEE_MICRO
from quorate.ledger.state import with_account
from quorate.market.pricing import escrow_micro, spend_at_most, storage_price
from quorate.model.networks.governance import TreasuryPayment
from quorate.model.serialization.codec import Value, encode
from quorate.model.transaction import DepositStake, PostOffer, TransferCredits

AMOUNT = 1_000
STAKE = 20_000
"""That of every account of the test world."""
AT_AND_PAST = pytest.mark.parametrize("excess", [0, 1], ids=["at", "past"])


class Spending(NamedTuple):
    """An order of the world's requester, and what it takes from the balance."""

    world: World
    order: Value
    price_micro: int


def with_offers() -> World:
    world = World(providers=3)
    for who in world.providers:
        world.stand(who)
    return world


def transfer() -> Spending:
    world = World()
    return Spending(world, made(TransferCredits, to=world.node.node_id, amount_micro=AMOUNT, **fresh(world)), AMOUNT)


def stake() -> Spending:
    world = World()
    return Spending(world, made(DepositStake, amount_micro=AMOUNT, **fresh(world)), AMOUNT)


def channel() -> Spending:
    world = World()
    return Spending(world, Pipe(world, world.requester, world.node, world.providers[0], AMOUNT).order, AMOUNT)


def new_service() -> Spending:
    world = hosts(4)
    return Spending(world, opening(world, amount_micro=AMOUNT), AMOUNT)


def top_up_of_a_service() -> Spending:
    book = Hosted(hosts(4))
    return Spending(book.world, book.change(AMOUNT), AMOUNT)


def ticket() -> Spending:
    booth = Booth(World())
    return Spending(booth.world, booth.purchase(), booth.key.amount_micro)


def note() -> Spending:
    pool = Pool()
    return Spending(pool.world, pool.order(), pool.kind.amount_micro + NOTE_FEE_MICRO)


def contract() -> Spending:
    calls = Calls(World())
    deployment = calls.deployment()
    return Spending(calls.world, calls.order(deployment), storage_price(calls.world.genesis, len(encode(deployment))))


@pytest.mark.slow
@AT_AND_PAST
@pytest.mark.parametrize("spend", [transfer, stake, channel, new_service, top_up_of_a_service, ticket, note, contract])
def test_an_account_spends_its_whole_balance_and_no_more(spend: Callable[[], Spending], excess: int) -> None:
    world, order, price_micro = spend()
    world.state = with_account(world.state, world.requester.node_id, balance_micro=price_micro - excess)
    assert world.status(world.requester, order) == ("balance_too_low" if excess else "ok")
    assert world.balance(world.requester) == (price_micro - excess if excess else 0)


@AT_AND_PAST
def test_an_escrow_takes_the_whole_balance_and_no_more(excess: int) -> None:
    world = with_offers()
    job, roster = world.job(), world.roster()
    agreement = world.agreement(job, roster)
    world.state = with_account(world.state, world.requester.node_id, balance_micro=escrow_micro(agreement) - excess)
    assert world.status(world.node, world.order(job, agreement, roster)) == ("balance_too_low" if excess else "ok")


@AT_AND_PAST
def test_a_node_agrees_to_the_whole_budget_of_a_job_and_no_more(excess: int) -> None:
    world = with_offers()
    roster = world.roster()
    job = world.job(budget_micro=spend_at_most(world.agreement(world.job(), roster)) - excess)
    order = world.order(job, world.agreement(job, roster), roster)
    assert world.status(world.node, order) == ("budget_too_low" if excess else "ok")


@AT_AND_PAST
@pytest.mark.parametrize("cap", ["price_max_micro", "attempt_max_micro"])
def test_an_offer_may_reach_the_caps_of_an_agreement_and_not_exceed_them(cap: str, excess: int) -> None:
    world = with_offers()
    job, roster = world.job(), world.roster()
    exact = world.agreement(job, roster)
    agreement = replace(exact, **{cap: getattr(exact, cap) - excess})
    assert world.status(world.node, world.order(job, agreement, roster)) == ("price_below_offer" if excess else "ok")


@AT_AND_PAST
def test_a_voucher_draws_the_whole_channel_and_no_more(excess: int) -> None:
    world = World()
    pipe = opened(world, AMOUNT)
    before = world.balance(pipe.payee)
    assert world.status(pipe.payee, pipe.draw(AMOUNT + excess)) == ("voucher_too_high" if excess else "ok")
    assert world.balance(pipe.payee) - before == (0 if excess else AMOUNT)


@AT_AND_PAST
def test_governors_may_give_away_the_whole_treasury_and_no_more(excess: int) -> None:
    world, (governor, *_) = governed()
    assert world.state.treasury_micro == BALANCE
    motion = proposal(world, pay=TreasuryPayment(governor.node_id, BALANCE + excess))
    assert world.status(governor, motion) == ("treasury_empty" if excess else "ok")


@AT_AND_PAST
@pytest.mark.parametrize(
    ("status", "stays_micro"), [("stake_too_low", 0), ("stake_lent", AMOUNT), ("stake_in_use", BOND)]
)
def test_a_provider_takes_back_its_free_stake_and_no_more(status: str, stays_micro: int, excess: int) -> None:
    world = World()
    provider = world.providers[0]
    if status == "stake_lent":
        world.state = with_account(world.state, provider.node_id, lent_micro=stays_micro)
    elif status == "stake_in_use":
        world.stand(provider)
    assert world.status(provider, take(world, STAKE - stays_micro + excess)) == (status if excess else "ok")


@AT_AND_PAST
def test_an_offer_needs_a_whole_bond(excess: int) -> None:
    world = World()
    provider = world.providers[0]
    world.state = with_account(world.state, provider.node_id, stake_micro=BOND - excess)
    offer = PostOffer(world.network, world.signatures.sign(provider, world.offer(provider)))
    assert world.status(provider, offer) == ("stake_too_low" if excess else "ok")
