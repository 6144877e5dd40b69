"""Blocks: durable rows, replay to the same state, quoted events, and what a changed row leads to."""

from __future__ import annotations

from collections.abc import Callable

import msgspec
import pytest
from tests.support.ledger.ledger_world import World
from tests.support.values import made

from quorate.crypto.merkle import verify
from quorate.errors import BadSignature, InvalidField, MalformedBytes
from quorate.ledger.blocks import (
    BATCH_BYTES_MAX,
    Block,
    build_next_context,
    produce_block,
    replay_blocks,
    split_into_batches,
)
from quorate.ledger.signature_checks import Signers
from quorate.ledger.storage.event_log import event_leaf
from quorate.ledger.transactions import read_transaction
from quorate.model.agreement import EscrowOpened
from quorate.model.serialization.codec import decode, encode
from quorate.model.signing.signed_statements import Proven, Signed
from quorate.model.transaction import PostOffer, Register, TransferCredits

ENTROPY = b"\x0a" * 32
NONE = bytes(32)
replace = msgspec.structs.replace


def busy() -> World:
    """A world with a history of every kind of event."""
    world = World()
    deal = world.open(k=3)
    claims = [deal.claim(member) for member in deal.cohort()]
    assert world.status(world.node, deal.settle(claims)) == "ok"
    deal = world.open(k=3)
    assert world.status(world.identities[deal.members[0]], deal.force(deal.claim(deal.members[0]))) == "ok"
    assert (
        world.status(world.stranger, made(Register, network=world.network, bundle=world.stranger.bundle, role="node"))
        == "ok"
    )
    assert world.status(world.node, deal.settle([deal.claim(deal.members[0])])) != "ok"
    return world


def test_replay_leads_to_the_same_state_and_log() -> None:
    world = busy()
    heights: list[int] = []
    state, journal = replay_blocks(world.genesis, world.rows, seen=lambda block, events: heights.append(block.height))
    assert (state.digest, len(journal), journal.root()) == (
        world.state.digest,
        len(world.journal),
        world.journal.root(),
    )
    assert heights == list(range(1, len(world.rows) + 1))
    assert dict(state.accounts.items()) == dict(world.state.accounts.items())
    assert dict(state.escrows.items()) == dict(world.state.escrows.items())
    assert dict(state.answered.items()) == dict(world.state.answered.items())


def test_replay_may_verify_every_quoted_signature_again() -> None:
    world = busy()
    state, _ = replay_blocks(world.genesis, world.rows, verify=world.signatures.verify)
    assert state.digest == world.state.digest


def test_anybody_can_see_who_signed_what() -> None:
    """A third party has the genesis and the rows, and no word of the sequencer."""
    world = busy()
    state, _ = replay_blocks(world.genesis, world.rows, signers=Signers(world.network))
    assert state.digest == world.state.digest


def in_another_name(block: Block, world: World) -> Block:
    posted = block.transactions[0]
    signed = replace(posted.transaction, signer=world.stranger.node_id)
    return replace(block, transactions=(replace(posted, transaction=signed),))


def with_other_bytes(block: Block, world: World) -> Block:
    """The sequencer moves money that nobody moved."""
    value = TransferCredits(
        network=world.network,
        to=world.providers[0].node_id,
        amount_micro=5,
        expires_ms=world.now + 3_600_000,
        nonce=NONE,
    )
    posted = block.transactions[0]
    signed = replace(posted.transaction, noun="transfer", body=encode(value), signer=world.requester.node_id)
    return replace(block, transactions=(replace(posted, transaction=signed),))


def without_its_stamp(block: Block, world: World) -> Block:
    return replace(block, stamps=())


def under_the_sequencers_stamp(block: Block, world: World) -> Block:
    posted = block.transactions[0]
    signed = world.signatures.sign(world.sequencer, decode(posted.transaction.body, PostOffer))
    forged = replace(signed, signer=posted.transaction.signer)
    produced = replace(block, transactions=(replace(posted, transaction=forged),))
    return replace(produced, stamps=tuple(world.signatures.under(produced)))


@pytest.mark.parametrize("change", [in_another_name, with_other_bytes, without_its_stamp, under_the_sequencers_stamp])
def test_a_transaction_that_is_not_its_signers_is_found(change: Callable[[Block, World], Block]) -> None:
    world = busy()
    first = change(decode(world.rows[0], Block), world)
    with pytest.raises(BadSignature):
        replay_blocks(world.genesis, [encode(first)], signers=Signers(world.network))


def test_a_refusal_of_a_stranger_leaves_no_trace() -> None:
    """So every signer in a block has keys that others can find, and nobody fills the ledger for nothing."""
    world = World()
    named = made(Register, network=world.network, bundle=world.stranger.bundle, role="provider", operator="me")
    assert world.status(world.stranger, named) == "operator_self_named"
    assert (world.rows, len(world.state.answered)) == ([], 0)


