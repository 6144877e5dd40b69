"""The autoscaler: how many read replicas the load of a service asks for (docs/adr/services.md).

The load is how busy its members are with reads, on average. Each change aims at a load of 50 %. That is far from both
marks, so the number does not swing.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from quorate.model.service import ServiceRecord

UP_PER_MILLE, UP_MS = 700, 30_000
DOWN_PER_MILLE, DOWN_MS = 300, 300_000
AIM_PER_MILLE = 500


class LoadSample(NamedTuple):
    time_ms: int
    per_mille: int


def wanted_copies(record: ServiceRecord, samples: Sequence[LoadSample]) -> int:
    """`samples` are those since the members last changed, the oldest first."""
    seats, copies = len(record.seats), len(record.copies)
    lately, long = _last(samples, UP_MS), _last(samples, DOWN_MS)
    if lately and min(lately) >= UP_PER_MILLE:
        copies = _readers_for(min(lately), seats + copies) - seats
    elif long and max(long) < DOWN_PER_MILLE:
        copies = min(copies - 1, _readers_for(max(long), seats + copies) - seats)
    return min(max(copies, record.terms.copies_min), record.terms.copies_max)


def recent(samples: Sequence[LoadSample], span_ms: int = DOWN_MS) -> Sequence[LoadSample]:
    """The fewest of the newest samples that cover the span, or all."""
    old = sum(sample.time_ms <= samples[-1].time_ms - span_ms for sample in samples)
    return samples[max(0, old - 1) :]


def _last(samples: Sequence[LoadSample], span_ms: int) -> list[int]:
    """The loads of the span. There are none until the samples cover all of it."""
    found = recent(samples, span_ms)
    return [sample.per_mille for sample in found] if found and found[-1].time_ms - found[0].time_ms >= span_ms else []


def _readers_for(per_mille: int, readers: int) -> int:
    return -(-per_mille * readers // AIM_PER_MILLE)
