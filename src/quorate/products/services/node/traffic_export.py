"""Adds the traffic of the owner's services to the metrics of the owner's node. Each scrape queries the members."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from functools import partial

from quorate.errors import NoNetwork, QuorateError
from quorate.hosting.keys import ServiceKey
from quorate.model.serialization.codec import decode, encode
from quorate.model.services.service import ServiceRecord
from quorate.model.services.service_traffic import (
    LATENCY_BOUNDS_MS,
    STATUS_CLASSES,
    TRAFFIC_MINUTES,
    AskTraffic,
    RequestCounts,
    TrafficExport,
    TrafficGrant,
    TrafficMinute,
    TrafficShown,
)
from quorate.model.units import DIGEST_BYTES, MINUTE_MS, Digest, NodeId
from quorate.node.loop.loop_turn import in_turn
from quorate.node.node import Node
from quorate.node.telemetry.meters import Metric, format_heading, format_histogram
from quorate.products.services.node.member_calls import MemberCalls
from quorate.products.services.node.record_cache import ServiceRecords
from quorate.products.services.rules.sealed_calls import answer_in, sealed_call
from quorate.products.services.rules.traffic import NO_REQUESTS, add_counts, merge_minutes

EXPORT_ROW = "service_traffic_export"
LEDGER_S, MEMBERS_S = 2.0, 3.0
"""Together they stay below the 10 s that Prometheus waits by default."""
REQUESTS, LATENCY = "quorate_service_requests_total", "quorate_service_latency_seconds"
MEMBERS, RESPONDING = "quorate_service_members", "quorate_service_members_responding"
COUNTING_SINCE = "quorate_service_counting_since_seconds"
SERVICE_METRICS = {
    REQUESTS: Metric("counter", "Requests of visitors that the members of a service have served."),
    LATENCY: Metric("histogram", "Time from the arrival of a request at a member until its response is ready."),
    MEMBERS: Metric("gauge", "Members of a service, with its read replicas."),
    RESPONDING: Metric("gauge", "Members that have reported their counts for this scrape."),
    COUNTING_SINCE: Metric("gauge", "Unix time at which a responding member last restarted or began to count."),
}


class _ExportedService:
    """Turns per-minute reports into counters that never decrease. `_reported` keeps each member's latest ones, even if
    it stops responding, and `_earlier_runs` those from before its restart. `_closed` sums the minutes before
    `_first_minute`, which are no longer reported."""

    def __init__(self, grant: TrafficGrant, first_minute: int) -> None:
        self.grant = grant
        self.record: ServiceRecord | None = None
        self.responses: list[TrafficShown] = []
        self._first_minute = first_minute
        self._reported: dict[tuple[int, NodeId], TrafficMinute] = {}
        self._earlier_runs: dict[int, TrafficMinute] = {}
        self._since_ms: dict[NodeId, int] = {}
        self._closed = TrafficMinute(0, NO_REQUESTS, NO_REQUESTS)

    def add_report(self, member: NodeId, shown: TrafficShown, now_minute: int) -> None:
        if self._since_ms.setdefault(member, shown.since_ms) != shown.since_ms:
            self._since_ms[member] = shown.since_ms
            before = [self._reported.pop(key) for key in list(self._reported) if key[1] == member]
            self._earlier_runs = merge_minutes((*self._earlier_runs.values(), *before))
        for one in shown.minutes:
            if self._first_minute <= one.minute <= now_minute + 1:
                self._reported[one.minute, member] = _keep_highest(self._reported.get((one.minute, member), one), one)

    def close_minutes(self, now_minute: int) -> None:
        first = self._first_minute = max(self._first_minute, now_minute - TRAFFIC_MINUTES)
        self._closed = _add_minutes([self._closed, *(one for one in self._merge() if one.minute < first)])
        self._reported = {key: one for key, one in self._reported.items() if one.minute >= first}
        self._earlier_runs = {minute: one for minute, one in self._earlier_runs.items() if minute >= first}

    def compute_total(self) -> TrafficMinute:
        return _add_minutes([self._closed, *self._merge()])

    def _merge(self) -> list[TrafficMinute]:
        return list(merge_minutes((*self._earlier_runs.values(), *self._reported.values())).values())


def _add_minutes(minutes: Sequence[TrafficMinute]) -> TrafficMinute:
    return TrafficMinute(0, add_counts(one.reads for one in minutes), add_counts(one.messages for one in minutes))


def _keep_highest(old: TrafficMinute, new: TrafficMinute) -> TrafficMinute:
    """Keep the higher of each count, because the responses to two scrapes can overtake each other."""

    def combine(one: RequestCounts, other: RequestCounts) -> RequestCounts:
        statuses = tuple(map(max, one.statuses, other.statuses))
        latencies = tuple(map(max, one.latencies, other.latencies))
        return RequestCounts(statuses, latencies, max(one.total_ms, other.total_ms))

    return TrafficMinute(new.minute, combine(old.reads, new.reads), combine(old.messages, new.messages))


class TrafficExporter:
    """Exports the metrics of the services whose owner has enabled that. Get it with `node.part`."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._records = node.part(ServiceRecords)
        self._calls = node.part(MemberCalls)
        self._services: dict[Digest, _ExportedService] = {}
        for _, row in node.ports.store.scan(EXPORT_ROW):
            if grant := (saved := decode(row, TrafficExport)).grant:
                # Prometheus may have seen a part of this minute before the restart, and would count it again.
                self._services[saved.service] = _ExportedService(grant, self._read_minute() + 1)
        node.telemetry.collectors.append(self.collect)

    def _read_minute(self) -> int:
        return self._node.ports.clock.now_ms() // MINUTE_MS

    async def change(self, export: TrafficExport) -> None:
        row = encode(export) if export.grant else None
        await in_turn(self._node.put, lambda turn: turn.save(EXPORT_ROW, export.service, row))
        if export.grant is None:
            self._services.pop(export.service, None)
        else:
            new = _ExportedService(export.grant, self._read_minute())
            self._services.setdefault(export.service, new).grant = export.grant

    async def collect(self, sees: Callable[[bytes], bool]) -> str:
        """Return the Prometheus text for the services whose owner is visible to the caller according to `sees`."""
        await asyncio.gather(*(self._refresh(service, one, sees) for service, one in self._services.items()))
        lines: dict[str, list[str]] = {name: [] for name in SERVICE_METRICS}
        for one in self._services.values():
            if one.record and sees(one.record.owner):
                for name, line in _format_service(one.record, one):
                    lines[name].append(line)
        parts = ((*format_heading(name, SERVICE_METRICS[name]), *found) for name, found in lines.items() if found)
        return "".join(f"{line}\n" for part in parts for line in part)

    async def _refresh(self, service: Digest, exported: _ExportedService, sees: Callable[[bytes], bool]) -> None:
        with suppress(NoNetwork, TimeoutError):  # the members that are known still respond without the ledger
            async with asyncio.timeout(LEDGER_S):
                exported.record = next(iter(await self._records.ask(service=service)), None)
        if (record := exported.record) is None or not sees(record.owner):
            return
        if record.status == "ended":
            await self.change(TrafficExport(service, None))
            return
        responses = await asyncio.gather(*map(partial(self._ask_member, service, exported), record.members))
        exported.responses = list(filter(None, responses))
        exported.close_minutes(self._read_minute())

    async def _ask_member(self, service: Digest, exported: _ExportedService, member: NodeId) -> TrafficShown | None:
        key = ServiceKey(exported.grant.secret)
        nonce = self._node.ports.entropy.draw(DIGEST_BYTES)
        call = sealed_call(key, service, member, nonce, AskTraffic(), exported.grant.permit)
        try:
            shown = answer_in(key, call, await self._calls.call(call, MEMBERS_S), TrafficShown)
        except QuorateError:
            return None
        exported.add_report(member, shown, self._read_minute())
        return shown


def _format_service(record: ServiceRecord, exported: _ExportedService) -> Iterator[tuple[str, str]]:
    """Yield each line with the name of its metric. The ledger allows only host names, so no label needs escaping."""
    service = f'service="{record.name}"'
    total = exported.compute_total()
    for kind, counts in (("read", total.reads), ("message", total.messages)):
        labels = f'{service},kind="{kind}"'
        for status, count in zip(STATUS_CLASSES, counts.statuses, strict=True):
            yield REQUESTS, f'{REQUESTS}{{{labels},status="{status}"}} {count}'
        for line in format_histogram(LATENCY, labels, LATENCY_BOUNDS_MS, counts.latencies, counts.total_ms):
            yield LATENCY, line
    yield MEMBERS, f"{MEMBERS}{{{service}}} {len(record.members)}"
    yield RESPONDING, f"{RESPONDING}{{{service}}} {len(exported.responses)}"
    if exported.responses:
        yield COUNTING_SINCE, f"{COUNTING_SINCE}{{{service}}} {max(one.since_ms for one in exported.responses) / 1000}"
