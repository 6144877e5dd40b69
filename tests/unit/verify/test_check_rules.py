"""When the result of a check stands, whom it asks, and whom its user distrusts afterwards."""

from __future__ import annotations

from fractions import Fraction
from itertools import combinations, permutations
from random import Random

import pytest
from msgspec.structs import replace
from tests.support.long_mode import seeds

from quorate.verify.check import user_checks
from quorate.verify.check.asking import choose_operators
from quorate.verify.check.counting import Check, Claim, find_prefix, judge
from quorate.verify.check.odds import compute_odds
from quorate.verify.check.user_checks import DISTRUST_CHECKS, UserChecks

POOL = "abcdefghijkl"
CLAIMS = {"+": Claim(b"one"), "-": Claim(b"other"), "t": Claim(b"timeout", is_cut_short=True)}


def check_of(marks, pool=POOL, **fields):
    """The first of the pool leads, and the rest is the order. A dot is silence, and a digit a result of its own."""
    claims = {
        one: CLAIMS.get(mark, Claim(mark.encode())) for one, mark in zip(pool, marks, strict=False) if mark != "."
    }
    return Check(lead=pool[0], order=tuple(pool[1:]), claims=claims, **fields)


def begun(*checks):
    state = UserChecks()
    for number, check in enumerate(checks):
        state = user_checks.record(state, bytes([number]), check)
    return state


@pytest.mark.parametrize(
    ("marks", "fields", "way"),
    [
        ("++", {}, None),
        ("+++", {}, "order"),
        ("+.++", {}, None),
        ("+.+++", {}, "order"),
        ("+t+++", {}, "order"),
        ("+++-", {}, None),
        ("ttt", {}, "order"),
        ("ttt+", {}, None),
        ("+.....+++++", {}, None),
        ("+.....++++++", {}, "majority"),
        ("-+++++++", {}, "majority"),
        ("+ttttttt++++", {}, "scattered"),
        ("+..ttttttttt", {}, None),
        ("+12345", {}, None),
        ("+123456", {}, "scattered"),
        ("+++", {"distrusted": frozenset("a")}, None),
        ("++++", {"distrusted": frozenset("b")}, None),
        ("+++++++", {"distrusted": frozenset(POOL)}, "majority"),
        ("++", {"copies": 2}, "order"),
        ("+++++++", {"copies": 8}, None),
        ("+.+.+", {"pool": "abcde"}, "majority"),
        ("++", {"pool": "abc"}, None),
        ("++", {"pool": "ab"}, "majority"),
    ],
)
def test_a_result_stands_by_the_order_or_by_a_majority(marks, fields, way):
    verdict = judge(check_of(marks, **fields))
    assert (verdict and verdict.way) == way


def test_over_a_third_suffice_in_a_thin_pool_while_nobody_differs():
    assert [judge(check_of("+.......++++", allows_thin_pool=is_thin)) is None for is_thin in (False, True)] == [
        True,
        False,
    ]
    assert judge(check_of("+......-++++", allows_thin_pool=True)) is None


def test_places_count_only_once_the_order_is_drawn():
    assert judge(check_of("+++", is_drawn=False)) is None


@pytest.mark.parametrize(
    ("marks", "asleep", "expected", "pace", "asked"),
    [
        ("+", "", "", "prompt", "bc"),
        ("+", "", "bc", "prompt", ""),
        ("+", "b", "", "prompt", "cde"),
        ("+", "b", "", "patient", "c"),
        ("+++", "", "", "urgent", "defg"),
        ("+", "bcdef", "", "prompt", "ghijkl"),
        ("+", "bcdefgh", "", "prompt", ""),
        ("++-", "", "d", "prompt", "efgh"),
    ],
)
def test_no_more_operators_are_asked_than_the_verdict_needs(marks, asleep, expected, pace, asked):
    available = set(POOL) - {*asleep, *expected}
    assert "".join(choose_operators(check_of(marks), available, expected, asleep, pace)) == asked


