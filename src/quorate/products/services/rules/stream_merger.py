"""Merges the members' event streams. A proof cannot show that no event was omitted, so a gateway accepts an event, or a
range without events, once enough voting replicas report it to include an honest one. No leader is involved."""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Iterator
from dataclasses import dataclass, field

from quorate.model.services.service_reads import EventsShown, NumberedEvent
from quorate.model.units import MIB, NodeId

EVENT_BYTES = 128
"""The overhead that is counted for each event, in addition to its data."""
AHEAD_BYTES_MAX = MIB
"""The most undecided data that is buffered for one member. Its further reports are ignored."""


@dataclass
class _Told:
    since: int
    until: int
    events: deque[NumberedEvent] = field(default_factory=deque)
    size_bytes: int = 0

    @property
    def quiet_until(self) -> int:
        return self.events[0].number if self.events else self.until


class StreamMerger:
    """Merges one stream. `told` has each member's report, and all events before message `count` are decided."""

    def __init__(self, liars_max: int) -> None:
        self.count = 0
        self.told: dict[NodeId, _Told] = {}
        self._liars_max = liars_max

    def wanted_of(self, member: NodeId) -> int:
        return max(self.count, self.told[member].until if member in self.told else 0)

    def take(self, member: NodeId, shown: EventsShown) -> bool:
        """Add a member's report. Return False if it leaves a gap after that member's previous report."""
        wanted = self.wanted_of(member)
        if shown.since > wanted and not shown.is_cut:
            return False
        if shown.since > wanted or member not in self.told:
            self.told[member] = _Told(shown.since, shown.since)
        told = self.told[member]
        if told.size_bytes > AHEAD_BYTES_MAX:
            return True
        wanted = max(wanted, shown.since)
        for event in shown.events:
            if wanted <= event.number < shown.until:
                told.events.append(event)
                told.size_bytes += EVENT_BYTES + len(event.data)
                wanted = event.number + 1
        told.until = max(told.until, shown.until)
        return True

    @property
    def reached(self) -> int | None:
        """A message count that at least one honest member has reached."""
        ends = sorted((told.until for told in self.told.values()), reverse=True)
        return ends[self._liars_max] if len(ends) > self._liars_max else None

    def skip_lost(self) -> bool:
        """Skip to the first message whose events enough members still have. Return whether any were skipped."""
        if (reached := self.reached) is None:
            return False
        start = min(reached, sorted(told.since for told in self.told.values())[self._liars_max])
        was, self.count = self.count, max(self.count, start)
        return self.count > was

    def agreed(self) -> Iterator[NumberedEvent]:
        """Yield the events that have become decided."""
        while len(tellers := self._tellers()) > self._liars_max:
            quiet_until = sorted((told.quiet_until for told in tellers), reverse=True)[self._liars_max]
            if quiet_until > self.count:
                self.count = quiet_until
                continue
            said = Counter(told.events[0] for told in tellers if told.quiet_until == self.count)
            event, count = said.most_common(1)[0]
            if count <= self._liars_max:
                return
            self.count += 1
            yield event

    def _tellers(self) -> list[_Told]:
        for told in self.told.values():
            while told.events and told.events[0].number < self.count:
                told.size_bytes -= EVENT_BYTES + len(told.events.popleft().data)
        return [told for told in self.told.values() if told.since <= self.count < told.until]
