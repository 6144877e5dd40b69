"""Channels on the ledger. `test_statuses.py` has the refusals, and `test_conservation.py` the random operations."""

from __future__ import annotations

import pytest
from msgspec.structs import replace
from tests.support.ledger.ledger_channels import opened
from tests.support.ledger.ledger_members import removal
from tests.support.ledger.ledger_world import World
from tests.support.values import TRUST, quorum

from quorate.errors import BadCommitment, BadVoucher
from quorate.ledger.accounts import get_holdings
from quorate.ledger.invariants import check, list_violations
from quorate.ledger.obligations import list_obligations
from quorate.market.channel import ChannelState, check_voucher, refusal_of_payee
from quorate.market.channel_dues import check_channel
from quorate.market.pricing import spend_at_most
from quorate.model.networks.node_departure import AskObligations
from quorate.model.payments.channel import Voucher
from quorate.model.serialization.codec import decode


def test_a_draw_pays_the_difference_and_the_payee_ends_the_channel_at_once() -> None:
    world = World(archived=True)
    payer, payee = world.balance(world.requester), world.balance(world.providers[0])
    pipe = opened(world)
    assert [world.status(pipe.payee, pipe.draw(paid)) for paid in (300, 450)] == ["ok", "ok"]
    assert (world.balance(pipe.payer), world.balance(pipe.payee)) == (payer - 1_000, payee + 450)
    assert get_holdings(world.state, pipe.payer.node_id, world.now).channels_micro == 550
    world.crash()
    assert world.status(pipe.payee, pipe.draw(600, "close")) == "ok"
    assert (world.balance(pipe.payer), world.balance(pipe.payee)) == (payer - 600, payee + 600)
    assert not world.post(pipe.payer, pipe.order).fresh, "the same order opens nothing again"
    assert not world.state.channels
    check(world.state)


def test_a_payer_that_closes_with_an_old_voucher_waits_while_anyone_posts_a_higher_one() -> None:
    world = World()
    payee, pipe = world.balance(world.providers[0]), opened(world)
    assert world.status(pipe.payer, pipe.draw(100, "close")) == "ok"
    world.wait(world.genesis.channel_window_ms)
    assert world.status(pipe.node, pipe.draw(None, "close")) == "voucher_old", "the window does not begin again"
    assert world.status(pipe.payer, pipe.draw(None, "end")) == "window_open"
    assert world.status(world.providers[1], pipe.draw(700)) == "ok"
    world.wait(1)
    assert world.status(pipe.payer, pipe.draw(None, "end")) == "ok"
    assert world.balance(pipe.payee) == payee + 700
    check(world.state)


def test_a_removed_member_is_still_paid_and_hears_of_its_channels() -> None:
    world = World()
    payee, pipe, ask = world.balance(world.providers[0]), opened(world), AskObligations(world.network, bytes(32))
    assert world.status(world.node, removal(world, pipe.payee)) == "ok"
    told = [
        list_obligations(world.state, who.node_id, ask).channels for who in (pipe.payee, pipe.node, world.providers[1])
    ]
    assert told == [(pipe.id,), (pipe.id,), ()]
    assert world.status(pipe.payee, pipe.draw(5, "close")) == "ok"
    assert world.balance(pipe.payee) == payee + 5
    assert world.status(pipe.payer, replace(pipe.order, nonce=b"n" * 32)) == "account_unknown"


def test_no_escrow_opens_for_an_agreement_that_a_channel_pays() -> None:
    world = World()
    for who in world.providers:
        world.stand(who)
    job, roster = world.job(), world.roster()
    agreement = world.agreement(job, roster)
    assert world.status(world.node, world.order(job, replace(agreement, channel=bytes(32)), roster)) == "terms_mismatch"
    assert world.status(world.node, world.order(job, agreement, roster)) == "ok"


def test_the_invariants_notice_a_channel_that_is_overdrawn() -> None:
    world = World()
    pipe = opened(world)
    channels = world.state.channels.put(pipe.id, replace(world.state.channels[pipe.id], drawn_micro=1_001))
    assert [fault.split()[-1] for fault in list_violations(replace(world.state, channels=channels))][1:] == [
        "overdrawn"
    ]


def test_a_payee_refuses_the_vouchers_that_the_ledger_would_refuse() -> None:
    pipe = opened(World())
    for signed, words in (
        (pipe.voucher(1_001), "0.001001 credits, which is more than channel .* holds; limit: 0.001 credits"),
        (pipe.voucher(5, channel=bytes(32)), "for another payment channel"),
        (pipe.voucher(5, pipe.payer), "may not sign"),
    ):
        with pytest.raises(BadVoucher, match=words):
            check_voucher(pipe.world.state.channels[pipe.id].opened, decode(signed.body, Voucher), signed.signer)


def test_a_payee_takes_a_voucher_for_the_whole_channel() -> None:
    pipe = opened(World())
    signed = pipe.voucher(pipe.amount)
    check_voucher(pipe.world.state.channels[pipe.id].opened, decode(signed.body, Voucher), signed.signer)


def test_a_payee_works_for_what_is_neither_paid_nor_owed_and_for_no_more() -> None:
    pipe = opened(World())
    terms = pipe.world.state.channels[pipe.id].opened
    state = ChannelState(side="payee", stage="open", opened=terms, window_ms=1_000, paid_micro=300, earned_micro=400)
    free_micro = pipe.amount - state.earned_micro
    assert refusal_of_payee(state, free_micro, now=0) == ""
    assert f"has {free_micro} micro-credits left" in refusal_of_payee(state, free_micro + 1, now=0)


def test_a_job_may_cost_all_that_its_channel_holds_and_no_more() -> None:
    world = World(providers=1)
    world.stand(world.providers[0])
    pipe, job, roster = opened(world), world.job(proof=quorum(1)), world.roster()
    agreement = world.agreement(job, roster, channel=pipe.id)
    exact = replace(world.state.channels[pipe.id].opened, amount_micro=spend_at_most(agreement))
    check_channel(job, agreement, roster, exact)
    with pytest.raises(BadCommitment, match="holds less than the job may cost"):
        check_channel(job, agreement, roster, replace(exact, amount_micro=exact.amount_micro - 1))


def test_a_voucher_of_another_channel_network_or_signer_draws_nothing() -> None:
    world = World(providers=1)
    pipe, other = opened(world), opened(world)
    assert world.status(pipe.payee, pipe.draw(other.voucher(5))) == "voucher_foreign"
    assert world.status(pipe.payee, pipe.draw(pipe.voucher(5, network=bytes(32)))) == "voucher_foreign"
    assert world.status(pipe.payee, pipe.draw(pipe.voucher(5, pipe.payee))) == "wrong_signer"
    assert world.status(pipe.payee, pipe.draw(5)) == "ok"


@pytest.mark.parametrize("field", ["network", "channel"])
def test_a_payee_refuses_a_channel_that_the_agreement_does_not_name(field: str) -> None:
    world = World(providers=1)
    world.stand(world.providers[0])
    pipe = opened(world, 100_000)
    job, roster = world.job(proof=TRUST), world.roster()
    terms, channel = world.agreement(job, roster, channel=pipe.id), world.state.channels[pipe.id].opened
    check_channel(job, terms, roster, channel)
    with pytest.raises(BadCommitment, match="not the one that the agreement specifies"):
        check_channel(job, terms, roster, replace(channel, **{field: bytes(32)}))
