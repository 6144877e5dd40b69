"""Mail: evidence is signed, other messages are plain and said in the name that the channel vouches for."""

from __future__ import annotations

import os
from typing import Any

import msgspec
import pytest
from tests.support.values import made

from quorate.crypto.signing import Identity
from quorate.errors import BadSignature, MalformedBytes
from quorate.ledger.transactions import TRANSACTIONS
from quorate.messaging.batch_signatures import BatchSignatures
from quorate.messaging.envelopes import EnvelopeCodec, Outgoing
from quorate.messaging.evidence_verifier import Directory
from quorate.messaging.registry import PLAIN
from quorate.model.assignment import Ack, Started
from quorate.model.serialization.codec import Value, decode, encode
from quorate.model.signing.identity import Suite
from quorate.model.signing.signed_statements import Envelope, Hello, Plain
from quorate.model.transaction import CloseForced, Register
from quorate.model.units import Digest, NodeId

NETWORK = Digest(bytes(range(32)))
PLACE: dict[str, Any] = {"network": NETWORK, "agreement": Digest(b"a" * 32)}
ANN, BEN, EVE = (Identity.generate(Suite.ED25519_ML_DSA_65, os.urandom) for _ in range(3))
ACK = Ack(**PLACE, round=1, member=ANN.node_id, assignment=Digest(b"b" * 32), refusal="")
STARTED = Started(**PLACE, round=1, member=ANN.node_id)


def envelope_codec(owner: Identity, *known: Identity) -> EnvelopeCodec:
    directory = Directory(identity.bundle for identity in (owner, *known))
    return EnvelopeCodec(owner, NETWORK, directory, BatchSignatures(lambda key: None), os.urandom)


def envelope(sender: Identity, *values: Value) -> bytes:
    box = envelope_codec(sender)
    letters = [Outgoing(BEN.node_id, value) for value in values]
    ((to, message),) = box.seal(letters, box.sign_evidence(values))
    assert to == BEN.node_id
    return message


def altered(message: bytes, **changes: Any) -> bytes:
    return encode(msgspec.structs.replace(decode(message, Envelope), **changes))


def test_evidence_comes_with_its_proof_and_the_rest_without() -> None:
    plain, signed = envelope_codec(BEN, ANN).open(ANN.node_id, envelope(ANN, ACK, STARTED)).messages
    assert (plain.type_tag, plain.body, plain.signed) == ("started", encode(STARTED), None)
    assert (signed.type_tag, signed.body, signed.sender) == ("ack", encode(ACK), ANN.node_id)
    postbox_of_another = envelope_codec(EVE, ANN)
    postbox_of_another.stamps.add(decode(envelope(ANN, ACK), Envelope).stamp)  # type: ignore[arg-type]
    with pytest.raises(BadSignature, match="stamp"):
        postbox_of_another.verify(signed.evidence)  # its own stamp did not come along
    with pytest.raises(BadSignature, match="not signed"):
        _ = plain.evidence


def test_without_evidence_nothing_is_signed() -> None:
    opened = decode(envelope(ANN, STARTED), Envelope)
    assert (opened.stamp, opened.leaves) == (None, ())
    assert [said.noun for said in opened.plain] == ["started"]


def test_the_same_statement_for_two_is_one_leaf_under_one_stamp() -> None:
    box = envelope_codec(ANN)
    sealed = box.seal([Outgoing(BEN.node_id, ACK), Outgoing(EVE.node_id, ACK)], box.sign_evidence([ACK, ACK]))
    stamps = [decode(message, Envelope).stamp for _, message in sealed]
    assert stamps[0] == stamps[1]
    assert stamps[0] is not None
    assert stamps[0].size == 1


@pytest.mark.slow
@pytest.mark.parametrize(
    "noun", ["ack", "commit", "assignment", "round_close", "delivery_ack", "cancel_ack", "offer", *sorted(TRANSACTIONS)]
)
def test_evidence_that_is_only_said_is_refused(noun: str) -> None:
    assert noun not in PLAIN
    message = altered(envelope(ANN, STARTED), plain=(Plain(noun=noun, body=encode(ACK)),))
    with pytest.raises(BadSignature, match="not signed"):
        envelope_codec(BEN, ANN).open(ANN.node_id, message)


def test_what_another_signed_is_refused_over_this_channel() -> None:
    """A stolen envelope, said again under the thief's own name."""
    with pytest.raises(BadSignature, match="someone other than its sender"):
        envelope_codec(BEN, ANN, EVE).open(EVE.node_id, envelope(ANN, ACK))


CLOSING = CloseForced(**PLACE)


def passed_on(author: Identity, courier: Identity, *values: Value) -> bytes:
    """What `author` signed, in an envelope that `courier` made."""
    home, box = envelope_codec(author), envelope_codec(courier)
    signed = home.sign(values)
    box.stamps.add(home.stamps.get(signed[0].stamp))
    letters = [Outgoing(BEN.node_id, value, signed=one) for value, one in zip(values, signed, strict=True)]
    ((_, message),) = box.seal(letters, {})
    return message


