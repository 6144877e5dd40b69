"""A replica's answers about disputes and scores, and its notice to a node whose job was refuted.

The log has only the digests of events. So this keeps each event that changes a score, as long as its block is kept.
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

KEY_BYTES = 8
CASES_PER_S = 2
"""An answer about a case reads all offers. A node that gets none asks again."""


class DisputeQueries:
    """`state` and `prove` are as for the `LedgerQueries`. A row has the height of its block, and then the event."""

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
            AskCase: self._asked_case,
            AskScores: self._asked_scores,
            Hello: self._greeted,
        }
        for kind, reader in readers.items():
            node.read(kind, reader)

    def keep(self, logged: Logged, height: int, turn: Turn) -> None:
        """Call this for each new event."""
        if type_tag_in(logged.event) in SCORING:
            key, row = height_key(logged.place), height_key(height) + logged.event
            turn.save(SCORE_EVENT, key, row)
            turn.put(self._unsaved, key, row)
            turn.after.append(lambda: self._unsaved.__delitem__(key))

    def _asked_case(self, message: Message, turn: Turn) -> None:
        job = decode(message.body, AskCase).job
        if self._cases.takes(message.sender):
            news = preview_dispute(self._state(), self._node.ports.clock.now_ms(), job, message.sender)
            turn.send(message.sender, news, after_save=True)

    def _greeted(self, message: Message, turn: Turn) -> None:
        """The node may have been away when its job was refuted."""
        cases = self._state().cases
        kept = (
            (case.refuted for case in cases.values() if case.refuted and case.node == message.sender) if cases else ()
        )
        for refuted in sorted(kept, key=lambda one: one.place):
            turn.send(message.sender, self._prove(refuted.event, refuted.place), after_save=True)

    def _asked_scores(self, message: Message, turn: Turn) -> None:
        ask = decode(message.body, AskScores)
        state = self._state()
        store = self._records.store
        start = min(ask.start, state.events)
        saved = store.scan(SCORE_EVENT, after=height_key(start - 1) if start else b"", limit=PAGE_EVENTS)
        rows = sorted(
            ({key: row for key, row in self._unsaved.items() if key >= height_key(start)} | dict(saved)).items()
        )
        page = [*takewhile(lambda one: one[0] < state.events, ((int.from_bytes(key), row) for key, row in rows))]
        page, is_last = page[:PAGE_EVENTS], len(page) < PAGE_EVENTS
        for place, row in page:
            turn.send(message.sender, self._prove(row[KEY_BYTES:], place), after_save=True)
        scores = sorted(state.scores.items())[:SCORES_MAX] if is_last else []
        news = ScoreNews(
            network=state.network,
            nonce=ask.nonce,
            places=tuple(place for place, _ in page),
            next=state.events if is_last else page[-1][0] + 1,
            is_whole=start >= self._records.first_event(),
            is_last=is_last,
            scores=tuple(OperatorScore(*one) for one in scores),
        )
        turn.send(message.sender, news, after_save=True)
