"""Counts the unfinished places of this node's jobs at each provider, for `market/load_balancing.py`."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable

from quorate.jobs.requester.state import JobState
from quorate.market.load_balancing import expected_members, spread
from quorate.market.matching import Match
from quorate.market.offer_book import Book
from quorate.model.offer import Offer
from quorate.model.units import Millis, NodeId
from quorate.verify.methods import method_of

COUNT_EVERY_MS = 200
FEW_PLACES = 16
"""Up to so many, the places are counted anew for each job. In a large batch that would cost too much."""


class LoadBalancer:
    """Gives favourites to the jobs of one node. `book` has the offers of all providers in a roster."""

    def __init__(self, book: Book) -> None:
        self._book = book
        self._places: Counter[NodeId] = Counter()
        self._counted_ms = 0

    def spread(self, found: Match, state: JobState, jobs: Iterable[JobState], now_ms: Millis) -> Match:
        core = state.value.core
        if core.call or method_of(core.proof).places > 1:
            return found
        if now_ms >= self._counted_ms + COUNT_EVERY_MS or self._places.total() <= FEW_PLACES:
            self._places = Counter(member for other in jobs if other is not state for member in _members(other))
            self._counted_ms = now_ms
        return spread(found, self._places, self._offer_of, state.audit_seed)

    def _offer_of(self, provider: NodeId) -> Offer:
        listing = self._book.get(provider)
        assert listing is not None
        return listing.offer


def _members(state: JobState) -> Iterable[NodeId]:
    if state.stage == "round":
        return (slot.member for slot in state.current.live if slot.commit is None)
    return expected_members(state.roster) if state.roster and state.stage in ("escrow", "wraps") else ()
