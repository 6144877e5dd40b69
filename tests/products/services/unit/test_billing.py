"""What a seat proposes and signs, and how many copies the load asks for."""

from __future__ import annotations

import random
from itertools import groupby
from typing import Any

import pytest
from msgspec.structs import replace
from tests.support.long_mode import FRESH
from tests.support.values import made

from quorate.hosting.head_chain import build_first_head
from quorate.model.services.service import NO_BILLS, ServiceRecord, ServiceSeat, ServiceTerms
from quorate.model.services.service_bill import MemberTally
from quorate.model.units import HOUR_MS, MIB
from quorate.products.services.rules.billing import LOOK_MS, OVERDUE_MS, BillWatch, LoadSample, recent, wanted_copies

MEMBERS: list[Any] = [bytes([number]) * 32 for number in range(12)]
SEATS = tuple(made(ServiceSeat, member=one) for one in MEMBERS)
OWN, LEADER, THERE, AWAY = MEMBERS[:4]
TERMS = ServiceTerms(0, 8, 10**9, ())
RECORD = made(
    ServiceRecord, seats=SEATS[:4], status="running", leader=LEADER, terms=TERMS, balance_micro=10**9, meter=NO_BILLS
)
HEAD = replace(build_first_head(RECORD.service), count=9, fuel=1_000, minutes=5)
STORED = 10 * MIB


def watched(until_ms: int, load: int = 0, watch: BillWatch | None = None, since_ms: int = 0) -> BillWatch:
    watch = watch or BillWatch(OWN, RECORD, 0)
    for now in range(since_ms + LOOK_MS, until_ms + 1, LOOK_MS):
        for member in (OWN, LEADER, THERE):
            watch.hear(member, MemberTally(RECORD.service, HEAD.count, load), now)
        watch.tick(now, HEAD.fuel)
    return watch


@pytest.mark.slow
@pytest.mark.parametrize(
    "lie",
    [
        {"number": 2},
        {"count": 10},
        {"fuel": 1_001},
        {"fuel": 999},
        {"minutes": 6},
        {"minutes": 0},
        {"until_ms": HOUR_MS + 60_000},
        {"until_ms": 0},
        {"stored_bytes": STORED + 1},
        {"stored_bytes": 0},
        {"missing": ()},
        {"missing": (THERE, AWAY)},
        {"copies": 1},
    ],
    ids=lambda lie: next(iter(lie)),
)
def test_a_seat_signs_only_what_it_has_seen(lie: dict[str, Any]) -> None:
    watch = watched(HOUR_MS)
    bill = watch.proposal(HEAD, STORED, HOUR_MS)
    assert (bill.missing, watch.why_unfair(bill, HEAD, STORED, HOUR_MS)) == ((AWAY,), "")
    assert watch.why_unfair(replace(bill, **lie), HEAD, STORED, HOUR_MS)


def test_a_seat_that_was_a_slot_ahead_at_the_end_signs_the_last_bill_however_late_it_comes() -> None:
    """The heads of an ended service never meet, and no seat signs for more than its own."""
    watch, ahead, late = watched(HOUR_MS), replace(HEAD, count=10, fuel=1_100), HOUR_MS + OVERDUE_MS
    watch.follow(replace(RECORD, status="ended"), HOUR_MS)
    for now in range(HOUR_MS, late + 1, LOOK_MS):
        watch.tick(now, ahead.fuel)
    bill = watch.proposal(HEAD, STORED, late)
    assert watch.why_unfair(bill, ahead, STORED, late) == ""
    assert watch.why_unfair(replace(bill, fuel=999), ahead, STORED, late)


def test_a_member_that_shows_itself_only_to_some_cannot_stop_the_bills() -> None:
    late = HOUR_MS + OVERDUE_MS
    assert not watched(HOUR_MS).is_own_turn(HOUR_MS)
    watch = watched(late)
    bill = watch.proposal(HEAD, STORED, late)
    assert (watch.is_own_turn(late), bill.missing, watch.why_unfair(bill, HEAD, STORED, late)) == (True, (), "")


def test_a_ledger_without_hosts_for_copies_is_not_asked_again_at_once() -> None:
    watch = watched(300_000, load=900)
    assert (watch.is_own_turn(300_000), watch.proposal(HEAD, STORED, 300_000).copies) == (True, 4)
    watch.follow(replace(RECORD, meter=replace(NO_BILLS, bills=1, until_ms=300_000)), 300_000)
    assert not watched(900_000, 900, watch, 300_000).is_own_turn(900_000)


def copies_under(demands: list[float], seats: int, terms: ServiceTerms = TERMS) -> list[int]:
    """The copies at each look, if the reads keep so many members busy."""
    record, samples, counts = replace(RECORD, seats=SEATS[:seats], terms=terms), list[LoadSample](), []
    for look, demand in enumerate(demands):
        samples = [*recent([*samples, LoadSample(look * LOOK_MS, min(1000, int(1000 * demand / len(record.members))))])]
        if (wanted := wanted_copies(record, samples)) != len(record.copies):
            record, samples = replace(record, copies=SEATS[4 : 4 + wanted]), []
        counts.append(wanted)
    return counts


@pytest.mark.parametrize("seats", [1, 4])
def test_a_load_that_rises_and_falls_adds_and_removes_copies_without_swinging(seats: int) -> None:
    chance = random.Random(FRESH)
    hill = [*(look / 30 for look in range(240)), *(8 - look / 30 for look in range(240)), *[0.0] * 60]
    counts = [count for count, _ in groupby(copies_under([one * chance.uniform(0.85, 1.15) for one in hill], seats))]
    top = counts.index(max(counts))
    assert (counts[0], counts[top] >= 6, counts[-1]) == (0, True, 0)
    assert counts == [*sorted(counts[:top]), *sorted(counts[top:], reverse=True)]


@pytest.mark.slow
def test_no_steady_load_swings_and_no_burst_or_lull_counts() -> None:
    for tenths in range(0, 100, 3):
        counts = copies_under([8.0] * 12 + [tenths / 10] * 120, seats=1)[12:]
        assert counts in (sorted(counts), sorted(counts, reverse=True))
    assert set(copies_under([4.0, 4.0, 0.0] * 50, seats=4)) == {0}
    assert set(copies_under([4.0] * 3 + ([0.0] * 19 + [4.0]) * 5, seats=4)[3:]) == {4}
    assert set(copies_under([9.0] * 40 + [0.0] * 40, 4, replace(TERMS, copies_min=1, copies_max=2))) == {1, 2}
