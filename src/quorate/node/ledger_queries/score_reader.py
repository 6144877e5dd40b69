"""Reads the ledger's feed of reputation scores. It accepts an event only with a proof under a signed checkpoint."""

from __future__ import annotations

from collections.abc import Iterator

from cachetools import FIFOCache

from quorate.ledger.reputation import SCORING, get_score_key
from quorate.messaging.envelopes import Message
from quorate.model.dispute import Refuted
from quorate.model.market.score_feed import PAGE_EVENTS, AskScores, ScoreChange, ScoreFeed, ScoreNews
from quorate.model.serialization.codec import decode, type_tag_in
from quorate.model.settlement import Settlement
from quorate.model.signing.signed_statements import Proven
from quorate.model.units import DIGEST_BYTES, NodeId
from quorate.node.ledger_queries.ledger_client import LedgerClient, ledger_timeout_error
from quorate.node.loop.loop_turn import Turn
from quorate.node.node import Node
from quorate.node.peers.peer_requests import PeerRequests

TRIES = 3
HELD_MAX = 16 * PAGE_EVENTS  # events that are buffered for one pending request


class ScoreReader:
    def __init__(self, node: Node, ledger: LedgerClient) -> None:
        self._node = node
        self._ledger_client = ledger
        self._pages: dict[bytes, FIFOCache[int, bytes]] = {}
        """For each pending request, the events that have arrived so far, by their index in the ledger's log."""
        node.read(Proven, self._on_proven)
        self._requests = PeerRequests[ScoreNews](node)
        self._requests.listen(ScoreNews, lambda response: response.nonce)

    async def page(self, start: int) -> ScoreFeed:
        """Return the page at `start`. The response lists the `places` (log indices) of its events, which arrive
        separately. Raise NoNetwork if the ledger does not respond or does not prove them."""
        node = self._node
        request = AskScores(node.network, start, node.ports.entropy.draw(DIGEST_BYTES))
        events = self._pages[request.nonce] = FIFOCache[int, bytes](HELD_MAX)
        try:
            for _ in range(TRIES):
                response = await self._ledger_client.query(self._requests, request, request.nonce)
                if response is None:
                    break
                if events.keys() >= set(response.places):
                    changes = tuple(one for place in response.places for one in self._changes(place, events[place]))
                    scores = {one.operator: one.score for one in response.scores} if response.is_last else None
                    return ScoreFeed(changes, response.next, response.is_whole, scores)
        finally:
            del self._pages[request.nonce]
        raise ledger_timeout_error()

    def _changes(self, place: int, data: bytes) -> Iterator[ScoreChange]:
        event = decode(data, SCORING[type_tag_in(data)])
        job = event.job.hex() if isinstance(event, Settlement | Refuted) else ""
        if isinstance(event, Refuted):
            for back in event.restored:
                yield ScoreChange(place, self._scorer(back.account), back.account.hex(), "restored", job, back.score)
            return
        for one in event.reputation:
            yield ScoreChange(place, self._scorer(one.account), one.account.hex(), one.kind, job)

    def _scorer(self, account: NodeId) -> str:
        member = self._node.members.get(account)
        return get_score_key(account, member.operator if member else "")

    def _on_proven(self, message: Message, turn: Turn) -> None:
        proven = self._node.transactions.proven(message) if self._pages else None
        if proven is not None and type_tag_in(proven.event) in SCORING:
            for events in self._pages.values():
                events.setdefault(proven.index, proven.event)
