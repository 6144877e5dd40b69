"""A batch follows the size of its pool, and repeats only the runs that have lost their providers."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from quorate.client.drafting.defaults import CONFIRM, QUORUM
from quorate.client.functions.pacer import Pacer, may_draw_again
from quorate.model.responses.views import DISAGREE
from quorate.model.units import DAY_MS, HOUR_MS


def pool(*slots, away=0):
    states = ["away"] * away + ["ready"] * len(slots)
    return [
        SimpleNamespace(node=f"{at:02x}" * 32, operator=f"o{at}", slots=count, state=states[at])
        for at, count in enumerate(slots)
    ]


def pacer(run_ms=HOUR_MS, proof=QUORUM, operators=6):
    return Pacer(proof, run_ms, [f"o{number}" for number in range(operators)])


def job(**facts):
    usual = {"job": "", "replicas": 4, "replied": 0, "away": 0, "ended": False, "round": 1, "state": "rejected"}
    return SimpleNamespace(
        **usual | {"proof": "quorum", "awaited": (), "error": "", "detail": "", "has_split_vote": False} | facts
    )


def test_the_window_has_seven_places_for_four_slots():
    assert pacer().count_room(pool(*[4] * 6), []) == 42 // 4
    assert pacer().count_room(pool(*[4] * 6), [job()] * 9) == 1
    assert pacer().count_room(pool(*[4] * 6), [job(replied=1, away=1)] * 9) == 6


def test_a_provider_that_claims_many_slots_counts_as_twice_the_median():
    assert pacer().count_room(pool(4, 4, 4, 4, 4, 1000), []) == 49 // 4


def test_fewer_runs_wait_if_one_may_take_a_day():
    assert pacer(DAY_MS).count_room(pool(*[4] * 6), []) == 35 // 4


def test_the_window_of_a_check_allows_for_a_lead_that_runs_alone():
    check = job(replicas=3)
    assert pacer(proof=CONFIRM).count_room(pool(*[4] * 6), []) == 42 / 1.5
    assert pacer(proof=CONFIRM).count_room(pool(*[4] * 6), [check] * 27) == 1
    assert pacer(proof=CONFIRM, operators=4).count_room(pool(*[4] * 4), [check] * 8) == 1, "three are asked at once"


def test_checks_that_wait_for_sleepers_leave_room_for_others():
    waiting = job(replicas=3, replied=1, awaited=("o0",))
    assert pacer(proof=CONFIRM).count_room(pool(*[4] * 6, away=2), [waiting] * 100) == 28 // 1.5


def test_only_the_slots_of_the_latest_quote_count():
    rules = pacer()
    rules.observe_quote(SimpleNamespace(offers=[SimpleNamespace(operator=f"o{number}") for number in range(4)]))
    assert rules.count_room(pool(*[4] * 6), []) == 28 // 4


@pytest.mark.parametrize(
    ("view", "redraws", "expected"),
    [
        (job(error="TransferTimeout"), 2, True),
        (job(error="TransferTimeout"), 3, False),
        (job(error="JobRejected"), 0, True),
        (job(error="JobRejected", has_split_vote=True), 0, False),
        (job(error="JobRejected", detail=DISAGREE), 0, False),
        (job(error="TransferTimeout", proof="confirm"), 0, False),
        (job(error="RunTimeout"), 0, False),
        (job(error="JobFailed"), 0, False),
        (job(error="MatchTimeout", round=0), 0, True),
        (job(error="JobCancelled", state="cancelled", round=0), 0, False),
    ],
)
def test_which_runs_get_a_fresh_draw(view, redraws, expected):
    assert may_draw_again(view, redraws) is expected
