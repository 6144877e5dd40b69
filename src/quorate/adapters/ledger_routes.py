"""Routes messages to the ledger: either to its single sequencer, or to all of its validators."""

from __future__ import annotations

import contextlib
from collections.abc import Sequence

from quorate.crypto.digests import digest, value_digest
from quorate.crypto.signing import node_id
from quorate.errors import WorldError
from quorate.model.network import Genesis
from quorate.model.units import NodeId
from quorate.ports import Transport


class LedgerRoute:
    """Implements `Chain`. `speaks` returns whether a response counts as the ledger's: only one from `address` does.

    With validators, every message goes to all of them, so that a dead or censoring one causes no delay. `address` is
    then not the sequencer but a virtual id, and `node/peers/quorum_reads.py` counts the validators' responses.
    """

    def __init__(self, genesis: Genesis, transport: Transport) -> None:
        self._together = NodeId(digest("validators together", value_digest(genesis)))
        self.address = self._together if genesis.validators else node_id(genesis.ledger[0])
        self._transport = transport
        self._validators: Sequence[NodeId] = ()

    def speaks(self, peer: bytes) -> bool:
        return peer == self.address

    def set_validators(self, validators: Sequence[NodeId]) -> None:
        self.address = self._together
        self._validators = validators

    async def send(self, envelope: bytes) -> None:
        if self.address != self._together:
            await self._transport.send(self.address, envelope)
            return
        for validator in self._validators:
            with contextlib.suppress(WorldError):  # treated like a lost message
                await self._transport.send(validator, envelope)
