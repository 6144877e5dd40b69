"""Where the genesis says so, the next block draws the members of an escrow, and nobody loses anything by the wait."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, NamedTuple, TypeAlias

import msgspec
import pytest
from tests.support.ledger.ledger_calls import Calls
from tests.support.ledger.ledger_world import BALANCE, Deal, World

from quorate.crypto.digests import digest, value_digest
from quorate.crypto.merkle import verify
from quorate.errors import MalformedBytes
from quorate.ledger.blocks import Block, Overdue, replay_blocks
from quorate.ledger.escrows.cohort_draw import NEXT_BLOCK_DRAWS
from quorate.ledger.invariants import check
from quorate.ledger.signature_checks import Signers
from quorate.ledger.storage.event_log import event_leaf
from quorate.model.agreement import Agreement, EscrowOpened
from quorate.model.history.ledger_events import PanelDrawn
from quorate.model.serialization.codec import Value, decode, encode
from quorate.model.transaction import Cancel, CloseForced, Expire, ForceRound, OpenEscrow, Settle, TransferCredits
from quorate.model.units import HOUR_MS, Digest

Place: TypeAlias = dict[str, Any]
OFFER_MS = 1_000_000
"""How long the offers here are valid."""


class Asked(NamedTuple):
    """An escrow that waits for its draw, and the transaction that asked for it."""

    world: World
    agreement: Agreement
    order: OpenEscrow


def ready(archived: bool = False) -> Asked:
    """Before the transaction is posted."""
    world = World(archived=archived, draw_blocks=1)
    for who in world.providers:
        world.stand(who, expires_ms=world.now + OFFER_MS)
    order = another(world)
    return Asked(world, order.agreement, order)


def another(world: World) -> OpenEscrow:
    job, roster = world.job(), world.roster()
    return world.order(job, world.agreement(job, roster), roster)


def asked(archived: bool = False) -> Asked:
    case = ready(archived)
    (reply,) = case.world.block([case.world.tx(case.world.node, case.order)]).replies
    assert (reply.answer.status, reply.events) == ("ok", ())
    return case


def entropy_of(height: int) -> Digest:
    return digest("test entropy", (height - 1).to_bytes(8, "big"))


def event_of(world: World) -> EscrowOpened:
    """The event of the draw, from a block without transactions."""
    (reply,) = world.block().drawn
    return decode(reply.events[0].event, EscrowOpened)


def test_the_beacon_comes_from_the_next_block() -> None:
    world, agreement, _ = asked()
    height = world.state.height
    event = event_of(world)
    assert event.beacon == digest("beacon", entropy_of(height + 1), value_digest(agreement))
    assert event.beacon != digest("beacon", entropy_of(height), value_digest(agreement))
    assert (event.height, event.time_ms) == (height + 1, world.state.time_ms)


def test_the_money_is_held_from_the_first_block_on() -> None:
    world, _, _ = asked()
    held = BALANCE - world.balance(world.requester)
    check(world.state)
    assert held == event_of(world).escrow_micro
    assert world.balance(world.requester) == BALANCE - held
    check(world.state)


def test_the_event_answers_the_first_transaction_and_is_proven() -> None:
    world, agreement, order = asked()
    made = world.block()
    (reply,) = made.drawn
    (logged,) = reply.events
    tx = world.tx(world.node, order)
    assert (reply.answer.transaction, reply.answer.account, reply.answer.status) == (tx.id, tx.signer, "ok")
    assert made.block is not None
    verify(made.block.root, event_leaf(logged.event), logged.place, len(world.journal), logged.path)
    again = world.post(world.node, order)
    assert (again.answer.status, again.fresh, again.events[0].event) == ("ok", False, logged.event)
    other_bytes = msgspec.structs.replace(order, roster=None)
    quoted = world.post(world.node, other_bytes)
    assert (quoted.answer.status, quoted.events[0].event) == ("already_open", logged.event)
    assert value_digest(agreement) in world.state.escrows


def test_transactions_come_after_the_draws_of_their_block() -> None:
    """Whoever makes the block cannot let a transaction depend on them: the escrows were fixed by the block before."""
    world, agreement, _ = asked()
    one, two = another(world), another(world)
    made = world.block([world.tx(world.node, one), world.tx(world.node, two)])
    assert [decode(reply.events[0].event, EscrowOpened).agreement for reply in made.drawn] == [value_digest(agreement)]
    assert len(world.state.undrawn) == 2
    names = [reply.answer.transaction for reply in world.block().drawn]
    assert sorted(names) == sorted(world.tx(world.node, order).id for order in (one, two))
    assert len(world.state.escrows) == 3
    assert world.block().block is None, "nothing waits, so there is no block"


ENDINGS: dict[str, Callable[[Place], Value]] = {
    "settle": lambda place: Settle(**place, evidence=(), openings=(), outcome=b""),
    "cancel": lambda place: Cancel(**place, evidence=()),
    "expire": lambda place: Expire(**place),
    "close": lambda place: CloseForced(**place),
    "force": lambda place: ForceRound(**place, round=1, sealed_opening=b"", evidence=()),
}


@pytest.mark.parametrize("name", ENDINGS)
def test_nothing_ends_an_escrow_before_its_draw(name: str) -> None:
    """The refusal is not final: after the draw, the same bytes are looked at again."""
    world, agreement, order = ready()
    ending = ENDINGS[name]({"network": world.network, "agreement": value_digest(agreement)})
    opened, refused = world.block([world.tx(world.node, order), world.tx(world.node, ending)]).replies
    assert (opened.answer.status, refused.answer.status) == ("ok", "too_early")
    assert refused.answer.detail == NEXT_BLOCK_DRAWS
    check(world.state)
    world.block()
    assert world.post(world.node, ending).answer.detail != NEXT_BLOCK_DRAWS
    check(world.state)


def test_a_job_that_waits_gets_no_second_escrow() -> None:
    world, agreement, order = ready()
    other = msgspec.structs.replace(order, agreement=msgspec.structs.replace(agreement, rounds=1))
    batch = [order, msgspec.structs.replace(order, roster=None), other]
    replies = world.block([world.tx(world.node, value) for value in batch]).replies
    assert [reply.answer.status for reply in replies] == ["ok", "already_open", "job_taken"]
    assert len(world.block().drawn) == 1
    check(world.state)


@pytest.mark.parametrize("archived", [False, True])
def test_a_replay_leads_to_the_same_draws(archived: bool) -> None:
    """Also if the process ends between the two blocks."""
    world, _, order = asked(archived)
    world.crash()
    assert len(world.state.undrawn) == 1
    event = event_of(world)
    world.crash()
    assert decode(world.post(world.node, order).events[0].event, EscrowOpened) == event
    deal = Deal(world, order.agreement, event)
    assert world.status(world.node, deal.settle([deal.claim(member) for member in deal.cohort()])) == "ok"
    world.crash()
    check(world.state)
    state, _ = replay_blocks(world.genesis, world.rows, signers=Signers(world.network))
    assert state.digest == world.state.digest


def test_a_block_in_which_nothing_happens_is_refused() -> None:
    world, _, _ = asked()
    world.block()
    block = decode(world.rows[-1], Block)
    assert block.transactions == ()
    empty = msgspec.structs.replace(block, height=block.height + 1)
    with pytest.raises(MalformedBytes, match="the block is empty"):
        replay_blocks(world.genesis, [*world.rows, encode(empty)])


@pytest.mark.parametrize("still_ms", [OFFER_MS, 30 * HOUR_MS], ids=["an offer is over", "the job is over"])
def test_a_ledger_that_stood_still_too_long_pays_back_and_says_why(still_ms: int) -> None:
    world, _, order = asked()
    world.wait(still_ms)
    made = world.block()
    assert made.drawn == ()
    assert made.block is not None
    assert world.balance(world.requester) == BALANCE
    check(world.state)
    assert world.status(world.node, order) in ("offer_expired", "job_expired", "agreement_expired")
    world.crash()
    assert (len(world.state.undrawn), len(world.state.escrows), len(world.state.jobs)) == (0, 0, 0)


def test_the_sequencer_closes_a_drawn_escrow_that_is_overdue() -> None:
    world, agreement, _ = asked()
    overdue, event = Overdue(world.state), event_of(world)
    overdue.note(world.state, event)
    world.wait(agreement.settle_by_ms - world.now + 1)
    (expire,) = overdue.take(world.state, world.now)
    assert world.status(world.sequencer, expire) == "ok"
    assert world.balance(world.requester) == BALANCE
    check(world.state)


def test_a_call_has_the_members_of_its_panel_and_the_beacon_of_the_next_block() -> None:
    world = World(draw_blocks=1)
    book = Calls(world)
    contract = book.deploy()
    before = world.balance(world.requester)
    deal = book.open(book.call(contract, deposit=500))
    assert deal.opened.beacon == digest("beacon", entropy_of(world.state.height), deal.id)
    assert deal.opened.panel is not None
    assert set(deal.members) == {entry.provider for entry in deal.opened.panel.roster.entries}
    assert before - world.balance(world.requester) == deal.opened.escrow_micro
    check(world.state)


def undrawn_panel() -> tuple[Calls, Digest]:
    """A contract that waits for its panel."""
    book = Calls(World(draw_blocks=1))
    order = book.deployment()
    assert book.world.status(book.world.node, book.order(order)) == "ok"
    contract = value_digest(order)
    drawing = book.drawing(contract)
    batch = [book.world.tx(who, drawing) for who in (book.world.node, book.world.requester)]
    replies = book.world.block(batch).replies
    assert [(reply.answer.status, reply.events) for reply in replies] == [("ok", ())] * 2
    assert book.world.state.contracts[contract].panel is None
    return book, contract


def test_the_panel_of_a_contract_comes_from_the_next_block_too() -> None:
    """Everybody who asked gets the same event."""
    book, contract = undrawn_panel()
    world = book.world
    one, two = world.block().drawn
    event = decode(one.events[0].event, PanelDrawn)
    assert event.beacon == digest("panel", entropy_of(world.state.height), contract)
    assert {one.answer.account, two.answer.account} == {world.node.node_id, world.requester.node_id}
    assert one.events == two.events
    again = msgspec.structs.replace(book.drawing(contract), after_ms=0)
    assert world.post(world.node, again).events[0].event == one.events[0].event
    assert world.status(world.stranger, again) == "signer_unregistered"
    assert world.status(world.providers[0], again) == "too_early"
    world.crash()


def test_a_panel_whose_members_are_gone_by_then_is_given_up() -> None:
    book, contract = undrawn_panel()
    world, drawing = book.world, book.drawing(contract)
    world.wait(100_000_000)
    made = world.block()
    assert (made.drawn, made.block is None) == ((), False)
    assert world.status(world.node, drawing) == "panel_too_small"
    world.crash()


def test_other_networks_draw_in_the_block_of_the_transaction() -> None:
    world = World()
    deal = world.open()
    assert deal.opened.beacon == digest("beacon", entropy_of(deal.opened.height), deal.id)
    assert world.block().block is None
    money = TransferCredits(
        network=world.network, to=world.node.node_id, amount_micro=1, expires_ms=world.now + HOUR_MS, nonce=bytes(32)
    )  # type: ignore[arg-type]
    assert world.block([world.tx(world.requester, money)]).drawn == ()
