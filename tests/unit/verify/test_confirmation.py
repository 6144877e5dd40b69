"""The rules of `--proof confirm`, one at a time. `tests/world/market/` has whole batches under attack."""

from __future__ import annotations

from collections import Counter

import msgspec
import pytest

from quorate.model.claim import FUEL_PER_CPU_MS
from quorate.model.units import DAY_MS, HOUR_MS
from quorate.verify.confirmation.bound import bound_wrong_results, compute_risk
from quorate.verify.confirmation.rules import Confirmations
from quorate.verify.confirmation.state import WAIT_MS, Claim, Operator, Pool, Request, Run, Standing, Stop

NAMES = tuple("abcdefghijkl")
MINUTE_FUEL = 60_000 * FUEL_PER_CPU_MS


def build_pool(copies=2, names=NAMES, **weights):
    return Pool({name: Operator(weights.get(name, 1), slots=2, places=4) for name in names}, copies)


def begin(copies=2, names=NAMES, secret=b"secret", **weights):
    return Confirmations(Standing(build_pool(copies, names, **weights), secret), {})


def deliver(state, key, name, outcome="right", fuel=MINUTE_FUEL):
    assert name in state.runs[key].asked
    state.deliver(key, Claim(name, f"{key} at {name}", outcome, fuel))


def run_first(state, key, name, outcome="right", fuel=MINUTE_FUEL):
    """Add a run whose first copy goes to this operator."""
    state.add(key, Run(HOUR_MS))
    state.standing.matches[name] = 100
    state.plan({name}, ())
    deliver(state, key, name, outcome, fuel)


def play(state, answer=lambda key, name: ("right", MINUTE_FUEL), ready=NAMES):
    """Deliver all copies that the `ready` operators are asked for, and return how many that were."""
    count = 0
    while starts := state.plan(ready, ())[0]:
        for key, name in starts:
            if name in state.runs[key].asked:
                deliver(state, key, name, *answer(key, name))
                count += 1
    return count


def list_outcomes(state):
    return {key: {claim.outcome for claim in state.find_result(key)} for key in state.runs}


def restart(state):
    standing = msgspec.json.decode(msgspec.json.encode(state.standing), type=Standing)
    return Confirmations(standing, msgspec.json.decode(msgspec.json.encode(state.runs), type=dict[str, Run]))


@pytest.mark.parametrize("copies", [2, 3])
def test_nobody_is_drawn_to_confirm_before_the_first_copy_is_delivered(copies):
    state = begin(copies)
    state.add("run", Run(HOUR_MS))
    ((_, first),), _ = state.plan(NAMES, ())
    assert state.plan(NAMES, [("run", first)])[0] == []
    deliver(state, "run", first)
    assert len(state.runs["run"].asked) == copies - 1
    assert first not in state.runs["run"].asked
    assert state.find_result("run") == []
    assert play(state) == copies - 1
    assert len(state.find_result("run")) == copies


def test_a_confirmer_is_drawn_by_weight_whoever_is_online_and_the_secret_decides():
    def draw(secret):
        state = begin(secret=secret, b=10)
        for number in range(400):
            state.add(str(number), Run(HOUR_MS))
            state._ask(str(number), "a", Request())
            deliver(state, str(number), "a")
        return [next(iter(run.asked)) for run in state.runs.values()]

    drawn = draw(b"one")
    assert 160 < Counter(drawn)["b"] < 240
    assert set(drawn) == set(NAMES) - {"a"}
    assert drawn == draw(b"one") != draw(b"two")


def test_a_run_that_is_added_again_gets_new_draws():
    state = begin()
    drawn = set()
    for _ in range(20):
        run_first(state, "run", "a")
        drawn.update(state.runs["run"].asked)
        play(state)
        assert state.remove("run")
    assert len(drawn) > 3


def test_a_further_copy_is_asked_for_until_nobody_is_left():
    state = begin(3, "abcd")
    run_first(state, "run", "a")
    play(state, ready="abcd")
    assert state.ask_one_more("run")
    assert play(state, ready="abcd") == 1
    assert not state.ask_one_more("run")
    assert len(state.find_result("run")) == 4


