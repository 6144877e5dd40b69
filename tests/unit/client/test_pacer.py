"""A batch follows the size of its pool, and repeats only the runs that have lost their providers."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from quorate import errors
from quorate.client.functions.pacer import Pacer
from quorate.market.matching import Removal
from quorate.model.responses.views import DISAGREE
from quorate.model.units import DAY_MS, HOUR_MS


def pool(*slots, away=0):
    states = ["away"] * away + ["ready"] * len(slots)
    return [
        SimpleNamespace(node=f"{at:02x}" * 32, operator=f"o{at}", slots=count, state=states[at])
        for at, count in enumerate(slots)
    ]


def quote(numbers, rule="experience"):
    removed = [Removal(bytes([number] * 32), rule, "is left out").line for number in range(12) if number not in numbers]
    return SimpleNamespace(offers=[SimpleNamespace(operator=f"o{number}") for number in numbers], removed=removed)


def pacer(run_ms=HOUR_MS):
    return Pacer([f"o{number}" for number in range(6)], 4, 4, run_ms)


def job(**facts):
    usual = {"job": "", "replicas": 4, "replied": 0, "away": 0, "ended": False, "round": 1, "state": "rejected"}
    return SimpleNamespace(**usual | {"error": "", "detail": "", "has_split_vote": False} | facts)


def test_the_window_has_seven_places_for_four_slots():
    assert pacer().count_room(pool(*[4] * 6), []) == 42 // 4
    assert pacer().count_room(pool(*[4] * 6), [job()] * 9) == 1
    assert pacer().count_room(pool(*[4] * 6), [job(replied=1, away=1)] * 9) == 6


def test_a_provider_that_claims_many_slots_counts_as_twice_the_median():
    assert pacer().count_room(pool(4, 4, 4, 4, 4, 1000), []) == 49 // 4


def test_fewer_runs_wait_if_one_may_take_a_day():
    assert pacer(DAY_MS).count_room(pool(*[4] * 6), []) == 35 // 4


def test_nothing_starts_while_the_pool_is_too_thin_for_the_quoted_odds():
    rules = pacer()
    assert rules.count_room(pool(*[4] * 6, away=3), []) == 0
    assert rules.shortage == "only 3 operators are online, and the quoted odds need 4"
    assert (rules.count_room(pool(*[4] * 6, away=2), []), rules.shortage) == (7, "")


def test_an_operator_that_is_excluded_does_not_make_up_for_an_absent_one():
    rules = Pacer([f"o{number}" for number in range(12)], 8, 4, HOUR_MS)
    assert rules.count_room(pool(*[4] * 12, away=4), [])
    rules.observe_quote(quote(range(4, 12)))
    with pytest.raises(errors.CohortTooLarge, match="only 7 operators can be drawn, and the quoted odds need 8"):
        rules.observe_quote(quote(range(5, 12)))
    rules.count_room(pool(*[4] * 12), [])
    rules.observe_quote(quote(range(7, 12)))  # nobody is absent, so waiting would not help


@pytest.mark.parametrize(("rule", "error"), [("price", errors.UnaffordableJob), ("bond", errors.CohortTooLarge)])
def test_operators_that_are_left_out_for_another_reason_count_as_absent(rule, error):
    rules = Pacer([f"o{number}" for number in range(12)], 8, 4, HOUR_MS)
    assert rules.count_room(pool(*[4] * 12), [])
    with pytest.raises(error, match="only 4 operators can be drawn, and the quoted odds need 8"):
        rules.observe_quote(quote(range(4), rule))


@pytest.mark.parametrize(
    ("view", "redraws", "expected"),
    [
        (job(error="TransferTimeout"), 2, True),
        (job(error="TransferTimeout"), 3, False),
        (job(error="JobRejected"), 0, True),
        (job(error="JobRejected", has_split_vote=True), 0, False),
        (job(error="JobRejected", detail=DISAGREE), 0, False),
        (job(error="RunTimeout"), 0, False),
        (job(error="JobFailed"), 0, False),
        (job(error="MatchTimeout", round=0), 0, True),
        (job(error="JobCancelled", state="cancelled", round=0), 0, False),
    ],
)
def test_which_runs_get_a_fresh_draw(view, redraws, expected):
    assert pacer().may_draw_again(view, redraws) is expected
