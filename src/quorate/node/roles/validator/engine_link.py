"""Carries requests between the consensus engines of validators over the mesh (`ports.Colleagues`)."""

from __future__ import annotations

from collections import Counter
from collections.abc import Awaitable, Callable
from functools import partial

from quorate.ledger.validator_set import VALIDATOR
from quorate.messaging.envelopes import Message, Outgoing
from quorate.model.serialization.codec import decode
from quorate.model.units import NodeId
from quorate.model.validators import AskEngine, EngineAnswer
from quorate.node.loop.loop_turn import Turn
from quorate.node.node import Node
from quorate.node.peers.peer_requests import PeerRequests

ANSWER_S = 3.0
"""The request timeout. The engine waits 5 s for a header, and one unresponsive peer must not use up that time."""
QUESTIONS_AT_ONCE = 8

Answering = Callable[[NodeId, bytes], Awaitable[bytes]]


class EngineLink:
    def __init__(self, node: Node) -> None:
        self._node = node
        self._requests = PeerRequests[EngineAnswer](node, again_s=ANSWER_S)  # so no request is resent
        self._answering: Counter[NodeId] = Counter()

    def known(self) -> frozenset[NodeId]:
        """Return the other validators. A removed one counts until the next set takes over, which may need its votes."""
        node = self._node
        members = (one.account for one in node.members.all() if one.role == VALIDATOR and not one.removed_ms)
        return frozenset((*members, *node.validator_history.newest.accounts)) - {node.node_id}

    def vouch(self, who: frozenset[NodeId]) -> bool:
        """Return whether `who` has over a third of the voting power, so that at least one is honest."""
        return self._node.validator_history.newest.vouched_by(who)

    async def ask(self, colleague: NodeId, question: bytes) -> bytes:
        if colleague not in self._node.peers():
            return b""
        nonce = self._node.ports.entropy.draw(32)
        reply = await self._requests.ask(Outgoing(colleague, AskEngine(nonce, question)), nonce, ANSWER_S)
        return reply.answer if reply else b""

    def answer_with(self, answering: Answering) -> None:
        self._node.read(AskEngine, partial(self._on_request, answering))
        self._requests.listen(EngineAnswer, lambda reply: reply.nonce)

    def _on_request(self, answering: Answering, message: Message, turn: Turn) -> None:
        request, sender = decode(message.body, AskEngine), message.sender
        if sender in self.known() and self._answering[sender] < QUESTIONS_AT_ONCE:
            self._answering[sender] += 1
            self._node.spawn_contained(sender, self._answer(answering, sender, request))

    async def _answer(self, answering: Answering, colleague: NodeId, request: AskEngine) -> None:
        try:
            self._node.send(colleague, EngineAnswer(request.nonce, await answering(colleague, request.question)))
        finally:
            self._answering[colleague] -= 1
