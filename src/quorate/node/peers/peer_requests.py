"""Requests to other nodes and to the ledger. Messages can be lost, so a request is repeated until it has an answer."""

from __future__ import annotations

import asyncio
import contextlib
import math
from collections.abc import Callable, Hashable, Iterator
from typing import Generic, Protocol

from quorate.messaging.envelopes import Message, Outgoing
from quorate.model.serialization.codec import V, Value, decode
from quorate.model.units import NodeId
from quorate.node.loop.loop_turn import Turn, Work
from quorate.node.loop.timers import set_within
from quorate.node.role import MessageHandler
from quorate.ports import Chain


class RequestingNode(Protocol):
    def put(self, work: Work) -> None: ...

    def read(self, kind: type[Value], reader: MessageHandler) -> None: ...


class Request(Generic[V]):
    """One request under way. It holds only the last answer of each sender that it `accepts`, so nobody can fill it."""

    def __init__(self, accepts: Callable[[NodeId], bool]) -> None:
        self.accepts = accepts
        self.unread: dict[NodeId, V] = {}
        self.arrived = asyncio.Event()

    async def answer(self, within_ms: float) -> tuple[NodeId, V] | None:
        """The next answer and its sender, or None if none comes in time."""
        if not self.unread:
            self.arrived.clear()
            await set_within(self.arrived, within_ms)
        sender = next(iter(self.unread), None)
        return None if sender is None else (sender, self.unread.pop(sender))


class PeerRequests(Generic[V]):
    """The requests under way whose answers are of one kind. A `key` is what request and answer have in common."""

    def __init__(self, node: RequestingNode, again_s: float = 1.0) -> None:
        self._node = node
        self._again_s = again_s
        self._open: dict[Hashable, list[Request[V]]] = {}

    @property
    def is_waiting(self) -> bool:
        return bool(self._open)

    async def ask(self, message: Outgoing, key: Hashable, seconds: float, *, after_save: bool = False) -> V | None:
        """The first answer of the message's receiver, or None if none comes in time. Other senders are ignored."""
        return await self._repeat(lambda: message, key, seconds, after_save=after_save)

    async def ask_ledger(
        self, chain: Chain, message: Outgoing, key: Hashable, seconds: float, *, after_save: bool = False
    ) -> V | None:
        """Like `ask`, for a message to the ledger, whose address changes if its sequencer hands over meanwhile."""
        return await self._repeat(lambda: message._replace(to=chain.address), key, seconds, after_save=after_save)

    async def _repeat(
        self, message: Callable[[], Outgoing], key: Hashable, seconds: float, *, after_save: bool
    ) -> V | None:
        def accepts(sender: NodeId) -> bool:
            return sender == message().to and not request.unread

        with self.open(key, accepts) as request:
            for tries in range(math.ceil(seconds / self._again_s)):
                self._node.put(lambda turn: (turn.later if after_save else turn.now).append(message()))
                if found := await request.answer(1000 * min(self._again_s, seconds - tries * self._again_s)):
                    return found[1]
        return None

    @contextlib.contextmanager
    def open(self, key: Hashable, accepts: Callable[[NodeId], bool]) -> Iterator[Request[V]]:
        """For a caller that sends by itself, such as a gateway that asks several nodes and weighs their answers."""
        waiting = self._open.setdefault(key, [])
        request: Request[V] = Request(accepts)
        waiting.append(request)
        try:
            yield request
        finally:
            waiting.remove(request)
            if not waiting:
                del self._open[key]

    def listen(self, kind: type[V], key_of: Callable[[V], Hashable]) -> None:
        """Takes each message of this kind as an answer. A caller that does more with them calls `answered` instead."""

        def read(message: Message, turn: Turn) -> None:
            answer = decode(message.body, kind)
            self.answered(message.sender, key_of(answer), answer)

        self._node.read(kind, read)

    def answered(self, sender: NodeId, key: Hashable, answer: V) -> bool:
        """Says whether anybody waited for this answer from this sender."""
        waiting = [request for request in self._open.get(key, ()) if request.accepts(sender)]
        for request in waiting:
            request.unread[sender] = answer
            request.arrived.set()
        return bool(waiting)
