"""A node's cache of service records. It trusts only proven ledger events and responses to its own requests."""

from __future__ import annotations

import asyncio
from collections import OrderedDict
from collections.abc import Callable
from contextlib import suppress

from quorate.crypto.checkpoints import last_era
from quorate.errors import NoNetwork
from quorate.messaging.envelopes import Message, Outgoing
from quorate.model.serialization.codec import decode, type_tag, type_tag_in
from quorate.model.services.service import AskServices, ServiceChanged, ServiceNews, ServiceRecord
from quorate.model.services.service_receipt import RecordProof
from quorate.model.signing.signed_statements import Proven
from quorate.model.units import DIGEST_BYTES, Digest, NodeId
from quorate.node.ledger_queries.ledger_client import ledger_timeout_error
from quorate.node.loop.loop_turn import Turn
from quorate.node.node import Node
from quorate.node.peers.peer_requests import PeerRequests

RECORDS_MAX = 1024
_EVENT = type_tag(ServiceChanged).encode()
REFRESH_S = 0.25  # the pause after a refresh, before the same source can cause another
ASK_AGAIN_S, TRIES = 0.5, 10


class ServiceRecords:
    """The cache; get it with `node.part`. `listeners` are called for every record that arrives, even a duplicate."""

    def __init__(self, node: Node) -> None:
        self.listeners: list[Callable[[ServiceRecord, Turn], None]] = []
        self._node = node
        self._known: OrderedDict[Digest, ServiceRecord] = OrderedDict()
        self._proofs: dict[Digest, tuple[int, RecordProof]] = {}
        self._requests = PeerRequests[ServiceNews](node, ASK_AGAIN_S)
        self._refreshing: set[bytes] = set()
        self._denied: set[Digest] = set()
        node.read(Proven, self._on_proven)
        node.read(ServiceNews, self._on_update)

    def known(self, service: Digest) -> ServiceRecord | None:
        """Return the newest cached record, unless the ledger has since reported the service as unknown."""
        return None if service in self._denied else self._known.get(service)

    def proof_of(self, record: ServiceRecord) -> RecordProof | None:
        """Return the cached proof of this record or of a newer one, if there is one."""
        revision, proof = self._proofs.get(record.service, (0, None))
        return proof if revision >= record.revision else None

    def known_as(self, name: str) -> ServiceRecord | None:
        return next((one for one in reversed(self._known.values()) if one.name == name and one.status != "ended"), None)

    async def ask(
        self, *, service: Digest | None = None, name: str = "", account: NodeId | None = None
    ) -> tuple[ServiceRecord, ...]:
        """Query the ledger for records by id, name or owner. Raises NoNetwork if it does not respond."""
        node = self._node
        request = AskServices(node.network, service, name, account, node.ports.entropy.draw(DIGEST_BYTES))
        chain = node.ports.chain
        if update := await self._requests.ask_ledger(
            chain, Outgoing(chain.address, request), request.nonce, TRIES * ASK_AGAIN_S
        ):
            return tuple(self._known.get(record.service, record) for record in update.records)
        raise ledger_timeout_error()

    def refresh(self, service: Digest, source: bytes = b"") -> None:
        """Refresh a record in the background. Each `source` can cause only one request at a time, for any service."""
        if (source := source or service) not in self._refreshing:
            self._refreshing.add(source)
            self._node.spawn_contained(source, self._refresh(service, source))

    async def _refresh(self, service: Digest, source: bytes) -> None:
        try:
            with suppress(NoNetwork):
                if await self.ask(service=service):
                    self._denied.discard(service)
                elif service in self._known:
                    self._denied.add(service)
            await asyncio.sleep(REFRESH_S)
        finally:
            self._refreshing.discard(source)

    def _on_update(self, message: Message, turn: Turn) -> None:
        """Accept a response to `ask`, but only from a node that `speaks` for the ledger."""
        if not self._node.ports.chain.speaks(message.sender):
            return
        update = decode(message.body, ServiceNews)
        if self._requests.answered(message.sender, update.nonce, update):  # the waiting task resumes after we return
            for record in update.records:
                self._learn(record, turn)

    def _on_proven(self, message: Message, turn: Turn) -> None:
        # Most events concern jobs. Skip those without verifying their proofs again.
        proven = self._node.transactions.proven(message) if _EVENT in message.body else None
        if proven and type_tag_in(proven.event) == type_tag(ServiceChanged):
            record, node = decode(proven.event, ServiceChanged).record, self._node
            if self.proof_of(record) is None:
                handovers = tuple(node.validator_history.handovers[: last_era([proven])])
                proof = RecordProof(proven, handovers, node.stamps.of(proven.checkpoints))
                self._proofs[record.service] = record.revision, proof
            self._learn(record, turn)

    def _learn(self, record: ServiceRecord, turn: Turn) -> None:
        before = self._known.pop(record.service, record)
        newest = self._known[record.service] = record if record.revision >= before.revision else before
        if len(self._known) > RECORDS_MAX:
            self._proofs.pop(oldest := self._known.popitem(last=False)[0], None)
            self._denied.discard(oldest)
        for listener in self.listeners:
            listener(newest, turn)
