"""Discovery: a node advertises data on the mesh, and queries what other nodes advertise (docs/adr/market.md).

Responses are unauthenticated, and behind *hubs* (nodes that relay messages) even their sender is unverified. So a
response is only a hint: the digest of something to request in a message, or a value that the receiver verifies. A
*neighbourhood* is a named group of operators who might collude.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import NamedTuple

from quorate.market.offer_search import topic
from quorate.model.units import Millis, NodeId
from quorate.node.peers.membership import Membership
from quorate.ports import Transport

ANSWER_WAIT_MS = Millis(1_000)


class DiscoveryReply(NamedTuple):
    node: NodeId
    data: bytes
    answer_ms: int  # the response time


class Discovery:
    """The discovery interface that all roles share. A *subject* is a word, such as `auction`."""

    def __init__(self, own: NodeId, transport: Transport, members: Membership, now: Callable[[], Millis]) -> None:
        self._own = own
        self._transport = transport
        self._members = members
        self._now = now
        self._shown: dict[str, dict[str, bytes]] = {}

    @property
    def neighbourhood(self) -> str:
        member = self._members.get(self._own)
        return member.neighbourhood if member else ""

    def show(self, name: str, subjects: Iterable[str], data: bytes = b"", region: str = "") -> None:
        """Respond to queries for `subjects` with `data`, replacing the earlier advertisement with this `name`. Empty
        `subjects` remove the advertisement. Raise TooLarge above 16 KiB."""
        shown = self._shown | {name: {topic(one, self.neighbourhood, region, self._own): data for one in subjects}}
        self._transport.answer({key: reply for part in shown.values() for key, reply in part.items()})
        self._shown = {name: part for name, part in shown.items() if part}

    async def ask(
        self, pattern: str, hear: Callable[[DiscoveryReply], None] = lambda reply: None
    ) -> list[DiscoveryReply]:
        """Query for up to a second. Pass each member's first response to `hear`, and return them in arrival order."""
        began, replies = self._now(), dict[NodeId, DiscoveryReply]()

        def answered(node: NodeId, data: bytes) -> None:
            if node not in replies and node in self._members.ids:
                replies[node] = DiscoveryReply(node, data, self._now() - began)
                hear(replies[node])

        await self._transport.ask(pattern, answered, ANSWER_WAIT_MS)
        return list(replies.values())
