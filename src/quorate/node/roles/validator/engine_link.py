"""Carries the questions of one consensus engine to another over the mesh (`ports.Colleagues`)."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable
from functools import partial

from quorate.ledger.validator_set import VALIDATOR
from quorate.messaging.envelopes import Message
from quorate.model.codec import Value, decode
from quorate.model.units import NodeId
from quorate.model.validators import AskEngine, EngineAnswer
from quorate.node.loop_turn import Turn
from quorate.node.node import Node

ANSWER_S = 3.0
"""The engine waits 5 s for a header, and one silent colleague must not use them up."""
QUESTIONS_AT_ONCE = 8

Answering = Callable[[NodeId, bytes], Awaitable[bytes]]


class EngineLink:
    def __init__(self, node: Node) -> None:
        self._node = node
        self._asked: dict[tuple[NodeId, bytes], asyncio.Future[bytes]] = {}
        self._answering: Counter[NodeId] = Counter()

    def known(self) -> frozenset[NodeId]:
        """A removed validator counts until it has handed over, because the others may need its votes for that."""
        node = self._node
        members = (one.account for one in node.members.all() if one.role == VALIDATOR and not one.removed_ms)
        return frozenset((*members, *node.lineage.newest.accounts)) - {node.node_id}

    def vouch(self, who: frozenset[NodeId]) -> bool:
        return self._node.lineage.newest.vouched_by(who)

    async def ask(self, colleague: NodeId, question: bytes) -> bytes:
        if colleague not in self._node.peers():
            return b""
        nonce = self._node.ports.entropy.draw(32)
        answer = self._asked[colleague, nonce] = asyncio.get_running_loop().create_future()
        self._send(colleague, AskEngine(nonce, question))
        try:
            await asyncio.wait([answer], timeout=ANSWER_S)
        finally:
            del self._asked[colleague, nonce]
        return answer.result() if answer.done() else b""

    def answer_with(self, answering: Answering) -> None:
        self._node.read(AskEngine, partial(self._was_asked, answering))
        self._node.read(EngineAnswer, self._was_answered)

    def _was_asked(self, answering: Answering, message: Message, turn: Turn) -> None:
        ask, sender = decode(message.body, AskEngine), message.sender
        if sender in self.known() and self._answering[sender] < QUESTIONS_AT_ONCE:
            self._answering[sender] += 1
            self._node.spawn_contained(sender, self._answer(answering, sender, ask))

    async def _answer(self, answering: Answering, colleague: NodeId, ask: AskEngine) -> None:
        try:
            self._send(colleague, EngineAnswer(ask.nonce, await answering(colleague, ask.question)))
        finally:
            self._answering[colleague] -= 1

    def _was_answered(self, message: Message, turn: Turn) -> None:
        said = decode(message.body, EngineAnswer)
        waiting = self._asked.get((message.sender, said.nonce))
        if waiting and not waiting.done():
            waiting.set_result(said.answer)

    def _send(self, colleague: NodeId, value: Value) -> None:
        self._node.put(lambda turn: turn.send(colleague, value, after_save=False))
