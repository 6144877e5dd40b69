"""A node hears what more than a third of the validators say. Of four, that takes two different ones."""

from __future__ import annotations

from collections.abc import Callable
from unittest.mock import Mock

import pytest
from msgspec.structs import replace
from tests.support.fakes.memory_store import MemoryStore
from tests.support.ledger.ledger_world import World
from tests.support.values import made

from quorate.crypto.checkpoints import ValidatorHistory
from quorate.crypto.digests import digest, value_digest
from quorate.crypto.signing import Identity
from quorate.errors import BadSignature
from quorate.messaging.envelopes import Message
from quorate.model.history.history_pin import LogRootNews
from quorate.model.network import Checkpoint
from quorate.model.network_membership import MemberNews
from quorate.model.serialization.codec import Value, decode, encode, type_tag
from quorate.model.signing.signed_statements import Proven
from quorate.model.validators import SeatKeys
from quorate.node.peers.quorum_reads import QuorumReads

WORLD = World(providers=4)
FIRST, SECOND, *_ = WORLD.providers
GENESIS = replace(WORLD.genesis, ledger=tuple(who.bundle for who in WORLD.providers), validators=(made(SeatKeys),) * 4)
CHECKPOINT = made(Checkpoint, network=value_digest(GENESIS), size=1, root=digest("root"))


class Listener:
    """The quorum reads of a node. `heard` has the messages, and the changes of members, that they have passed on."""

    def __init__(self, history: ValidatorHistory | None = None) -> None:
        self.heard: list[bytes] = []
        node = Mock(genesis=GENESIS, validator_history=history or ValidatorHistory(GENESIS), now=lambda: 0)
        node.envelope_codec.verify = WORLD.signatures.verify
        node.dispatch = lambda message, turn: self.heard.append(message.body)
        node.members.believe = lambda events, sender, turn: self.heard.extend(events)
        self._reads = QuorumReads(node, Mock(), MemoryStore())

    def receive(self, sender: Identity, value: Value) -> None:
        self._reads.readers[type_tag(value)](Message(sender.node_id, type_tag(value), encode(value)), Mock())


def history_pin(sender: Identity, content: bytes = b"true") -> LogRootNews:
    return LogRootNews(bytes(32), digest("root", content))


def event(sender: Identity, content: bytes = b"true") -> Proven:
    return Proven(event=content, index=0, path=(), checkpoints=(WORLD.signatures.sign(sender, CHECKPOINT),))


def change_of_members(sender: Identity, content: bytes = b"true") -> MemberNews:
    return MemberNews(CHECKPOINT.network, (event(sender, content),))


@pytest.mark.parametrize("said", [history_pin, event, change_of_members])
def test_a_repetition_an_outsider_or_another_message_is_no_second_validator(said: Callable[..., Value]) -> None:
    listener = Listener()
    for sender in (FIRST, FIRST, WORLD.stranger):
        listener.receive(sender, said(sender))
    listener.receive(SECOND, said(SECOND, b"other"))
    assert listener.heard == []
    listener.receive(SECOND, said(SECOND))
    assert len(listener.heard) == 1


def test_a_founder_who_began_alone_cannot_pass_an_event_of_that_era_alone() -> None:
    history = ValidatorHistory(GENESIS)
    four = history.newest
    alone = replace(four, seats=tuple(seat for seat in four.seats if seat.account == FIRST.node_id))
    history._eras = [alone, replace(four, era=1)]
    listener = Listener(history)
    listener.receive(FIRST, event(FIRST))
    assert listener.heard == []
    listener.receive(SECOND, event(SECOND))
    assert len(listener.heard) == 1


def test_a_forged_or_borrowed_checkpoint_does_not_get_into_the_proof_of_an_event() -> None:
    listener, borrowed = Listener(), event(FIRST)
    listener.receive(FIRST, event(FIRST))
    forged = replace(borrowed, checkpoints=(replace(borrowed.checkpoints[0], signer=SECOND.node_id),))
    for false in (borrowed, forged):
        with pytest.raises(BadSignature):
            listener.receive(SECOND, false)
    assert listener.heard == []
    listener.receive(SECOND, event(SECOND))
    (proof,) = (decode(body, Proven) for body in listener.heard)
    assert {signed.signer for signed in proof.checkpoints} == {FIRST.node_id, SECOND.node_id}