@pytest.mark.parametrize("seed", seeds(5))
def test_a_true_result_stands_whenever_a_majority_is_awake_and_honest(seed):
    dice = Random(seed)
    for _ in range(300):
        pool = POOL[: dice.randint(2, 12)]
        honest = dice.sample(pool, len(pool) // 2 + 1 if len(pool) > 3 else len(pool))
        marks = {one: "+" if one in honest else dice.choice("t.12") for one in pool}
        marks["a"] = marks["a"].replace(".", "-")
        said = check_of("".join(marks.values()), pool).claims
        check = check_of(marks["a"], pool, distrusted=frozenset(dice.sample(pool, dice.randint(0, 2))))
        available = set(pool)
        while not (verdict := judge(check)):
            asked = choose_operators(check, available, ())
            assert asked
            available -= set(asked)
            for one in said.keys() & asked:
                check = replace(check, claims={**check.claims, one: said[one]})
        assert verdict.claim == CLAIMS["+"] or (verdict.way == "order" and "a" not in honest)


@pytest.mark.parametrize(
    ("marks", "distrusted"),
    [("+++", ""), ("+t+++", "b"), ("+-t++++++", "bc"), ("--+++++++", "ab"), ("t+++++++", "a"), ("+123456", "")],
)
def test_all_whose_claims_are_not_accepted_are_distrusted_unless_honest_operators_differ(marks, distrusted):
    state, verdicts = user_checks.release(begun(check_of(marks)))
    assert (list(verdicts), state.open, state.distrusted) == ([b"\0"], {}, set(distrusted))


def test_timeouts_do_not_pass_a_lie_off_as_an_unrepeatable_program():
    state, verdicts = user_checks.release(begun(check_of("-12++++ttttt")))
    assert (verdicts[b"\0"].way, "a" in state.distrusted) == ("scattered", True)


@pytest.mark.parametrize(
    ("later", "pool", "is_released"),
    [("+++", "abc", False), ("+++", "cab", False), ("+++", "bcda", True), ("+++++++", "a", True)],
)
def test_a_result_by_the_order_waits_for_the_earlier_checks_that_its_operators_lead(later, pool, is_released):
    pool += "".join(sorted(set(POOL) - set(pool)))
    state, verdicts = user_checks.release(begun(check_of("+"), check_of(later, pool)))
    assert bool(verdicts) == is_released
    state = user_checks.record(state, b"\0", check_of("+++"))
    assert user_checks.release(state)[0].open == {}


def test_a_result_that_only_waits_holds_up_no_other():
    state = begun(check_of("+"), check_of("+++", "bacdefghijkl"), check_of("+++", "bcdefghijkla"))
    assert list(user_checks.release(state)[1]) == [b"\2"]


def test_a_check_counts_once_and_keeps_its_distrust():
    state = user_checks.cancel(begun(check_of("+"), check_of("+", "bacdefghijkl")), b"\0")
    state = user_checks.record(state, b"\1", check_of("+++", "bacdefghijkl"))
    assert (state.begun, state.open[b"\1"].distrusted) == (2, {"a"})


@pytest.mark.parametrize(
    ("end", "marks", "distrusted"),
    [(user_checks.give_up, "+", "a"), (user_checks.cancel, "+", ""), (user_checks.cancel, "++-", "ac")],
)
def test_a_check_that_ends_without_a_verdict_releases_no_later_result_of_its_lead(end, marks, distrusted):
    state, verdicts = user_checks.release(end(begun(check_of(marks), check_of("+++")), b"\0"))
    assert (verdicts, state.distrusted) == ({}, set(distrusted))


def test_distrust_lasts_for_a_thousand_checks_and_in_the_checks_that_were_open():
    state = user_checks.give_up(begun(check_of("+"), check_of("+++")), b"\0")
    for _ in range(DISTRUST_CHECKS):
        assert state.distrusted == {"a"}
        state, _ = user_checks.release(user_checks.record(state, b"other", check_of("+++", POOL[::-1])))
    assert (state.distrusted, list(state.open)) == (set(), [b"\1"])


def compute_exact_win(weights, lead, accomplices):
    chance = Fraction(0)
    for order in permutations(set(range(len(weights))) - {lead}):
        if find_prefix(order, accomplices, 2):
            part = Fraction(1)
            for place, one in enumerate(order):
                part *= Fraction(weights[one], sum(weights[rest] for rest in order[place:]))
            chance += part
    return chance


@pytest.mark.parametrize("seed", seeds(3))
def test_no_choice_of_colluders_beats_the_odds(seed):
    weights = Random(seed).choices(range(1, 30), k=7)
    heaviest = sorted(range(7), key=weights.__getitem__)[-4:]
    wins = [compute_exact_win(weights, lead, {*ring} - {lead}) for ring in combinations(heaviest, 3) for lead in ring]
    assert max(wins) <= compute_odds(weights, 3).of_one_job + 1e-12


def test_the_odds_are_exact_for_equal_weights_and_void_for_half_of_the_pool():
    assert compute_odds([1] * 12, 3) == pytest.approx((1 / 54, 1 / 55, 1 / 55))
    assert compute_odds([1] * 7, 3).of_one_job == pytest.approx(compute_exact_win([1] * 7, 0, {1, 2}))
    assert (compute_odds([1] * 5, 2).mean, compute_odds([1] * 12, 6).of_any) == (0, 1)
