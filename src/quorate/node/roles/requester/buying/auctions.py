"""Publishes the node's open auctions (`Ask`s for bids) on the mesh, and finds others'. Private jobs are left out."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Sequence

from quorate.crypto.digests import value_digest
from quorate.errors import QuorateError
from quorate.market.offer_search import Wanted, rings, subjects_in
from quorate.model.market.discovery import REPLY_BYTES_MAX
from quorate.model.market.request_for_offers import Ask
from quorate.model.responses.market_views import OpenAuction
from quorate.model.serialization.codec import decode, encode
from quorate.node.node import Node
from quorate.node.peers.discovery import DiscoveryReply

AUCTION = "auction"
SHOWN_MAX = 16
"""The maximum number of auctions that one node publishes."""
LISTED_MAX = 256


class Auctions:
    """Publishes and lists auctions. `published` returns this node's own; `region` is its declared region."""

    def __init__(self, node: Node, published: Callable[[], Sequence[Ask]], region: str) -> None:
        self._node, self._published, self._region = node, published, region
        self._shown: Sequence[Ask] = ()

    def show(self) -> None:
        if (asks := self._published()[:SHOWN_MAX]) == self._shown:
            return
        self._shown = asks
        data = b""
        for body in map(encode, asks):
            part = len(body).to_bytes(2, "big") + body
            data += part if len(data) + len(part) <= REPLY_BYTES_MAX else b""
        self._node.discovery.show(AUCTION, [AUCTION] if asks else [], data, self._region)

    async def open(self, wanted: Wanted, price_micro: int) -> tuple[OpenAuction, ...]:
        """Return the matching open auctions by closing time. `wanted.regions` selects the regions of the buyers."""
        discovery = self._node.discovery
        answers = await asyncio.gather(*(discovery.ask(ring.pattern(AUCTION)) for ring in rings(wanted, "", "")))
        asks = [ask for replies in answers for reply in replies[:LISTED_MAX] for ask in self._decode_asks(reply)]
        asks += self._published() if not wanted.regions or self._region in wanted.regions else ()
        now_ms = self._node.ports.clock.now_ms()
        found = {
            OpenAuction(
                ask=value_digest(ask).hex(),
                node=ask.node.hex(),
                needs=(*ask.wanted.capabilities, *ask.wanted.privacy),
                jobs=ask.jobs,
                places=ask.places,
                price_micro=ask.price_micro,
                closes_in_ms=ask.closes_ms - now_ms,
            )
            for ask in asks
            if ask.closes_ms > now_ms and ask.price_micro >= price_micro
            if set(wanted.needs).issubset(subjects_in(ask.wanted.capabilities, ask.wanted.privacy))
        }
        return tuple(sorted(found, key=lambda one: (one.closes_in_ms, one.ask))[:LISTED_MAX])

    def _decode_asks(self, reply: DiscoveryReply) -> list[Ask]:
        asks, data = list[Ask](), reply.data
        with contextlib.suppress(QuorateError):
            while data and len(asks) < SHOWN_MAX:
                end = 2 + int.from_bytes(data[:2], "big")
                asks.append(decode(data[2:end], Ask))
                data = data[end:]
        return [ask for ask in asks if (ask.node, ask.network) == (reply.node, self._node.network)]
