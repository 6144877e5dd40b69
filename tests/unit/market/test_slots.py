"""The rules of reservations, and how a provider shares its slots."""

from __future__ import annotations

from random import Random

import pytest

from quorate.errors import InvalidField, ReservationInPast
from quorate.market.reservations import count_peak_reserved, due_minutes, require_bookable, total_micro
from quorate.market.slots import SlotUser, free_for, moves
from quorate.model.buying import Hold
from quorate.model.units import MINUTE_MS


def kept(from_min: int, until_min: int, machines: int = 1) -> Hold:
    return Hold(kind="reserved", from_ms=from_min * MINUTE_MS, until_ms=until_min * MINUTE_MS, machines=machines)


def job(name: str, slots: int = 0, minutes: int = 1, elements: int = 1) -> SlotUser:
    """The first letter of the name says whether it is firm, stoppable or reserved."""
    return SlotUser(name.encode(), name[0] == "s", b"r" * (name[0] == "r"), elements, minutes * MINUTE_MS, slots)


def test_the_most_kept_machines_are_those_of_looking_at_every_minute() -> None:
    dice = Random(1)
    for _ in range(300):
        holds = [kept(at := dice.randrange(20), at + dice.randint(1, 9), dice.randint(1, 3)) for _ in range(5)]
        start, end = sorted(dice.sample(range(30), 2))
        each = (sum(h.machines for h in holds if h.from_ms <= m * MINUTE_MS < h.until_ms) for m in range(start, end))
        assert count_peak_reserved(holds, start * MINUTE_MS, end * MINUTE_MS) == max(each)


@pytest.mark.parametrize(
    ("hold", "error", "text"),
    [
        (kept(90, 200), ReservationInPast, "from: the reservation's time passed 10 min ago"),
        (kept(10, 20), ReservationInPast, "until: the reservation's time passed 80 min ago"),
        (kept(120, 110), InvalidField, "until"),
        (kept(100, 2_000), InvalidField, "until"),
        (kept(3_000, 3_010), InvalidField, "from"),
        (kept(100, 110, 0), InvalidField, "machines"),
    ],
)
def test_a_reservation_that_nobody_could_keep_is_refused(hold: Hold, error: type[Exception], text: str) -> None:
    with pytest.raises(error, match=text):
        require_bookable(hold, 100 * MINUTE_MS)


def test_ten_minutes_are_due_ahead_and_never_more_than_all() -> None:
    hold = kept(100, 130, 2)
    assert [due_minutes(hold, at * MINUTE_MS) for at in (0, 100, 101, 119, 120, 500)] == [10, 10, 11, 29, 30, 30]
    assert total_micro(hold, 7) == 30 * 2 * 7


def test_the_newest_stoppable_job_gives_way_to_a_firm_one() -> None:
    found = moves(2, {}, [job("s1", 1), job("s2", 1), job("f", 1), job("s3")], 0, drains=False)
    assert (found.start, found.stop) == ({}, {b"s2": "needed"})
    assert moves(2, {}, [job("s1", 1)], 0, drains=True).stop == {b"s1": "draining"}


def test_idle_reserved_machines_are_kept_against_stoppable_and_firm_jobs() -> None:
    both, at = {b"r": kept(10, 20, 2)}, 10 * MINUTE_MS
    found = moves(3, both, [job("f1"), job("f2"), job("s"), job("r1", elements=9), job("r2")], at, drains=False)
    assert found.start == {b"f1": 1, b"r1": 2}
    assert moves(2, both, [job("s", 1)], at - 29_000, drains=False).stop == {b"s": "needed"}
    assert not moves(2, both, [job("s", 1)], at - 31_000, drains=False).stop
    early = moves(2, both, [job("f-long", minutes=11), job("f-short"), job("r")], 0, drains=False)
    assert (early.start, set(early.refuse)) == ({b"f-short": 1}, {b"f-long"})


def test_machines_of_a_firm_job_cannot_be_reserved_before_its_run_limit() -> None:
    jobs = [job("f", 1, minutes=30), job("s", 1)]
    assert [free_for(3, {b"r": kept(25, 35)}, jobs, kept(at, at + 10), 0) for at in (0, 20, 30, 40)] == [2, 1, 2, 3]