def test_blocks_may_be_cut_differently_but_lead_their_own_way() -> None:
    """One block of many is another history than many blocks of one: heights are part of it."""
    world = World()
    transactions = [
        world.tx(
            world.node,
            TransferCredits(
                network=world.network,
                to=world.requester.node_id,
                amount_micro=1,
                expires_ms=world.now + 3_600_000,
                nonce=bytes([n]) * 32,
            ),  # type: ignore[arg-type]
        )
        for n in range(5)
    ]
    context = build_next_context(world.state, world.now, ENTROPY)
    produced = produce_block(world.state, world.journal, transactions, context, world.signatures.verify)
    assert produced.block is not None
    assert produced.checkpoint is not None
    assert (produced.checkpoint.height, produced.checkpoint.state) == (1, produced.state.digest)
    assert len(produced.block.transactions) == 5
    state, _ = replay_blocks(world.genesis, [encode(produced.block)])
    assert state.digest == produced.state.digest
    again = produce_block(
        produced.state, world.journal, transactions, build_next_context(produced.state, world.now, ENTROPY), refuse_all
    )
    assert (again.block, again.checkpoint) == (None, None)
    assert again.state is produced.state
    assert [reply.answer.status for reply in again.replies] == ["ok"] * 5


def refuse_all(signed: object) -> None:
    raise AssertionError("nothing is verified twice")


def test_a_quoted_event_is_proven_in_the_log_as_it_is_now() -> None:
    world = World()
    deal = world.open()
    job, roster = world.job(), world.roster()
    assert world.status(world.node, world.order(job, world.agreement(job, roster), roster)) == "ok"
    job_again = decode(world.rows[-2], Block).transactions[0]
    tx = read_transaction(job_again.transaction)
    produced = produce_block(
        world.state, world.journal, [tx], build_next_context(world.state, world.now, ENTROPY), refuse_all
    )
    (event,) = produced.replies[0].events
    assert decode(event.event, EscrowOpened) == deal.opened
    verify(world.journal.root(), event_leaf(event.event), event.place, len(world.journal), event.path)
    signed = world.signatures.sign(world.sequencer, deal.opened)
    assert decode(encode(event.proven((signed,))), Proven).index == event.place


@pytest.mark.parametrize("field", ["time_ms", "entropy", "height", "state", "root", "size", "network"])
def test_a_changed_row_is_reported(field: str) -> None:
    world = busy()
    place = 6  # the block that opens the first escrow
    block = decode(world.rows[place], Block)
    value = getattr(block, field)
    changed = msgspec.structs.replace(block, **{field: value + 1 if isinstance(value, int) else b"\x0b" * 32})
    rows = [*world.rows[:place], encode(changed), *world.rows[place + 1 :]]
    with pytest.raises(MalformedBytes):
        replay_blocks(world.genesis, rows)


def test_a_left_out_row_and_a_changed_status_are_reported() -> None:
    world = busy()
    with pytest.raises(MalformedBytes):
        replay_blocks(world.genesis, world.rows[1:])
    block = decode(world.rows[0], Block)
    posted = msgspec.structs.replace(block.transactions[0], status="too_early")
    with pytest.raises(MalformedBytes):
        replay_blocks(world.genesis, [encode(msgspec.structs.replace(block, transactions=(posted,)))])
    with pytest.raises(MalformedBytes):
        replay_blocks(world.genesis, [world.rows[0] + b"\0"])


def test_time_does_not_go_back() -> None:
    world = busy()
    context = build_next_context(world.state, 0, ENTROPY)
    assert context.time_ms == world.state.time_ms
    tx = world.tx(world.node, made(Register, network=world.network, bundle=world.node.bundle, role="cook"))
    with pytest.raises(InvalidField):
        produce_block(world.state, world.journal, [tx], context._replace(time_ms=world.state.time_ms - 1), refuse_all)


def test_what_was_not_made_durable_is_taken_back() -> None:
    world = World()
    root = world.journal.root()
    tx = world.tx(world.stranger, made(Register, network=world.network, bundle=world.stranger.bundle, role="node"))
    produced = produce_block(
        world.state, world.journal, [tx], build_next_context(world.state, world.now, ENTROPY), refuse_all
    )
    assert world.journal.root() != root
    world.journal.truncate(produced.size_before)
    assert world.journal.root() == root


def test_batches_fit_into_blocks() -> None:
    world = World()
    tx = world.tx(world.stranger, made(Register, network=world.network, bundle=world.stranger.bundle, role="node"))
    large = tx._replace(signed=replace(tx.signed, body=bytes(BATCH_BYTES_MAX // 3)))
    assert [len(batch) for batch in split_into_batches([large] * 5)] == [2, 2, 1]
    assert [len(batch) for batch in split_into_batches([tx] * 5)] == [5]
    assert list(split_into_batches([])) == []


@pytest.mark.parametrize(("noun", "body"), [("offer", b"x"), ("transfer", b"x"), ("transfer", b"\xa0")])
def test_what_is_no_transaction_is_refused(noun: str, body: bytes) -> None:
    with pytest.raises(MalformedBytes):
        read_transaction(Signed(noun=noun, body=body, signer=NONE, stamp=NONE, index=0, salt=b"", path=()))
