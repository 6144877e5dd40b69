"""Sends stream events to the gateways that subscribe. A gateway learns nothing of a stream that it cannot name."""

from __future__ import annotations

from collections import deque
from typing import NamedTuple

from quorate.model.services.service_reads import LEASE_MS, AskEvents, EventsShown, NumberedEvent
from quorate.model.services.service_slot import SlotEntry, StreamEvent
from quorate.model.units import MIB, NodeId
from quorate.node.loop.loop_turn import Turn
from quorate.products.services.rules.stream_merger import EVENT_BYTES

KEPT_BYTES = MIB  # beyond this size, the oldest events are dropped
GATEWAY_STREAMS_MAX = 512


class _Lease(NamedTuple):
    told_until: int  # the gateway was sent the events of all messages before this number
    until_ms: int  # when the subscription expires


class MemberStreams:
    """Holds all events of the messages in `range(_first, _count)`, in memory only, and the gateways' subscriptions."""

    def __init__(self) -> None:
        self._first = self._count = self._bytes = 0
        self._events: deque[StreamEvent] = deque()
        self._leases: dict[NodeId, dict[str, _Lease]] = {}

    def asked(self, gateway: NodeId, ask: AskEvents, count: int, now: int) -> EventsShown | None:
        self._skip_to(count)
        leases = self._leases.setdefault(gateway, {})
        if ask.stream not in leases and len(leases) >= GATEWAY_STREAMS_MAX:
            leases = self._leases[gateway] = {name: one for name, one in leases.items() if now < one.until_ms}
            if len(leases) >= GATEWAY_STREAMS_MAX:
                return None
        leases[ask.stream] = _Lease(count, now + LEASE_MS)
        since, events = min(count, max(ask.since, self._first)), deque[NumberedEvent]()
        for event in reversed(self._events):
            if event.number < since:
                break
            if event.stream == ask.stream:
                events.appendleft(NumberedEvent(event.number, event.data))
        return EventsShown(ask.service, ask.stream, since, count, ask.since < since, tuple(events))

    def add(self, entry: SlotEntry, now: int, turn: Turn) -> None:
        self._skip_to(entry.slot.number)
        self._count = entry.head.count
        self._leases = {gateway: leases for gateway, leases in self._leases.items() if leases}
        for event in (event for outcome in entry.outcomes for event in outcome.events):
            self._send(event, now, turn)
            self._events.append(event)
            self._bytes += EVENT_BYTES + len(event.data)
        while self._bytes > KEPT_BYTES:
            oldest = self._events.popleft()
            self._first, self._bytes = oldest.number + 1, self._bytes - EVENT_BYTES - len(oldest.data)

    def _send(self, event: StreamEvent, now: int, turn: Turn) -> None:
        for gateway, leases in self._leases.items():
            if (lease := leases.pop(event.stream, None)) and now < lease.until_ms:
                leases[event.stream] = _Lease(until := event.number + 1, lease.until_ms)
                events = (NumberedEvent(event.number, event.data),)
                shown = EventsShown(event.service, event.stream, lease.told_until, until, False, events)
                turn.send(gateway, shown, after_save=False)

    def _skip_to(self, count: int) -> None:
        """Reset if a state transfer has moved the member to `count`, so that it reports missed events as a gap."""
        if count != self._count:
            self._first = count
            self._count = count
            self._bytes = 0
            self._events.clear()
            self._leases.clear()
