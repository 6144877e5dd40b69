"""Asks one other node, and waits for its one answer. Messages can be lost, so the question is repeated."""

from __future__ import annotations

import asyncio
import math
from collections.abc import Hashable
from typing import Generic

from quorate.model.codec import V, Value
from quorate.model.units import NodeId
from quorate.node.node import Node


class PeerRequests(Generic[V]):
    """The questions under way whose answers are of one kind. A `key` is what question and answer have in common."""

    def __init__(self, node: Node, again_s: float) -> None:
        self._node, self._again_s = node, again_s
        self._waiting: dict[asyncio.Future[V], Hashable] = {}

    async def ask(self, receiver: NodeId, question: Value, key: Hashable, seconds: float) -> V | None:
        """None if no answer comes in time."""
        waiting: asyncio.Future[V] = asyncio.get_running_loop().create_future()
        self._waiting[waiting] = key
        try:
            for tries in range(math.ceil(seconds / self._again_s)):
                self._node.put(lambda turn: turn.send(receiver, question, after_save=False))
                await asyncio.wait([waiting], timeout=min(self._again_s, seconds - tries * self._again_s))
                if waiting.done():
                    return waiting.result()
            return None
        finally:
            del self._waiting[waiting]

    def answered(self, key: Hashable, answer: V) -> bool:
        """Says whether anybody waited for it. The caller has checked who sent it, or has put the sender into `key`."""
        found = [waiting for waiting, wanted in self._waiting.items() if wanted == key and not waiting.done()]
        for waiting in found:
            waiting.set_result(answer)
        return bool(found)
