"""How many requests a service has served, how fast, and with which status. Each member counts; there is no vote."""

from __future__ import annotations

from typing import Annotated, Literal, TypeAlias

import msgspec

from quorate.model.serialization.codec import Part, Value
from quorate.model.services.service_release import OwnerPermit
from quorate.model.units import Bytes32, Count, Hash, Ms

TRAFFIC_MINUTES = 60
STATUS_CLASSES = ("2xx", "3xx", "4xx", "5xx", "undone")
"""A message that was rolled back counts only as `undone`, although its status is 503."""
LATENCY_BOUNDS_MS: tuple[int, ...] = (
    *(step * 10**power for power in range(4) for step in (1, 2, 3, 5, 7)),
    10_000,
    20_000,
    30_000,
)
BUCKETS = len(LATENCY_BOUNDS_MS) + 1

ByStatus: TypeAlias = Annotated[
    tuple[Count, ...], msgspec.Meta(min_length=len(STATUS_CLASSES), max_length=len(STATUS_CLASSES))
]
ByLatency: TypeAlias = Annotated[tuple[Count, ...], msgspec.Meta(min_length=BUCKETS, max_length=BUCKETS)]
CountingStart: TypeAlias = Literal["opened", "restarted", "joined"]


class RequestCounts(Part, frozen=True):
    """Request counts by `STATUS_CLASSES`, and a histogram of the timed requests by `LATENCY_BOUNDS_MS`, whose last
    bucket has no bound. `total_ms` is the sum of the times."""

    statuses: ByStatus
    latencies: ByLatency
    total_ms: Count


class TrafficMinute(Part, frozen=True):
    """One member's counts for one minute since 1970: the reads that it ran, and all visitors' messages. It measures the
    latency of messages only while it is the leader."""

    minute: Count
    reads: RequestCounts
    messages: RequestCounts


class AskTraffic(Value, frozen=True, tag="ask_traffic"):
    """The owner's sealed request for the counts. No other request may be sealed with the key of a `TrafficGrant`."""

    first_protocol = 11


class TrafficShown(Value, frozen=True, tag="traffic_shown"):
    """The recent minutes that had requests. The member has counted since `since_ms`, and `start` is what happened then.
    `is_site` means that the service is now a static site, whose requests reach no member."""

    first_protocol = 11

    start: CountingStart
    since_ms: Ms
    is_site: bool
    minutes: Annotated[tuple[TrafficMinute, ...], msgspec.Meta(max_length=TRAFFIC_MINUTES)]


class ReadWithdrawn(Value, frozen=True, tag="read_withdrawn"):
    """A notice that the gateway used another member's response to this read, so the receiver must not count it."""

    first_protocol = 11

    service: Hash
    nonce: Bytes32


class TrafficGrant(Part, frozen=True):
    """A key and a permit with which a node can send `AskTraffic`, and nothing else."""

    secret: Bytes32
    permit: OwnerPermit


class TrafficExport(Value, frozen=True, tag="traffic_export"):
    """Asks the owner's node to add this service's traffic to its metrics, or without a `grant` to stop doing so."""

    first_protocol = 11

    service: Hash
    grant: TrafficGrant | None
