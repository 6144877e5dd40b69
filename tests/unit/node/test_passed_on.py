"""The sequencer takes a transaction from whoever brings it, once, and answers that one."""

from __future__ import annotations

import msgspec
import pytest
from tests.support.fakes.node_ports import node_ports
from tests.support.job_town import Town

from quorate.adapters.clock import SystemClock
from quorate.adapters.entropy import SystemEntropy
from quorate.crypto.signing import Identity
from quorate.ledger.blocks import Block
from quorate.ledger.genesis import genesis_state
from quorate.ledger.signature_checks import Signers
from quorate.messaging.batch_signatures import VERIFIED_MAX, BatchSignatures
from quorate.messaging.envelopes import EnvelopeCodec, Outgoing
from quorate.messaging.evidence_verifier import Directory
from quorate.model.serialization.codec import Value, decode, encode
from quorate.model.signing.signed_statements import Envelope, Plain
from quorate.model.transaction import Answer, TransferCredits
from quorate.model.units import NodeId
from quorate.node.loop.loop_turn import Turn
from quorate.node.node import Node
from quorate.node.roles.sequencer import Sequencer

AMOUNT = 500


@pytest.fixture
def town() -> Town:
    return Town(providers=2)


@pytest.fixture
def sequencer(town: Town) -> Sequencer:
    who = town.sequencer
    node = Node(town.genesis, town.network, who, node_ports(town.genesis, who.node_id))
    return node.take(Sequencer(node))


def envelope_codec(town: Town, who: Identity) -> EnvelopeCodec:
    return EnvelopeCodec(
        who, town.network, Directory([who.bundle]), BatchSignatures(lambda key: None), SystemEntropy().draw
    )


def transfer(town: Town) -> TransferCredits:
    """Of the requester, who is on no mesh."""
    return TransferCredits(
        network=town.network,
        to=town.providers[0].node_id,
        amount_micro=AMOUNT,
        expires_ms=SystemClock().now_ms() + 3_600_000,
        nonce=bytes(32),
    )  # type: ignore[arg-type]


def brought(town: Town, courier: Identity, value: Value) -> bytes:
    """The requester signs `value`, signed anew each time; `courier` takes it to the sequencer."""
    home, box = envelope_codec(town, town.requester), envelope_codec(town, courier)
    (signed,) = home.sign([value])
    box.stamps.add(home.stamps.get(signed.stamp))
    ((_, message),) = box.seal([Outgoing(town.sequencer.node_id, value, signed=signed)], {})
    return message


def turn_of(sequencer: Sequencer, *mail: tuple[Identity, bytes]) -> Turn:
    turn = Turn()
    for courier, message in mail:
        list(sequencer.node._open(NodeId(courier.node_id), message, turn))
    sequencer.on_turn_end(turn)
    return turn


def answers(turn: Turn) -> list[tuple[NodeId, str]]:
    return [(letter.to, letter.value.status) for letter in turn.later if isinstance(letter.value, Answer)]


def balance(sequencer: Sequencer, who: Identity) -> int:
    return sequencer.state.accounts[who.node_id].balance_micro


def test_a_transfer_is_carried_out_once_whoever_brings_it_how_often(town: Town, sequencer: Sequencer) -> None:
    value, submitters = transfer(town), town.providers
    before = balance(sequencer, town.requester)
    first = turn_of(sequencer, *((one, brought(town, one, value)) for one in submitters))
    assert sorted(answers(first)) == sorted((one.node_id, "ok") for one in submitters)
    again = turn_of(sequencer, (submitters[1], brought(town, submitters[1], value)))
    assert answers(again) == [(submitters[1].node_id, "ok")]
    assert not any(kind == "block" for kind, _ in again.rows), "nothing has happened"
    assert balance(sequencer, town.requester) == before - AMOUNT


def test_the_saved_block_shows_a_third_party_who_signed(town: Town, sequencer: Sequencer) -> None:
    turn = turn_of(sequencer, (town.node, brought(town, town.node, transfer(town))))
    (row,) = (row for (kind, _), row in turn.rows.items() if kind == "block" and row)
    block = decode(row, Block)
    (posted,) = block.transactions
    assert posted.transaction.signer == town.requester.node_id
    Signers(town.network).check(genesis_state(town.genesis), [posted.transaction], block.stamps)


def test_a_transaction_without_its_signers_hand_does_nothing(town: Town, sequencer: Sequencer) -> None:
    value, courier = transfer(town), town.providers[0]
    said = Envelope(stamp=None, plain=(Plain(noun="transfer", body=encode(value)),), leaves=(), stamps=(), parcels=())
    genuine = decode(brought(town, courier, value), Envelope)
    more = msgspec.structs.replace(genuine.leaves[0], body=encode(msgspec.structs.replace(value, amount_micro=10**8)))
    raised = msgspec.structs.replace(genuine, leaves=(more,))
    before = sequencer.state.digest
    turn = turn_of(sequencer, (courier, encode(said)), (town.requester, encode(said)), (courier, encode(raised)))
    assert (answers(turn), sequencer.state.digest) == ([], before)


def test_stamps_that_come_along_do_not_push_out_the_one_that_counts(town: Town, sequencer: Sequencer) -> None:
    message = decode(brought(town, town.node, transfer(town)), Envelope)
    assert message.stamp is not None
    many = tuple(msgspec.structs.replace(message.stamp, root=at.to_bytes(32, "big")) for at in range(VERIFIED_MAX + 1))
    turn = turn_of(sequencer, (town.node, encode(msgspec.structs.replace(message, stamps=many))))
    assert answers(turn) == [(town.node.node_id, "ok")]
