"""How many requests a service has served, how fast, and with which status. Members count, and nobody votes on it."""

from __future__ import annotations

from typing import Annotated, Literal, TypeAlias

import msgspec

from quorate.model.serialization.codec import Part, Value
from quorate.model.services.service_release import OwnerPermit
from quorate.model.units import Bytes32, Count, Hash, Ms

TRAFFIC_MINUTES = 60
STATUS_CLASSES = ("2xx", "3xx", "4xx", "5xx", "undone")
"""An undone message is only in the last class, although its status is 503."""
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
    """Requests by `STATUS_CLASSES`, and those that were timed by `LATENCY_BOUNDS_MS`. The last bucket has no bound.
    `total_ms` is the sum of the times."""

    statuses: ByStatus
    latencies: ByLatency
    total_ms: Count


class TrafficMinute(Part, frozen=True):
    """A member counts the reads that it has run, and all messages of visitors. It times messages only as the leader.
    `minute` counts from 1970."""

    minute: Count
    reads: RequestCounts
    messages: RequestCounts


class AskTraffic(Value, frozen=True, tag="ask_traffic"):
    """A sealed question of the owner. It is the only one that may also be sealed with the key of a `TrafficGrant`."""

    first_protocol = 11


class TrafficShown(Value, frozen=True, tag="traffic_shown"):
    """The recent minutes that had requests. The member has counted since `since_ms`, and `start` says why.
    `is_site` says that the service is a static site now, whose requests reach no member."""

    first_protocol = 11

    start: CountingStart
    since_ms: Ms
    is_site: bool
    minutes: Annotated[tuple[TrafficMinute, ...], msgspec.Meta(max_length=TRAFFIC_MINUTES)]


class ReadWithdrawn(Value, frozen=True, tag="read_withdrawn"):
    """The gateway has used the response of another member to this read, so the receiver does not count it."""

    first_protocol = 11

    service: Hash
    nonce: Bytes32


class TrafficGrant(Part, frozen=True):
    """A key and a permit with which a node can ask `AskTraffic`, and nothing else."""

    secret: Bytes32
    permit: OwnerPermit


class TrafficExport(Value, frozen=True, tag="traffic_export"):
    """The owner's node adds the traffic of this service to its metrics. Without a `grant`, it stops doing so."""

    first_protocol = 11

    service: Hash
    grant: TrafficGrant | None
