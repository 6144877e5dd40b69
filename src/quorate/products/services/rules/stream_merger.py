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
class _Report:
    since: int  # one member's report covers the messages in `range(since, until)`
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
        self.told: dict[NodeId, _Report] = {}
        self._liars_max = liars_max

    def wanted_of(self, member: NodeId) -> int:
        return max(self.count, self.told[member].until if member in self.told else 0)

    def take(self, member: NodeId, shown: EventsShown) -> bool:
        """Add a member's report. Return False if it leaves a gap, unless it `is_cut`: the member lost those events."""
        wanted = self.wanted_of(member)
        if shown.since > wanted and not shown.is_cut:
            return False
        if shown.since > wanted or member not in self.told:
            self.told[member] = _Report(shown.since, shown.since)
        report = self.told[member]
        if report.size_bytes > AHEAD_BYTES_MAX:
            return True
        wanted = max(wanted, shown.since)
        for event in shown.events:
            if wanted <= event.number < shown.until:
                report.events.append(event)
                report.size_bytes += EVENT_BYTES + len(event.data)
                wanted = event.number + 1
        report.until = max(report.until, shown.until)
        return True

    @property
    def reached(self) -> int | None:
        """A message count that at least one honest member has reached."""
        ends = sorted((report.until for report in self.told.values()), reverse=True)
        return ends[self._liars_max] if len(ends) > self._liars_max else None

    def skip_lost(self) -> bool:
        """Skip to the first message whose events enough members still have. Return whether any were skipped."""
        if (reached := self.reached) is None:
            return False
        start = min(reached, sorted(report.since for report in self.told.values())[self._liars_max])
        was, self.count = self.count, max(self.count, start)
        return self.count > was

    def agreed(self) -> Iterator[NumberedEvent]:
        """Yield the events that have become decided."""
        while len(reports := self._list_covering()) > self._liars_max:
            quiet_until = sorted((report.quiet_until for report in reports), reverse=True)[self._liars_max]
            if quiet_until > self.count:
                self.count = quiet_until
                continue
            votes = Counter(report.events[0] for report in reports if report.quiet_until == self.count)
            event, count = votes.most_common(1)[0]
            if count <= self._liars_max:
                return
            self.count += 1
            yield event

    def _list_covering(self) -> list[_Report]:
        for report in self.told.values():
            while report.events and report.events[0].number < self.count:
                report.size_bytes -= EVENT_BYTES + len(report.events.popleft().data)
        return [report for report in self.told.values() if report.since <= self.count < report.until]
