"""Which member a gateway asks first, and what it believes of the members' outlooks. Times are in milliseconds."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from quorate.model.services.service import ServiceRecord
from quorate.model.services.service_reads import FULL_LOAD, OutlookShown
from quorate.model.units import Digest, NodeId

SILENCE_MS = 300
"""A gateway waits at least so long for one member before it also asks others."""
SILENCE_MS_MAX = 2_000
SLOW_FOR_MS, DOUBTED_FOR_MS, LIAR_FOR_MS = 5_000, 60_000, 24 * 3_600_000
SHOWN_FOR_MS = 5_000
CONTRADICTIONS_MAX = 3
CONTRADICTION_COUNTS_MS = 3_600_000
AVOIDED_FOR_MS = 600_000


@dataclass
class MemberGauge:
    """`asked` counts the gateway's own open questions. A member that is avoided is asked last, and one that is
    barred is not asked."""

    trip_ms: float | None = None
    asked: int = 0
    slow_until: int = 0
    barred_until: int = 0
    shown: OutlookShown | None = None
    shown_ms: int = 0
    avoided_until: int = 0
    contradicted_ms: tuple[int, ...] = ()

    def count_contradiction(self, now: int) -> bool:
        """Count a reply of a native app that the other members contradict. Return whether the member is now avoided.

        A visitor can make honest members differ, so this never bars a member: the service keeps all its readers."""
        recent = (one for one in self.contradicted_ms if now - one < CONTRADICTION_COUNTS_MS)
        self.contradicted_ms = (*recent, now)[-CONTRADICTIONS_MAX:]
        if len(self.contradicted_ms) < CONTRADICTIONS_MAX:
            return False
        self.avoided_until = now + AVOIDED_FOR_MS
        return True


class SiteVersion(NamedTuple):
    """`site` is the folder, or None for an app."""

    version: int
    site: Digest | None
    upload_bytes: int = 0
    run_ms: int = 0


def smoothed(before: float | None, sample: float) -> float:
    """One late answer must not move the readers, so a rise counts less than a fall."""
    return sample if before is None else before + (sample - before) / (2 if sample < before else 8)


def patience_ms(usual_ms: float) -> float:
    return min(SILENCE_MS_MAX, max(SILENCE_MS, 4 * usual_ms))


class MemberGauges(defaultdict[NodeId, MemberGauge]):
    """The members of one service. `work_ms` is what a read takes beside the way there and back."""

    def __init__(self) -> None:
        super().__init__(MemberGauge)
        self.work_ms = 1.0

    def ranked(self, members: Sequence[NodeId], absent: Collection[NodeId], now: int) -> list[NodeId]:
        """Who will probably answer first comes first. So reads spread when the nearest member has a queue."""

        def place(member: NodeId) -> tuple[bool, float]:
            gauge = self[member]
            waiting = gauge.asked + (gauge.shown.load / FULL_LOAD if gauge.shown else 0)
            trip_ms = SILENCE_MS if gauge.trip_ms is None else gauge.trip_ms
            is_last = member in absent or now < max(gauge.slow_until, gauge.avoided_until)
            return is_last, trip_ms + waiting * self.work_ms

        return sorted((member for member in members if now >= self[member].barred_until), key=place)

    def worked(self, member: NodeId, took_ms: int, queued: int) -> None:
        work_ms = max(1.0, (took_ms - (self[member].trip_ms or 0)) / (1 + queued))
        self.work_ms += (work_ms - self.work_ms) / 4

    def outlooks(self, record: ServiceRecord, now: int) -> list[OutlookShown]:
        """The newest first. Only seats count, because nothing limits how many copies lie."""
        gauges = sorted((self[seat.member] for seat in record.seats), key=lambda gauge: -gauge.shown_ms)
        return [gauge.shown for gauge in gauges if gauge.shown and now - gauge.shown_ms <= SHOWN_FOR_MS]


def confirmed_version(outlooks: Sequence[OutlookShown], liars_max: int) -> SiteVersion | None:
    """The newest that an honest member has among those who say it."""
    said = Counter(SiteVersion(one.version, one.site, one.upload_bytes, one.run_ms) for one in outlooks)
    return max((one for one, count in said.items() if count > liars_max), key=lambda one: one.version, default=None)


def confirmed_halt(outlooks: Sequence[OutlookShown], liars_max: int) -> str:
    """What enough members have said last. The others may not have answered yet."""
    said = Counter[str]()
    for outlook in outlooks:
        said[outlook.halted] += 1
        if said[outlook.halted] > liars_max:
            return outlook.halted
    return ""