def test_a_transaction_is_its_signers_whoever_brings_it() -> None:
    (letter,) = envelope_codec(BEN, ANN, EVE).open(EVE.node_id, passed_on(ANN, EVE, CLOSING)).messages
    assert (letter.sender, letter.evidence.signer) == (EVE.node_id, ANN.node_id)
    assert letter.body == encode(CLOSING)


def test_only_transactions_may_be_passed_on() -> None:
    with pytest.raises(BadSignature, match="someone other than its sender"):
        envelope_codec(BEN, ANN, EVE).open(EVE.node_id, passed_on(ANN, EVE, CLOSING, ACK))


def test_a_courier_changes_nothing() -> None:
    message = passed_on(ANN, EVE, CLOSING)
    (leaf,) = decode(message, Envelope).leaves
    other = msgspec.structs.replace(leaf, body=encode(msgspec.structs.replace(CLOSING, agreement=Digest(b"c" * 32))))
    with pytest.raises(BadSignature):
        envelope_codec(BEN, ANN, EVE).open(EVE.node_id, altered(message, leaves=(other,)))


def test_a_registration_brings_the_keys_of_a_stranger_and_of_nobody_else() -> None:
    mine, another = (made(Register, network=NETWORK, bundle=who.bundle, role="node") for who in (ANN, BEN))
    box = envelope_codec(BEN, EVE)
    with pytest.raises(BadSignature, match="signer"):
        box.open(EVE.node_id, passed_on(ANN, EVE, another))
    assert len(box.open(EVE.node_id, passed_on(ANN, EVE, mine)).messages) == 1
    assert box.directory[ANN.node_id] == ANN.bundle


def test_leaves_need_their_stamp_and_their_own_bytes() -> None:
    message = envelope(ANN, ACK)
    with pytest.raises(BadSignature, match="no batch signature"):
        envelope_codec(BEN, ANN).open(ANN.node_id, altered(message, stamp=None))
    (leaf,) = decode(message, Envelope).leaves
    forged = msgspec.structs.replace(leaf, body=encode(msgspec.structs.replace(ACK, refusal="no")))
    with pytest.raises(BadSignature):
        envelope_codec(BEN, ANN).open(ANN.node_id, altered(message, leaves=(forged,)))
    with pytest.raises(MalformedBytes):
        envelope_codec(BEN, ANN).open(ANN.node_id, message + b"\0")


def hello(bundle: Any) -> Hello:
    return Hello(bundle=bundle, role="provider", now_ms=1, service="serving")


def test_a_stranger_is_known_after_a_hello_with_its_own_keys() -> None:
    box = envelope_codec(BEN)
    with pytest.raises(BadSignature, match="signer"):
        box.open(ANN.node_id, envelope(ANN, ACK))
    box.open(ANN.node_id, envelope(ANN, hello(ANN.bundle)))
    assert len(box.open(ANN.node_id, envelope(ANN, ACK)).messages) == 1


def test_a_hello_with_the_keys_of_another_introduces_nobody() -> None:
    box = envelope_codec(BEN)
    with pytest.raises(BadSignature, match="not those of its sender"):
        box.open(NodeId(EVE.node_id), envelope(EVE, hello(ANN.bundle)))
    assert EVE.node_id not in box.directory
    assert ANN.node_id not in box.directory


def test_the_keys_that_the_ledger_names_are_not_undone_by_a_hello() -> None:
    """Ann's keys were replaced. Who has her old ones can still say hello, and is not believed."""
    box = envelope_codec(BEN)
    new = Identity.generate(Suite.ED25519_ML_DSA_65, os.urandom)
    new.node_id = ANN.node_id  # other keys, the same account
    box.directory.hold(ANN.node_id, new.bundle)
    box.open(ANN.node_id, envelope(ANN, hello(ANN.bundle)))
    assert box.directory[ANN.node_id] == new.bundle
    with pytest.raises(BadSignature, match="does not verify"):
        box.open(ANN.node_id, envelope(ANN, ACK))
    assert len(box.open(ANN.node_id, envelope(new, ACK)).messages) == 1


@pytest.mark.parametrize(("count", "messages"), [(0, [1]), (1, [1]), (40, [0, 0, 1])])
def test_inline_blobs_arrive_no_later_than_their_messages(count: int, messages: list[int]) -> None:
    blobs = [bytes([number]) * 30_000 for number in range(count)]
    sealed = envelope_codec(ANN).seal([Outgoing(BEN.node_id, STARTED)], {}, {BEN.node_id: blobs})
    opened = [envelope_codec(BEN, ANN).open(ANN.node_id, message) for _, message in sealed]
    assert [len(one.messages) for one in opened] == messages
    assert [blob for one in opened for blob in one.inline_blobs] == blobs
