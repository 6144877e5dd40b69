"""The ways to the ledger: to the one node that orders an embedded ledger, or to validators."""

from __future__ import annotations

import contextlib
from collections.abc import Sequence

from quorate.crypto.digests import digest, value_digest
from quorate.crypto.signing import node_id
from quorate.errors import WorldError
from quorate.model.network import Genesis
from quorate.model.units import NodeId
from quorate.ports import Transport


class SequencerChain:
    """Only the sequencer speaks for its ledger. It is reached like any other node."""

    def __init__(self, genesis: Genesis, transport: Transport) -> None:
        self.address = node_id(genesis.ledger[0])
        self._transport = transport

    def speaks(self, peer: bytes) -> bool:
        return peer == self.address

    def set_validators(self, validators: Sequence[NodeId]) -> None:
        """A sequencer never hands over."""

    async def send(self, envelope: bytes) -> None:
        await self._transport.send(self.address, envelope)


class ValidatorsChain:
    """The way to a ledger of validators. Everything goes to all of them, so nobody waits for one that is dead or drops
    it. `node/quorum_reads.py` counts their answers. No node has the `address`, so none speaks for the ledger alone."""

    def __init__(self, genesis: Genesis, transport: Transport) -> None:
        self.address = NodeId(digest("validators together", value_digest(genesis)))
        self._transport = transport
        self._validators: Sequence[NodeId] = ()

    def speaks(self, peer: bytes) -> bool:
        return peer == self.address

    def set_validators(self, validators: Sequence[NodeId]) -> None:
        self._validators = validators

    async def send(self, envelope: bytes) -> None:
        for validator in self._validators:
            with contextlib.suppress(WorldError):  # like a lost message
                await self._transport.send(validator, envelope)
