"""Counts requests, combines the counts of members so that each request counts once, and estimates percentiles."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable
from dataclasses import dataclass, field
from operator import add

from quorate.hosting.keys import ServiceKey
from quorate.model.services.service_traffic import (
    BUCKETS,
    LATENCY_BOUNDS_MS,
    STATUS_CLASSES,
    RequestCounts,
    TrafficMinute,
)
from quorate.model.services.web import WebReply
from quorate.model.units import Digest, NodeId
from quorate.products.services.rules.slot_execution import UNDONE_HEADER

SERVER_ERROR, UNDONE = STATUS_CLASSES.index("5xx"), STATUS_CLASSES.index("undone")
NO_REQUESTS = RequestCounts((0,) * len(STATUS_CLASSES), (0,) * BUCKETS, 0)


@dataclass
class RequestCounter:
    """The mutable form of `RequestCounts`."""

    statuses: list[int] = field(default_factory=lambda: list(NO_REQUESTS.statuses))  # a count for each status class
    latencies: list[int] = field(default_factory=lambda: list(NO_REQUESTS.latencies))  # see `LATENCY_BOUNDS_MS`
    total_ms: int = 0

    def count(self, status_class: int, took_ms: int | None) -> None:
        self.statuses[status_class] += 1
        if took_ms is not None:
            self.latencies[bisect_left(LATENCY_BOUNDS_MS, took_ms)] += 1
            self.total_ms += took_ms

    def freeze(self) -> RequestCounts:
        return RequestCounts(tuple(self.statuses), tuple(self.latencies), self.total_ms)


def classify_reply(reply: WebReply) -> int:
    if reply.status >= 500 and UNDONE_HEADER in reply.headers:
        return UNDONE
    return min(SERVER_ERROR, max(0, reply.status // 100 - 2))


def add_counts(parts: Iterable[RequestCounts]) -> RequestCounts:
    total = NO_REQUESTS
    for part in parts:
        statuses = tuple(map(add, total.statuses, part.statuses))
        latencies = tuple(map(add, total.latencies, part.latencies))
        total = RequestCounts(statuses, latencies, total.total_ms + part.total_ms)
    return total


def merge_minutes(minutes: Iterable[TrafficMinute]) -> dict[int, TrafficMinute]:
    """Combine members' counts by minute. Reads and latencies are added, as only one member records each.

    All members count every message (a write), so the maximum is used, which survives the loss of a member.
    """
    merged: dict[int, TrafficMinute] = {}
    for one in minutes:
        known = merged.get(one.minute) or TrafficMinute(one.minute, NO_REQUESTS, NO_REQUESTS)
        timed = add_counts((known.messages, one.messages))
        statuses = tuple(map(max, known.messages.statuses, one.messages.statuses))
        messages = RequestCounts(statuses, timed.latencies, timed.total_ms)
        merged[one.minute] = TrafficMinute(one.minute, add_counts((known.reads, one.reads)), messages)
    return merged


def estimate_percentile_ms(counts: RequestCounts, percent: int) -> int | None:
    """Interpolate within a bucket, as `histogram_quantile` of Prometheus does, and round up to a millisecond."""
    rank = percent * sum(counts.latencies)
    if not rank:
        return None
    for low, high, count in zip((0, *LATENCY_BOUNDS_MS), LATENCY_BOUNDS_MS, counts.latencies, strict=False):
        if rank <= 100 * count:
            return low - (low - high) * rank // (100 * count)
        rank -= 100 * count
    return LATENCY_BOUNDS_MS[-1]


def derive_traffic_secret(key: ServiceKey, node: NodeId) -> Digest:
    """Derive the secret with which `node` queries the traffic. It reveals nothing about the service's key."""
    return key.keyed("traffic key", node)
