"""Trace spans of jobs. Ids and sampling are derived from the job's id, so nodes agree on them without messages."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import NamedTuple

from quorate.crypto.digests import digest
from quorate.node.telemetry.meters import Meters, Reading

WAITING_MAX = 8_192  # the most spans that await export; further ones are dropped
ROOT = b"job"  # the key of a job's root span


class Span(NamedTuple):
    """A span. `key` identifies it within its job; for a member's span it is the member's id. `parent` is the key of the
    parent span, which another node may emit. `facts` are the span's attributes."""

    job: bytes
    key: bytes
    parent: bytes
    name: str
    began_ms: int
    ended_ms: int
    facts: Mapping[str, str] = {}
    has_failed: bool = False


def trace_id(job: bytes) -> bytes:
    return digest("trace", job)[:16]


def span_id(job: bytes, key: bytes) -> bytes:
    return digest("span", job, key)[:8]


class Telemetry(Meters):
    """A node's metrics and its spans that await export. One job in `one_in` is traced; 0 disables tracing."""

    def __init__(self, read: dict[str, Callable[[], Reading]]) -> None:
        super().__init__(read)
        self.one_in = 0
        self.spans: list[Span] = []

    def traces(self, job: bytes) -> bool:
        """Return whether the job is sampled. A lower rate samples a subset of the jobs that a higher rate does."""
        return self.one_in > 0 and int.from_bytes(trace_id(job)) * self.one_in < 1 << 128

    def add(self, spans: Iterable[Span]) -> None:
        self.spans += spans
        self.count("quorate_spans_lost_total", by=max(0, len(self.spans) - WAITING_MAX))
        del self.spans[WAITING_MAX:]
