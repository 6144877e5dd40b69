"""The way to an embedded ledger: one node of the network orders it."""

from __future__ import annotations

from collections.abc import Sequence

from quorate.crypto.signing import node_id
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
