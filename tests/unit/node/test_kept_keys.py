"""What a saved state quotes can be verified after a restart, also when its signer is not named in the genesis."""

from __future__ import annotations

import asyncio

import pytest
from tests.support.fakes.memory_store import MemoryStore
from tests.support.fakes.node_ports import node_ports
from tests.support.job_town import Town

from quorate.adapters.entropy import SystemEntropy
from quorate.crypto.signing import Identity
from quorate.errors import BadSignature, WorldError
from quorate.messaging.batch_signatures import BatchSignatures
from quorate.messaging.envelopes import EnvelopeCodec
from quorate.messaging.evidence_verifier import Directory
from quorate.model.signing.identity import Suite
from quorate.model.signing.signature import Stamp
from quorate.model.signing.signed_statements import Signed
from quorate.model.transaction import AskStanding
from quorate.node.node import Node
from quorate.ports import Row


def signed_by(town: Town, stranger: Identity) -> tuple[Signed, Stamp]:
    stamps = BatchSignatures(lambda key: None)
    envelope_codec = EnvelopeCodec(stranger, town.network, Directory([stranger.bundle]), stamps, SystemEntropy().draw)
    (signed,) = envelope_codec.sign([AskStanding(network=town.network, providers=())])
    return signed, stamps.get(signed.stamp)


def started(town: Town, store: MemoryStore) -> Node:
    return Node(town.genesis, town.network, town.node, node_ports(town.genesis, town.node.node_id, store))


async def saved(shell: Node) -> None:
    """Returns when one turn with something to save is durable."""
    done = asyncio.Event()

    def work(turn) -> None:  # type: ignore[no-untyped-def]
        turn.save("row", b"key", b"value")
        turn.after.append(done.set)

    await shell.start()
    shell.put(work)
    await asyncio.wait_for(done.wait(), 10)


async def test_a_stranger_s_keys_survive_the_restart() -> None:
    town, store, stranger = Town(providers=1), MemoryStore(), Identity.generate(Suite.ED25519, SystemEntropy().draw)
    signed, stamp = signed_by(town, stranger)
    before = started(town, store)
    with pytest.raises(BadSignature):
        before.envelope_codec.verify(signed)
    before.envelope_codec.directory.add(stranger.bundle)
    before.stamps.add_unverified([stamp], stranger.node_id)
    before.envelope_codec.verify(signed)
    before.evidence.keep((signed,))
    await saved(before)
    after = started(town, store)
    after.envelope_codec.verify(signed)
    assert after.envelope_codec.directory[stranger.node_id] == stranger.bundle


async def test_a_damaged_row_is_a_fault_of_the_own_disk() -> None:
    town, store, stranger = Town(providers=1), MemoryStore(), Identity.generate(Suite.ED25519, SystemEntropy().draw)
    await store.save([Row("bundle", stranger.node_id, b"not a bundle")])
    with pytest.raises(WorldError, match="damaged"):
        _ = started(town, store).envelope_codec.directory[stranger.node_id]
