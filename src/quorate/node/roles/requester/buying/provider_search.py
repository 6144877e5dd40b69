"""Queries the mesh for providers, and passes their replies (*cards* that summarise an offer) to `Offers`.

In a small network one query (*call*) reaches all nodes. In a large one each requirement has its own search, which
widens by *rings* until enough offers fit: related operators, region, everywhere, or only the regions that a public job
names. A search that found too few is repeated on demand, after a growing pause (docs/adr/market.md).
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from functools import partial

from cachetools import LRUCache

from quorate.market import offer_search
from quorate.market.offer_search import ANY, Ring, Wanted
from quorate.messaging.envelopes import Message
from quorate.model.job import JobCore
from quorate.model.market.discovery import KNOWN_MAX, WANTED
from quorate.model.serialization.codec import decode
from quorate.model.signing.signed_statements import Hello
from quorate.model.units import Millis
from quorate.node.loop.loop_turn import Turn
from quorate.node.node import Node
from quorate.node.peers.discovery import DiscoveryReply
from quorate.node.roles.requester.buying.market_state import MarketState
from quorate.node.roles.requester.buying.offers import Offers

AGAIN_MS_MIN, AGAIN_MS_MAX = 250, 30_000
RECOUNT_MS = 1_000
"""How long a sufficient count of offers is cached. Providers leave, and similar jobs differ in their needs."""
RENEW_MS = 600_000
"""After this time a search runs even if enough offers are known, so that new providers get work."""
LOOK_MS, CALL_EVERY_MS = 5_000, 60_000
CALLS_A_SECOND_MAX = 8
"""The rate limit for broadcast queries, which any member can trigger by sending a Hello."""
PAUSE_MS_PER_MEMBER = 30
UNPAUSED_MEMBERS_MAX = 16
"""With more members, broadcast queries are spaced out, because dozens send a Hello when a partition ends."""
ARRIVE_MS, ARRIVE_LOOK_S = 1_500, 0.005
SEARCHES_MAX = 256
RUNNING_MAX = 8
TAKEN_MAX = KNOWN_MAX // 2
"""The maximum number of offers that one search fetches, so that it does not evict its own results."""
SPARES_MAX = TAKEN_MAX // 2
"""The limit on spare (received, but unused) replies. If they all fail, a search can still fetch as many others."""


@dataclass
class _Search:
    """The state of a search. `is_rare` means that few nodes replied last time, so one broad query is enough."""

    again_ms: int = 0  # the earliest time of the next search
    renew_ms: int = 0  # from this time on, it searches even if enough offers are known
    pause_ms: int = AGAIN_MS_MIN  # the backoff, which doubles while offers are lacking
    is_rare: bool = False
    has_ended: bool = False
    ended: asyncio.Event = field(default_factory=asyncio.Event)


class Finder:
    """Searches for providers. `region` is the region that this node's operator has declared, or ""."""

    def __init__(self, node: Node, market: MarketState, offers: Offers, region: str) -> None:
        self._node = node
        self._market = market
        self._offers = offers
        self._region = region
        self._searches = LRUCache[Wanted, _Search](SEARCHES_MAX)
        self._running: set[Wanted] = set()
        self._spares: list[DiscoveryReply] = []
        """The unused replies of the last unfiltered search, nearest first."""
        self._spares_until_ms = 0
        self._next_search = node.alarm("finder", self._search_again)
        self._call_ms = 0
        self._calls_ms: deque[Millis] = deque(maxlen=CALLS_A_SECOND_MAX)
        self._is_queued = False

    def search_soon(self) -> None:
        """Schedule a search for the next turn, because a provider may have joined."""
        self._call_ms = 0
        if not self._is_queued:
            self._is_queued = True
            self._node.put(partial(self._search_again, b""))

    def greeted(self, message: Message, turn: Turn) -> None:
        """Search again on a Hello from a provider without a known offer, since it has missed the last query."""
        if not self._market.has_offer(message.sender, Millis(0)) and "provider" in decode(message.body, Hello).role:
            self.search_soon()

    def _search_again(self, key: bytes, turn: Turn) -> None:
        now, self._is_queued = self._node.now(), False
        self._next_search.set(Millis(now + LOOK_MS))
        if self._node.contacts.is_large:
            search = self._begin(Wanted(ANY), partial(self._market.lacking, Wanted(ANY)))
            if self._market.lacking(Wanted(ANY)):
                self._next_search.set(Millis(max(search.again_ms, now + AGAIN_MS_MIN)))
        elif now < (allowed_ms := self._find_next_call_ms()):
            self._next_search.set(Millis(allowed_ms))
        elif now >= self._call_ms or self._offers.is_ledger_silent:
            self._call_ms = now + CALL_EVERY_MS
            self._calls_ms.append(now)
            self._node.spawn_contained(self._node.node_id, self._query_all_nodes())

    def _find_next_call_ms(self) -> int:
        count = len(self._node.members.ids)
        if self._calls_ms and count > UNPAUSED_MEMBERS_MAX:
            return self._calls_ms[-1] + PAUSE_MS_PER_MEMBER * count
        return self._calls_ms[0] + 1_000 if len(self._calls_ms) == CALLS_A_SECOND_MAX else 0

    async def _query_all_nodes(self) -> None:
        await self._node.discovery.ask(Ring().pattern(ANY), lambda reply: self._offers.found([reply]))

    # Searching on demand

    def is_looking(self, core: JobCore) -> bool:
        """Start a search if too few providers fit this job. Return whether the job should wait for the search."""
        return self._search_for_job(core) is not None

    async def find(self, core: JobCore) -> None:
        """Do the same as `is_looking`, and wait for the search if the job should."""
        if search := self._search_for_job(core):
            await search.ended.wait()

    async def survey(self, wanted: Wanted) -> None:
        """Search for providers that satisfy `wanted`, and wait until the search ends."""
        if not self._node.contacts.is_large:
            return
        self._offers.used()
        search = self._begin(wanted, partial(self._market.lacking, wanted))
        if wanted in self._running:
            await search.ended.wait()

    def _search_for_job(self, core: JobCore) -> _Search | None:
        if not self._node.contacts.is_large:
            return None
        self._offers.used()
        if named := core.demands.operators:
            machines = (one for one in self._node.members.all() if one.operator in named and not one.removed_ms)
            self._offers.follow([one.account for one in machines][:TAKEN_MAX])
        wanted = offer_search.wanted_by(core)
        lacking = partial(self._lacking, core)
        search = self._begin(wanted, lacking)
        return search if wanted in self._running and (not search.has_ended or lacking() >= WANTED) else None

    def _lacking(self, core: JobCore) -> int:
        return self._market.seats_free(core, self._node.ports.clock.now_ms())

    # Searches

    def _begin(self, wanted: Wanted, lacking: Callable[[], int]) -> _Search:
        search, now = self._searches.setdefault(wanted, _Search()), self._node.now()
        if now < search.again_ms or wanted in self._running or len(self._running) >= RUNNING_MAX:
            return search
        search.renew_ms = search.renew_ms or now + RENEW_MS
        if now < search.renew_ms and not lacking():
            search.again_ms, search.has_ended = now + RECOUNT_MS, True
            return search
        self._running.add(wanted)
        search.ended.clear()
        self._node.spawn_contained(self._node.node_id, self._run(wanted, search, lacking))
        return search

    async def _run(self, wanted: Wanted, search: _Search, lacking: Callable[[], int]) -> None:
        try:
            await self._search(wanted, search, lacking)
            search.pause_ms = min(2 * search.pause_ms, AGAIN_MS_MAX) if lacking() else AGAIN_MS_MIN
            if lacking() < WANTED:
                search.again_ms = self._node.now() + search.pause_ms
            else:  # no provider fits, and a query without replies is cheap
                search.again_ms = self._node.now() + min(search.pause_ms, RECOUNT_MS)
        finally:
            self._running.discard(wanted)
            search.renew_ms, search.has_ended = self._node.now() + RENEW_MS, True
            search.ended.set()

    async def _search(self, wanted: Wanted, search: _Search, lacking: Callable[[], int]) -> None:
        """Collect three replies for every two missing offers, and fetch the offers of the nearest providers."""
        need = lacking() or WANTED
        # A query reaches a sixteenth of all providers. To replace only a few, use the spare replies first.
        waiting = self._list_spares(wanted) if need < WANTED and not search.is_rare else []
        answered = {reply.node for reply in waiting}
        last: list[DiscoveryReply] = []
        queries = self._build_queries(wanted, search, lambda: len(last))
        taken = 0
        while need and taken < TAKEN_MAX:
            while 2 * len(waiting) < 3 * need and (pattern := next(queries, "")):
                last = [
                    one
                    for one in await self._node.discovery.ask(pattern)
                    if offer_search.is_promising(one.data, wanted)
                ]
                fresh = [reply for reply in last if reply.node not in answered]
                answered.update(reply.node for reply in fresh)
                self._offers.found([reply for reply in fresh if self._offers.follows(reply.node)])
                waiting += [reply for reply in fresh if not self._offers.follows(reply.node)]
            if not waiting:
                await self._wait_for_offers(last)
                break
            waiting.sort(key=lambda reply: reply.answer_ms)
            size = max(need, taken // 4)  # if few of them fit, take more at once
            nearest, waiting, taken = waiting[:size], waiting[size:], taken + size
            self._offers.found(nearest)
            await self._wait_for_offers(nearest)
            need = lacking()
        if wanted == Wanted(ANY) and last:
            self._spares = waiting[:SPARES_MAX]
            self._spares_until_ms = self._node.now() + RENEW_MS
        # No replies may just mean that the mesh is not up yet, so they do not justify a query to all nodes.
        search.is_rare = wanted.subject != ANY and not next(queries, "") and 0 < len(answered) <= 2 * WANTED

    def _list_spares(self, wanted: Wanted) -> list[DiscoveryReply]:
        """Return the spare replies that may fit. Their query was unfiltered, so each card must list the subject."""
        if self._node.now() >= self._spares_until_ms:  # or new providers would wait until all spares are used
            return []
        shown = wanted._replace(needs=(wanted.subject, *wanted.needs))
        peers = self._node.peers()
        unused = (one for one in self._spares if one.node in peers and not self._offers.follows(one.node))
        return [one for one in unused if offer_search.is_promising(one.data, shown)]

    def _build_queries(self, wanted: Wanted, search: _Search, answers: Callable[[], int]) -> Iterator[str]:
        if search.is_rare:
            return (ring.pattern(wanted.subject) for ring in offer_search.rings(wanted, "", ""))
        rings = offer_search.rings(wanted, self._node.discovery.neighbourhood, self._region)
        return offer_search.patterns(wanted.subject, rings, self._node.ports.entropy.draw(1)[0], answers)

    async def _wait_for_offers(self, replies: list[DiscoveryReply]) -> None:
        """Wait up to `ARRIVE_MS` until the offers of these replies have arrived and the ledger has confirmed them."""
        until = self._node.now() + ARRIVE_MS
        while not all(map(self._offers.is_settled, replies)) and self._node.now() < until:
            await asyncio.sleep(ARRIVE_LOOK_S)
