"""Posts anchors (checkpoints of audit logs) to the ledger and fetches their proofs. Every node runs this handler."""

from __future__ import annotations

from quorate import errors
from quorate.crypto.checkpoints import last_era
from quorate.jobs.ledger_refusals import build_refusal_error
from quorate.ledger.status_codes import Status
from quorate.ledger.transactions import read_transaction
from quorate.messaging.envelopes import Message
from quorate.model.history.anchor import LOGS_MAX, Anchor, Anchored, AnchorNews, AnchorProof, AskAnchor
from quorate.model.payments.money import MoneyOrder
from quorate.model.serialization.codec import decode, encode, type_tag, type_tag_in
from quorate.model.signing.signed_statements import Proven
from quorate.model.transaction import Answer
from quorate.model.units import DIGEST_BYTES, Digest, NodeId
from quorate.node.ledger_queries.ledger_client import LedgerClient, ledger_timeout_error
from quorate.node.loop.loop_turn import Turn
from quorate.node.node import Node
from quorate.node.peers.peer_requests import PeerRequests

TRIES = 3


class AnchorHandler:
    def __init__(self, node: Node, ledger: LedgerClient) -> None:
        self._node = node
        self._ledger_client = ledger
        self._proofs: dict[AskAnchor, dict[bytes, AnchorProof]] = {}
        """For each pending request, the proofs received so far, keyed by their encoded event."""
        node.read(Proven, self._on_proven)
        self._requests = PeerRequests[AnchorNews](node)
        self._requests.listen(AnchorNews, lambda response: response.nonce)

    async def post(self, order: MoneyOrder) -> AnchorProof:
        """Post an anchor and return its proof, or that of a later anchor of the same log. May raise LogForked."""
        tx = read_transaction(order.transaction)
        if not isinstance(tx.value, Anchor):
            raise errors.InvalidField(tx.signed.noun, field="transaction", limit="anchor")
        answer = await self._ledger_client.post(order)
        if answer is None:
            raise ledger_timeout_error()
        if answer.status != Status.OK:
            raise _refusal(answer)
        return await self.last(tx.signer, tx.value.log, tx.value.size)

    async def last(self, account: NodeId, log: Digest, size_min: int = 0) -> AnchorProof:
        """Return the proof of the log's latest anchor. Raise UnknownBlob if it has none, or NoNetwork."""
        node = self._node
        request = AskAnchor(node.network, account, log, size_min, node.ports.entropy.draw(DIGEST_BYTES))
        proofs = self._proofs[request] = {}
        try:
            for _ in range(TRIES):
                response = await self._ledger_client.query(self._requests, request, request.nonce)
                if response is None:
                    break
                if response.anchored is None:
                    raise errors.UnknownBlob(
                        "this account has anchored no such log (recorded no checkpoint of that audit log on the "
                        "ledger)",
                        field="log",
                    )
                if proof := proofs.get(encode(response.anchored)):
                    return proof
        finally:
            del self._proofs[request]
        raise ledger_timeout_error()

    def _on_proven(self, message: Message, turn: Turn) -> None:
        proven = self._node.transactions.proven(message) if self._proofs else None
        if proven is None or type_tag_in(proven.event) != type_tag(Anchored):
            return
        node, event = self._node, decode(proven.event, Anchored)
        handovers = tuple(node.validator_history.handovers[: last_era((proven,))])
        for request, proofs in self._proofs.items():
            if (request.account, request.log) == (event.account, event.log):
                proofs[proven.event] = AnchorProof(proven, handovers, node.envelope_codec.stamps.of(proven.checkpoints))


def _refusal(answer: Answer) -> errors.QuorateError:
    if answer.status == Status.LOG_FORKED:
        return errors.LogForked(f"the ledger has a different history of this log: {answer.detail}", field="log")
    if answer.status == Status.TOO_MANY_LOGS:
        limit, fix = f"{LOGS_MAX} for each account", "continue one of the account's logs, or use another account"
        return errors.QuotaReached(
            "this account has already anchored the maximum number of logs (audit logs whose checkpoints the ledger "
            "records)",
            field="log",
            limit=limit,
            fix=fix,
        )
    return build_refusal_error(answer.status, answer.detail, "anchor")
