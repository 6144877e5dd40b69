"""Sends requests to other nodes and to the ledger. Messages can be lost, so a request is retried until a timeout."""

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
from quorate.node.loop.timers import wait_for_event
from quorate.node.role import MessageHandler
from quorate.ports import Chain


class RequestingNode(Protocol):
    def put(self, work: Work) -> None: ...

    def read(self, kind: type[Value], reader: MessageHandler) -> None: ...


class Request(Generic[V]):
    """A pending request. It stores only the last response of each sender that it `accepts`, which bounds its size."""

    def __init__(self, accepts: Callable[[NodeId], bool]) -> None:
        self.accepts = accepts
        self.unread: dict[NodeId, V] = {}
        self.arrived = asyncio.Event()

    async def answer(self, within_ms: float) -> tuple[NodeId, V] | None:
        """Return the sender and value of the next response, or None on a timeout."""
        if not self.unread:
            self.arrived.clear()
            await wait_for_event(self.arrived, within_ms)
        sender = next(iter(self.unread), None)
        return None if sender is None else (sender, self.unread.pop(sender))


class PeerRequests(Generic[V]):
    """The pending requests with one type of response. A `key` matches a response to its request."""

    def __init__(self, node: RequestingNode, again_s: float = 1.0) -> None:
        self._node = node
        self._again_s = again_s
        self._open: dict[Hashable, list[Request[V]]] = {}

    @property
    def is_waiting(self) -> bool:
        return bool(self._open)

    async def ask(self, message: Outgoing, key: Hashable, seconds: float, *, after_save: bool = False) -> V | None:
        """Send `message` and return its recipient's first response, or None on a timeout. Ignore other senders."""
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
        """Register a request for a caller that sends it itself, such as a gateway that queries several nodes."""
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
        """Treat every message of type `kind` as a response. For custom handling, call `answered` instead."""

        def read(message: Message, turn: Turn) -> None:
            response = decode(message.body, kind)
            self.answered(message.sender, key_of(response), response)

        self._node.read(kind, read)

    def answered(self, sender: NodeId, key: Hashable, answer: V) -> bool:
        """Deliver a response to the matching requests, and return whether there were any."""
        waiting = [request for request in self._open.get(key, ()) if request.accepts(sender)]
        for request in waiting:
            request.unread[sender] = answer
            request.arrived.set()
        return bool(waiting)
