"""Subscribes to the event streams that have readers at this gateway. All readers of a stream share one feed."""

from __future__ import annotations

import asyncio

from quorate.messaging.envelopes import Message
from quorate.model.serialization.codec import decode
from quorate.model.services.service_reads import LEASE_MS, AskEvents, EventsShown
from quorate.model.services.service_slot import StreamEvent
from quorate.model.services.web import sentence
from quorate.model.units import KIB, Digest, NodeId
from quorate.node.loop.loop_turn import Turn
from quorate.node.loop.timers import wait_for_event
from quorate.node.node import Node
from quorate.products.services.node.event_ring import EventRing
from quorate.products.services.node.proxy.upstream import Upstream
from quorate.products.services.rules.backend import Served
from quorate.products.services.rules.stream_merger import StreamMerger

FEEDS_MAX, SERVICE_FEEDS_MAX = 1_024, 256
FEED_BYTES = 512 * KIB  # the size of each feed's ring buffer
FIRST_MS = 500  # the interval of subscription requests until a feed has begun
RENEW_MS = LEASE_MS // 4
BEGIN_MS = 5_000  # how long a reader waits for its feed to begin
TOO_MANY = sentence(
    503, f"this gateway has reached its limit of {SERVICE_FEEDS_MAX} streams per service, or {FEEDS_MAX} in total"
)
TOO_FEW = sentence(503, "too few members of this service respond: try again later")


class _Feed:
    def __init__(self, upstream: Upstream, stream: str) -> None:
        self.upstream, self.stream = upstream, stream
        self.ring, self.merger = EventRing(bytes_max=FEED_BYTES), StreamMerger(upstream.record.liars_max)
        self.begun = asyncio.Event()
        self.read_ms: int = upstream.node.now()
        self._asked_again: set[NodeId] = set()

    def ask(self, member: NodeId) -> None:
        self.upstream.send(
            [member], AskEvents(self.upstream.record.service, self.stream, self.merger.wanted_of(member))
        )

    def renew(self) -> None:
        seats = self.upstream.seats
        # Ignore former voting replicas: the limit of one faulty replica applies only to the current ones.
        self.merger.told = {member: report for member, report in self.merger.told.items() if member in seats}
        self._asked_again.clear()
        self._advance(may_skip=True)
        for member in seats:
            self.ask(member)

    def shown(self, member: NodeId, shown: EventsShown) -> None:
        record = self.upstream.record
        if record.seat_of(member) is None:
            return
        if not self.merger.take(member, shown) and member not in self._asked_again:
            self._asked_again.add(member)
            self.ask(member)
        self._advance(may_skip=len(self.merger.told) >= record.needed)

    def _advance(self, *, may_skip: bool) -> None:
        self._publish()
        if may_skip and self.merger.skip_lost():
            self.ring.skip_to(self.merger.count)
            self._publish()
        if self.merger.reached is not None:
            self.begun.set()

    def _publish(self) -> None:
        for event in self.merger.agreed():
            self.ring.add(StreamEvent(self.upstream.record.service, event.number, self.stream, event.data))


class StreamFeeds:
    def __init__(self, node: Node) -> None:
        self._node = node
        self._feeds: dict[tuple[Digest, str], _Feed] = {}
        node.read(EventsShown, self._on_events)

    async def listen(self, upstream: Upstream, stream: str, after: int | None) -> Served:
        service = upstream.record.service
        if (feed := self._feeds.get((service, stream))) is None:
            if len(self._feeds) >= FEEDS_MAX or sum(key[0] == service for key in self._feeds) >= SERVICE_FEEDS_MAX:
                return Served(TOO_MANY)
            feed = self._feeds[service, stream] = _Feed(upstream, stream)
            self._node.spawn_contained(service, self._follow(feed))
        feed.read_ms = self._node.now()
        await wait_for_event(feed.begun, BEGIN_MS)
        if (reached := feed.merger.reached) is None:
            return Served(TOO_FEW)
        return feed.ring.follow(stream, max(reached, feed.merger.count) - 1 if after is None else after)

    async def _follow(self, feed: _Feed) -> None:
        now = self._node.now
        wait_ms = FIRST_MS
        try:
            while now() < feed.read_ms + LEASE_MS and not feed.upstream.is_forgotten:
                feed.renew()
                feed.upstream.poll()  # the status responses reveal when the voting replicas have changed
                await asyncio.sleep(wait_ms / 1000)
                wait_ms = RENEW_MS if feed.begun.is_set() else FIRST_MS
                if feed.ring.readers:
                    feed.read_ms = now()
        finally:
            del self._feeds[feed.upstream.record.service, feed.stream]
            feed.ring.close()

    def _on_events(self, message: Message, turn: Turn) -> None:
        shown = decode(message.body, EventsShown)
        if feed := self._feeds.get((shown.service, shown.stream)):
            feed.shown(message.sender, shown)
