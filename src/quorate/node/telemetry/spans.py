"""Spans of jobs. Their ids and the choice of traced jobs follow from the job's id, so all nodes agree on them without a
word in any message."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import NamedTuple

from quorate.crypto.digests import digest
from quorate.node.telemetry.meters import Meters, Reading

WAITING_MAX = 8_192
ROOT = b"job"


class Span(NamedTuple):
    """`key` names the span within its job. `parent` is the key of another span, which another node may write. The place
    of a member has the member's id as its key."""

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
    """The metrics of a node, and the spans that wait for their export. It traces one job in `one_in`; 0 is none."""

    def __init__(self, read: dict[str, Callable[[], Reading]]) -> None:
        super().__init__(read)
        self.one_in = 0
        self.spans: list[Span] = []

    def traces(self, job: bytes) -> bool:
        """A node that traces fewer jobs traces a part of those that the others trace."""
        return self.one_in > 0 and int.from_bytes(trace_id(job)) * self.one_in < 1 << 128

    def add(self, spans: Iterable[Span]) -> None:
        self.spans += spans
        self.count("quorate_spans_lost_total", by=max(0, len(self.spans) - WAITING_MAX))
        del self.spans[WAITING_MAX:]
