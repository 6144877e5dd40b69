"""Keys between two nodes, against somebody who carries all of their messages."""

from __future__ import annotations

import os
from random import Random

import pytest
from tests.support.transport.meshes import NETWORK_ID, identity, node

from quorate.crypto.pair_keys import PairKeys
from quorate.crypto.signing import Identity
from quorate.errors import BadSeal, BadSignature, QuorateError
from quorate.model.signing.identity import Suite


def keys(number: int, network: bytes = NETWORK_ID) -> PairKeys:
    return PairKeys(identity(number), network, b"note %d" % number, os.urandom)


def agreed(writer: PairKeys, reader: PairKeys) -> bytes:
    grant, _ = reader.grant(node(0), writer.ask(node(1)))
    assert writer.accept(node(1), grant) == b"note 1"
    return grant


def test_a_message_opens_once_for_its_reader_sender_and_channel() -> None:
    writer, reader = keys(0), keys(1)
    agreed(writer, reader)
    sealed = writer.seal(node(1), 0, b"letter")
    for who, sender, channel in ((keys(1), 0, 0), (writer, 1, 0), (reader, 2, 0), (reader, 0, 1)):
        with pytest.raises(BadSeal):
            who.open(node(sender), channel, sealed)
    assert reader.open(node(0), 0, sealed) == b"letter"
    with pytest.raises(BadSeal, match="repeated"):
        reader.open(node(0), 0, sealed)


def test_an_ask_holds_only_for_its_sender_receiver_and_network() -> None:
    thief = Identity.from_bytes(identity(2).to_bytes())
    thief.node_id = node(0)
    stolen_name = PairKeys(thief, NETWORK_ID, b"", os.urandom).ask(node(1))
    for ask in (stolen_name, keys(0).ask(node(2)), keys(0, bytes(32)).ask(node(1))):
        with pytest.raises(BadSignature):
            keys(1).grant(node(0), ask)


def test_an_old_grant_never_brings_back_its_key() -> None:
    """Its counter would begin again, and so repeat a nonce."""
    writer, reader = keys(0), keys(1)
    old = agreed(writer, reader)
    for _ in range(2):
        with pytest.raises(BadSeal):
            writer.accept(node(1), old)
        writer.ask(node(1))


def test_a_repeated_ask_displaces_no_key() -> None:
    writer, reader = keys(0), keys(1)
    ask = writer.ask(node(1))
    agreed(writer, reader)
    reader.grant(node(0), ask)
    assert reader.open(node(0), 0, writer.seal(node(1), 0, b"letter")) == b"letter"


@pytest.mark.slow
def test_altered_and_cut_bytes_are_refused_with_our_errors() -> None:
    dice, writer, reader = Random(1), keys(0), keys(1)
    agreed(writer, reader)
    ask = writer.ask(node(1))
    for good, take in (
        (writer.seal(node(1), 0, b"letter"), lambda data: reader.open(node(0), 0, data)),
        (ask, lambda data: reader.grant(node(0), data)),
        (reader.grant(node(0), ask)[0], lambda data: writer.accept(node(1), data)),
    ):
        for at in (*range(30), *dice.choices(range(len(good)), k=60)):
            for bad in (good[:at], good[:at] + bytes([good[at] ^ 1]) + good[at + 1 :]):
                with pytest.raises(QuorateError):
                    take(bad)
        take(good)


def test_the_classical_key_of_a_hybrid_node_alone_signs_no_handshake() -> None:
    one, other = (Identity.generate(Suite.ED25519_ML_DSA_65, os.urandom) for _ in range(2))
    writer, reader = (PairKeys(who, NETWORK_ID, b"", os.urandom) for who in (one, other))
    ask = writer.ask(other.node_id)
    grant, _ = reader.grant(one.node_id, ask)
    ml_dsa_bytes = 3_309
    for take, sender, message, another in ((reader.grant, one, ask, grant), (writer.accept, other, grant, ask)):
        for half in (b"", another[-ml_dsa_bytes:]):
            with pytest.raises(BadSignature):
                take(sender.node_id, message[:-ml_dsa_bytes] + half)
    writer.accept(other.node_id, grant)