def test_a_drawn_operator_keeps_its_place_over_a_weekend_a_lost_job_and_a_restart():
    state = begin()
    run_first(state, "run", "a")
    (drawn,) = state.runs["run"].asked
    state.lose("run", drawn)
    state.pass_time(DAY_MS * 7 // 2)
    state = restart(state)
    assert play(state, ready=set(NAMES) - {drawn}) == 0
    assert state.plan(NAMES, ())[0] == [("run", drawn)]
    assert not state.standing.dropped


def test_at_most_a_third_are_dropped_and_resuming_waits_for_the_same_operator():
    state = begin()
    run_first(state, "run", "a")
    for dropped in range(1, 5):
        state.pass_time(WAIT_MS + HOUR_MS + 1)
        assert (len(state.standing.dropped), state.standing.stop) == (dropped, None)
    (last,) = state.runs["run"].asked
    state.pass_time(WAIT_MS + HOUR_MS + 1)
    assert (len(state.standing.dropped), state.standing.stop) == (4, Stop("dropped", last))
    assert state.plan(NAMES, ()) == ([], 0)
    state.resume()
    state.pass_time(DAY_MS)
    assert state.plan(NAMES, ())[0] == [("run", last)]


def test_a_late_copy_of_a_dropped_operator_confirms_nothing():
    state = begin()
    run_first(state, "run", "a", "wrong")
    (drawn,) = state.runs["run"].asked
    state.pass_time(2 * WAIT_MS)
    state.deliver("run", Claim(drawn, "late", "wrong"))
    assert state.find_result("run") == []


def test_an_outvoted_operator_leaves_and_all_that_it_vouched_for_is_confirmed_again():
    state = begin(b=10**9)
    for key, outcome in (("lucky", "wrong"), ("honest", "right")):
        run_first(state, key, "a", outcome)
        deliver(state, key, "b", outcome)
    assert list_outcomes(state) == {"lucky": {"wrong"}, "honest": {"right"}}
    run_first(state, "exposed", "c")
    play(state, lambda key, name: ("wrong" if name == "b" else "right", MINUTE_FUEL))
    assert state.standing.outvoted == {"b": "exposed", "a": "lucky"}
    assert list_outcomes(state) == {key: {"right"} for key in ("lucky", "honest", "exposed")}
    assert len(state.find_result("honest")) == 2
    state.add("later", Run(HOUR_MS))
    assert state.plan({"a", "b"}, ()) == ([], 0)


def test_the_majority_is_of_the_quoted_operators_even_after_some_have_left():
    state = begin()
    state.standing.outvoted |= {"j": "", "k": "", "l": ""}
    run_first(state, "run", "a", "wrong")
    deliver(state, "run", *state.runs["run"].asked)
    six = {claim.operator for claim in state.runs["run"].claims[1:]}
    six |= set(sorted(set("bcdefghi") - six)[:5])
    play(state, ready=six)
    assert state.find_result("run") == []
    play(state)
    assert len(state.find_result("run")) == 7


def test_a_dispute_without_a_possible_majority_stops_for_good_and_outvotes_nobody():
    state = begin()
    run_first(state, "run", "a", "a")
    play(state, lambda key, name: (name, MINUTE_FUEL))
    assert (state.standing.stop, state.standing.outvoted) == (Stop("split", "run"), {})
    state.resume()
    assert state.standing.stop
    assert not state.remove("run")


def test_a_dispute_that_nobody_answers_stops_after_the_wait():
    state = begin()
    run_first(state, "run", "a", "wrong")
    deliver(state, "run", *state.runs["run"].asked)
    state.plan((), ())
    state.pass_time(WAIT_MS + HOUR_MS + 1)
    assert state.standing.stop == Stop("unanswered", "run")


def test_outvoting_more_than_a_third_stops_for_good():
    state = begin(l=10**9)
    run_first(state, "run", "a", "other")
    ready = {"a", "b", "c", "d", "e", "l"}
    play(state, lambda key, name: ("right" if name == "l" else "other", MINUTE_FUEL), ready)
    play(state)
    assert state.standing.stop == Stop("outvoted", "run")


def test_operators_that_were_drawn_together_do_not_confirm_each_other_once_the_first_has_left():
    state = begin(3, b=10**9, c=10**9)
    run_first(state, "run", "a", "wrong")
    play(state, lambda key, name: ("wrong", MINUTE_FUEL))
    state.standing.outvoted["a"] = ""
    assert len(restart(state).runs["run"].asked) == 2


def test_a_result_is_not_released_while_an_earlier_gamble_of_its_operator_is_open():
    state = begin()
    run_first(state, "earlier", "a")
    run_first(state, "later", "a")
    run_first(state, "latest", "a")
    deliver(state, "later", *state.runs["later"].asked)
    assert state.find_result("later")
    assert state.release("later") == []
    deliver(state, "earlier", *state.runs["earlier"].asked)
    assert len(state.release("later")) == 2
    state.standing.outvoted["a"] = ""
    assert list(restart(state).unconfirmed) == ["earlier", "latest"]


def test_an_operator_begins_with_one_job_and_earns_more_with_matching_results():
    state = begin(b=10**9)
    for number in range(10):
        state.add(str(number), Run(HOUR_MS))
    assert state.plan({"a"}, ())[0] == [("0", "a")]
    deliver(state, "0", "a")
    assert state.plan({"a"}, ())[0] == []
    assert state.plan({"b"}, ())[0] == [("0", "b")]
    deliver(state, "0", "b")
    assert len(state.plan({"a"}, ())[0]) == 2


def test_an_operator_that_is_paid_for_jobs_without_a_claim_is_dropped():
    state = begin(b=10**9)
    run_first(state, "run", "a")
    for _ in range(3):
        assert not state.standing.dropped
        state.lose("run", "b", MINUTE_FUEL)
    assert state.standing.dropped == {"b": "undelivered"}


def test_cheap_matches_do_not_pay_for_dear_jobs_without_a_claim_but_an_honest_share_of_losses_stays():
    for paid_fuel, dropped in ((100 * MINUTE_FUEL, {"b": "undelivered"}), (MINUTE_FUEL // 10, {})):
        state = begin(b=10**9)
        for number in range(10):
            run_first(state, str(number), "a")
            state.lose(str(number), "b", paid_fuel)
            play(state)
        assert state.standing.dropped == dropped


def test_an_operator_that_loses_the_jobs_of_all_its_slots_once_stays():
    state = begin(b=10**9)
    run_first(state, "matched", "a")
    play(state)
    run_first(state, "run", "a")
    for _ in range(3):
        state.lose("run", "b", MINUTE_FUEL * 2 // 3)
    assert not state.standing.dropped


def test_a_crash_counts_only_when_its_operator_repeats_it_and_no_draw_comes_between():
    state = begin()
    state.add("run", Run(HOUR_MS))
    state.plan({"a"}, ())
    assert state.retry("run", "a", MINUTE_FUEL)
    assert state.plan(NAMES, ())[0] == [("run", "a")]
    assert not state.retry("run", "a", MINUTE_FUEL)
    deliver(state, "run", "a")
    assert state.standing.undelivered == {"a": 1}


def test_no_deadline_runs_during_a_dispute_whose_parties_get_fewer_jobs():
    state = begin()
    run_first(state, "gamble", "a", "wrong")
    run_first(state, "jam", "b")
    deliver(state, "jam", *state.runs["jam"].asked, fuel=0)
    for _ in range(3):
        name = next(name for key, name in state.plan(NAMES, ())[0] if key == "jam")
        state.pass_time(3 * DAY_MS)
        deliver(state, "jam", name)
    assert (state.standing.dropped, state.standing.stop) == ({}, None)


def test_a_run_whose_claim_awaits_confirmation_cannot_be_removed():
    state = begin()
    run_first(state, "gamble", "a", "wrong")
    state.add("unbegun", Run(HOUR_MS))
    assert (state.remove("gamble"), state.remove("unbegun")) == (False, True)


def test_a_result_is_not_released_while_its_operator_is_contradicted_in_a_later_run():
    state = begin()
    run_first(state, "earlier", "a")
    deliver(state, "earlier", *state.runs["earlier"].asked)
    run_first(state, "later", "a", "wrong")
    deliver(state, "later", *state.runs["later"].asked)
    assert state.release("earlier") == []


def test_each_draw_of_a_run_has_its_own_lot():
    pairs = set()
    for number in range(400):
        state = begin(3, "abcde", b"%d" % number)
        run_first(state, "run", "a")
        pairs.add(tuple(state.runs["run"].asked))
    assert len(pairs) == 4 * 3
    draws = {state._draw("run", NAMES[:5]) for _ in range(100)}
    assert len(draws) == 5


@pytest.mark.parametrize(("has_exact_fuel", "dropped"), [(True, {"a": "overcharged"}), (False, {})])
def test_a_doubled_bill_is_an_overcharge_only_if_fuel_is_counted(has_exact_fuel, dropped):
    state = begin()
    run_first(state, "run", "a", fuel=2 * MINUTE_FUEL)
    state.runs["run"].has_exact_fuel = has_exact_fuel
    play(state)
    assert state.standing.dropped == dropped


def test_a_faster_machine_may_count_more_fuel_until_the_time_limit():
    state = begin()
    state.add("run", Run(HOUR_MS, has_exact_fuel=True))
    for fuel in (2 * MINUTE_FUEL, MINUTE_FUEL):
        ((_, name),) = state.plan(NAMES, ())[0]
        state.deliver("run", Claim(name, name, "limit", fuel, has_output=False))
    assert list_outcomes(state) == {"run": {"limit"}}


def test_a_bill_that_too_few_can_judge_stops_everything_and_acquits_nobody():
    state = begin(2, "abcd")
    run_first(state, "run", "a", fuel=1000 * MINUTE_FUEL)
    (drawn,) = state.runs["run"].asked
    play(state, ready={"a", drawn, min(set("bcd") - {drawn})})
    state.pass_time(2 * WAIT_MS)
    assert (state.standing.stop, state.standing.low_billers) == (Stop("unanswered", "run"), [])
    state.resume()
    play(state, ready="abcd")
    assert state.standing.dropped == {"a": "overcharged"}


def test_an_overcharger_is_dropped_and_its_result_still_counts():
    state = begin()
    run_first(state, "run", "a", fuel=5 * MINUTE_FUEL)
    play(state)
    assert (state.standing.dropped, state.standing.outvoted) == ({"a": "overcharged"}, {})
    assert list_outcomes(state) == {"run": {"right"}}


def test_low_bills_of_a_minority_drop_nobody_and_cause_one_dispute_each():
    state = begin()
    for number in range(100):
        state.add(str(number), Run(HOUR_MS))
    count = play(state, lambda key, name: ("right", 0 if name in "abcde" else MINUTE_FUEL))
    assert (state.standing.dropped, state.standing.stop, state.unconfirmed) == ({}, None, {})
    assert count <= 200 + 5 * 10


def test_the_bound_follows_the_odds_of_the_draws():
    assert compute_risk(build_pool(2, NAMES), 2) == pytest.approx(1 / 11)
    assert compute_risk(build_pool(3, NAMES), 3) == pytest.approx(2 / 11 * 1 / 10)
    assert compute_risk(build_pool(2, NAMES), 3) == pytest.approx(2 / 11 + 9 / 11 * 1 / 10)
    assert compute_risk(build_pool(2, NAMES), 2, wrong=2, lost=4) == pytest.approx((1 / 7) ** 2)
    assert compute_risk(build_pool(2, NAMES, a=5, b=5), 2) == pytest.approx(5 / 15)
    assert (compute_risk(build_pool(3), 2), compute_risk(build_pool(3), 6)) == (0, 1)


def test_the_bound_does_not_grow_with_the_batch():
    assert [bound_wrong_results(build_pool(), 3, runs) for runs in (1, 200, 100_000)] == [1, 3, 3]
    assert bound_wrong_results(build_pool(), 6, 200) == 200
    assert bound_wrong_results(build_pool(9, [str(name) for name in range(64)]), 31, 100_000, lost=21) < 20
