"""A batch follows the size of its pool, and repeats only the runs that have lost their providers."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from quorate import errors
from quorate.client.batches.operator_pool import OperatorPool, was_held
from quorate.client.functions.pacer import Pacer
from quorate.jobs.requester.state import GAVE_UP, LATE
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
    return Pacer(OperatorPool([f"o{number}" for number in range(6)], 4), 4, run_ms)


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
    assert rules.pool.shortage == "only 3 operators are online, and the quoted odds need 4"
    assert (rules.count_room(pool(*[4] * 6, away=2), []), rules.pool.shortage) == (7, "")


def test_an_operator_that_is_excluded_does_not_make_up_for_an_absent_one():
    rules = Pacer(OperatorPool([f"o{number}" for number in range(12)], 8), 4, HOUR_MS)
    assert rules.count_room(pool(*[4] * 12, away=4), [])
    rules.pool.observe_quote(quote(range(4, 12)))
    with pytest.raises(errors.CohortTooLarge, match="only 7 operators can be drawn, and the quoted odds need 8"):
        rules.pool.observe_quote(quote(range(5, 12)))
    rules.count_room(pool(*[4] * 12), [])
    rules.pool.observe_quote(quote(range(7, 12)))  # nobody is absent, so waiting would not help


@pytest.mark.parametrize(("rule", "error"), [("price", errors.UnaffordableJob), ("bond", errors.CohortTooLarge)])
def test_operators_that_are_left_out_for_another_reason_count_as_absent(rule, error):
    rules = Pacer(OperatorPool([f"o{number}" for number in range(12)], 8), 4, HOUR_MS)
    assert rules.count_room(pool(*[4] * 12), [])
    with pytest.raises(error, match="only 4 operators can be drawn, and the quoted odds need 8"):
        rules.pool.observe_quote(quote(range(4), rule))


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


def explain(*said):
    """Return the explanation of a job in whose second round operator `n` has said `said[n]`."""
    members = [SimpleNamespace(node=f"n{at}", round=2, said=word) for at, word in enumerate(said)]
    members.append(SimpleNamespace(node="n11", round=1, said="ack"))
    ranking = [SimpleNamespace(node=f"n{at}", operator=f"o{at}") for at in range(12)]
    return SimpleNamespace(round=2, members=members, ranking=ranking)


def test_only_members_that_never_started_have_held_a_job():
    operators = OperatorPool([], 0)
    operators.observe_held_job(explain("commit", "ack", "started", GAVE_UP, "nothing", LATE))
    assert operators.holders == ("o1", "o3", "o4")


@pytest.mark.parametrize(
    ("error", "hours", "expected"),
    [
        ("TransferTimeout", 24, True),
        ("TransferTimeout", 18, True),
        ("TransferTimeout", 1, False),
        ("RunTimeout", 24, False),
    ],
)
def test_a_short_wait_or_a_long_run_is_not_held_against_anybody(error, hours, expected):
    assert was_held(job(error=error, elapsed_ms=hours * HOUR_MS)) is expected


def test_the_latest_holders_are_left_out_but_two_thirds_remain():
    operators = OperatorPool([f"o{number}" for number in range(12)], 8, holders=["o5", "o6", "o7", "o1"])
    operators.observe_held_job(explain("ack", "ack", "commit", "commit"))
    operators.observe_quote(quote(range(12)))
    assert operators.list_left_out() == ["o0", "o1", "o5", "o6"]
    operators.observe_quote(quote(range(1, 11), "unreachable"))
    assert operators.list_left_out() == ["o1", "o5"]
    operators.observe_quote(quote(range(8), "unreachable"))
    assert operators.list_left_out() == []
