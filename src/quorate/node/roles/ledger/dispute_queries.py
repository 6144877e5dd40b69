"""Responds to queries about disputes (*cases*) and scores, and notifies a node whose job a jury has refuted.

The log has only the digests of events. So each event that changes a score is stored for as long as its block.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from itertools import takewhile

from quorate.ledger.blocks import Logged
from quorate.ledger.penalties.jury import preview_dispute
from quorate.ledger.reputation import SCORING
from quorate.ledger.state import State
from quorate.messaging.envelopes import Message
from quorate.model.dispute import AskCase
from quorate.model.market.score_feed import PAGE_EVENTS, SCORES_MAX, AskScores, OperatorScore, ScoreNews
from quorate.model.serialization.codec import Value, decode, type_tag_in
from quorate.model.signing.signed_statements import Hello, Proven
from quorate.node.loop.loop_turn import Turn
from quorate.node.node import Node
from quorate.node.peers.rate_limits import RateLimits
from quorate.node.roles.ledger.block_store import SCORE_EVENT, LedgerRecords, height_key

KEY_BYTES = 8  # the block height at the start of a stored event's row
CASES_PER_S = 2
"""The rate limit per member, because a query about a dispute reads all offers. A throttled node retries."""


class DisputeQueries:
    """A replica's dispute and score queries. `state` returns its state, and `prove` proves an event at a log index."""

    def __init__(
        self, node: Node, records: LedgerRecords, state: Callable[[], State], prove: Callable[[bytes, int], Proven]
    ) -> None:
        self._node = node
        self._records = records
        self._state = state
        self._prove = prove
        self._unsaved: dict[bytes, bytes] = {}
        self._cases = RateLimits(node.now, CASES_PER_S)
        readers: Mapping[type[Value], Callable[[Message, Turn], None]] = {
            AskCase: self._on_case_query,
            AskScores: self._on_scores_query,
            Hello: self._on_hello,
        }
        for kind, reader in readers.items():
            node.read(kind, reader)

    def keep(self, logged: Logged, height: int, turn: Turn) -> None:
        """Store a new event if it changes a score. Its row is the height of its block, followed by the event."""
        if type_tag_in(logged.event) in SCORING:
            key, row = height_key(logged.place), height_key(height) + logged.event
            turn.save(SCORE_EVENT, key, row)
            turn.put(self._unsaved, key, row)
            turn.after.append(lambda: self._unsaved.__delitem__(key))

    def _on_case_query(self, message: Message, turn: Turn) -> None:
        job = decode(message.body, AskCase).job
        if self._cases.takes(message.sender):
            response = preview_dispute(self._state(), self._node.ports.clock.now_ms(), job, message.sender)
            turn.send(message.sender, response, after_save=True)

    def _on_hello(self, message: Message, turn: Turn) -> None:
        """Resend the refutations of a node's jobs when it connects, because it may have been offline."""
        cases = self._state().cases
        kept = (
            (case.refuted for case in cases.values() if case.refuted and case.node == message.sender) if cases else ()
        )
        for refuted in sorted(kept, key=lambda one: one.place):
            turn.send(message.sender, self._prove(refuted.event, refuted.place), after_save=True)

    def _on_scores_query(self, message: Message, turn: Turn) -> None:
        request = decode(message.body, AskScores)
        state = self._state()
        store = self._records.store
        start = min(request.start, state.events)
        saved = store.scan(SCORE_EVENT, after=height_key(start - 1) if start else b"", limit=PAGE_EVENTS)
        rows = sorted(
            ({key: row for key, row in self._unsaved.items() if key >= height_key(start)} | dict(saved)).items()
        )
        page = [*takewhile(lambda one: one[0] < state.events, ((int.from_bytes(key), row) for key, row in rows))]
        page, is_last = page[:PAGE_EVENTS], len(page) < PAGE_EVENTS
        for place, row in page:
            turn.send(message.sender, self._prove(row[KEY_BYTES:], place), after_save=True)
        scores = sorted(state.scores.items())[:SCORES_MAX] if is_last else []
        response = ScoreNews(
            network=state.network,
            nonce=request.nonce,
            places=tuple(place for place, _ in page),
            next=state.events if is_last else page[-1][0] + 1,
            is_whole=start >= self._records.first_event(),
            is_last=is_last,
            scores=tuple(OperatorScore(*one) for one in scores),
        )
        turn.send(message.sender, response, after_save=True)
