"""Packs a turn's messages into envelopes, and delivers them to peers, to the ledger, or to the node itself."""

from __future__ import annotations

import logging
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from quorate.crypto.checkpoints import ValidatorHistory
from quorate.errors import QuorateError
from quorate.messaging.envelopes import EnvelopeCodec, Outgoing, body_of, evidence_among
from quorate.model.serialization.codec import Value
from quorate.model.signing.signed_statements import Signed
from quorate.model.units import NodeId
from quorate.node.loop.error_log import ErrorLog, ends_node
from quorate.node.loop.loop_pacing import Pacing
from quorate.ports import Chain, Handler, Transport

log = logging.getLogger("quorate.node")


class Outbox(NamedTuple):
    """A node's outgoing message path. `arrived` receives the envelopes that are addressed to the node itself."""

    envelope_codec: EnvelopeCodec
    transport: Transport
    chain: Chain
    validator_history: ValidatorHistory
    fault_log: ErrorLog
    arrived: Handler
    pacing: Pacing

    async def sign(self, values: Iterable[Value]) -> list[Signed]:
        """Sign `values` like `EnvelopeCodec.sign`, without blocking the API."""
        bodies = await self.pacing.each(map(body_of, values))
        return (
            self.envelope_codec.keep_stamps(await self.pacing.aside(self.envelope_codec.signing(bodies)))
            if bodies
            else []
        )

    async def sign_evidence(self, values: Iterable[Value]) -> dict[int, Signed]:
        distinct = evidence_among(values)
        return dict(zip(distinct, await self.sign(distinct.values()), strict=True))

    def sealed(
        self, messages: Sequence[Outgoing], signed: dict[int, Signed], inline_blobs: dict[NodeId, list[bytes]]
    ) -> list[tuple[NodeId, bytes]]:
        """Return the envelopes with their recipients. A message that cannot be packed is logged and skipped."""
        try:
            return self.envelope_codec.seal(messages, signed, inline_blobs)
        except Exception as error:
            if ends_node(error):
                raise
            if len(messages) == 1:
                self.fault_log.note(messages[0].to, error)
                return []
        singles = [envelope for message in messages for envelope in self.sealed([message], signed, {})]
        return [*self.envelope_codec.seal((), {}, inline_blobs), *singles]

    async def deliver(self, envelopes: Iterable[tuple[NodeId, bytes]]) -> None:
        for peer, envelope in envelopes:
            try:
                await self._send(peer, envelope)
            except QuorateError as error:
                log.warning("could not send to %s: %s", peer.hex()[:8], error)

    async def _send(self, peer: NodeId, envelope: bytes) -> None:
        own = self.envelope_codec.identity.node_id
        if peer == own:
            await self.arrived(own, envelope)  # between two roles of this node
        elif peer == self.chain.address:
            await self.chain.send(envelope)
            if own in self.validator_history.newest.accounts:
                await self.arrived(own, envelope)
        else:
            await self.transport.send(peer, envelope)
