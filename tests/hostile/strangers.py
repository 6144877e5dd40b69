"""Certified members that speak no protocol: they send whatever they like to the nodes of a world."""

from __future__ import annotations

from collections.abc import Sequence
from random import Random

import msgspec
from tests.world.simulation.world import World

from quorate.messaging.batch_signatures import BatchSignatures
from quorate.messaging.envelopes import EnvelopeCodec, Outgoing
from quorate.messaging.evidence_verifier import Directory
from quorate.model.serialization.codec import Value, decode, encode
from quorate.model.signing.identity import Suite
from quorate.model.signing.signature import Stamp
from quorate.model.signing.signed_statements import Envelope
from quorate.model.units import Digest, NodeId


class Stranger:
    """The first stranger of a world's cast. `heard` is the mail that came to it, with its senders."""

    def __init__(self, world: World) -> None:
        town = world.town
        self.identity = town.identities[town.strangers[0]]
        self.node_id: NodeId = self.identity.node_id
        self.heard: list[tuple[NodeId, bytes]] = []
        self._end = world.wire.end(self.node_id)
        self._names = {name: identity.node_id for name, identity in town.identities.items()}
        self._dice = Random("stranger")
        bundles = [*town.genesis.ledger, *(account.bundle for account in town.genesis.accounts)]
        stamps = BatchSignatures(lambda key: None)
        self.envelope_codec = EnvelopeCodec(
            self.identity, town.network, Directory(bundles), stamps, self._dice.randbytes
        )

    async def start(self) -> None:
        async def heard(sender: NodeId, message: bytes) -> None:
            self.heard.append((sender, message))

        async def no_blob(peer: bytes, digest: Digest, offset: int, size: int) -> bytes | None:
            return None

        await self._end.start(heard, no_blob)

    def envelopes(self, name: str, *values: Value, stamps: Sequence[Stamp] = ()) -> list[bytes]:
        """`values` as they would be sent to the node of that name, with `stamps` beside them that nothing quotes."""
        to = self._names[name]
        sealed = self.envelope_codec.seal(
            [Outgoing(to, value) for value in values], self.envelope_codec.sign_evidence(values)
        )
        opened = [decode(message, Envelope) for _, message in sealed]
        return [encode(msgspec.structs.replace(one, stamps=(*one.stamps, *stamps))) for one in opened]

    async def say(self, name: str, *values: Value, stamps: Sequence[Stamp] = ()) -> None:
        for envelope in self.envelopes(name, *values, stamps=stamps):
            await self.send(name, envelope)

    async def send(self, name: str, envelope: bytes) -> None:
        await self._end.send(self._names[name], envelope)

    def junk_stamps(self, count: int) -> list[Stamp]:
        """Well-formed stamps of nobody over nothing."""
        draw = self._dice.randbytes
        return [
            Stamp(
                network=self.envelope_codec.network,
                signer=draw(32),
                suite=Suite.ED25519,
                size=1,
                root=draw(32),
                signature=draw(64),
            )
            for _ in range(count)
        ]
