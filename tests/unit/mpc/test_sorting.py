"""The gates `check_range`, `rank` and `permute` give the reference's results, at exactly the predicted cost."""

import numpy as np
import pytest
from tests.support.shares.share_runs import SEED, ends_of, inputs_for, outputs_of, plan_of, secrets_of, signed

from quorate.errors import BadPlan
from quorate.model.job_parts.mpc_plan import PlanInput
from quorate.mpc import dealer, local_parties
from quorate.mpc.failures import OutOfRange
from quorate.mpc.plans import schedule
from quorate.mpc.plans.checker import check
from quorate.mpc.plans.cost import cost_of
from quorate.mpc.plans.several_owners import require_closed


def run_at_predicted_cost(plan, inputs):
    ends = ends_of(plan, inputs)
    cost = cost_of(check(plan))
    assert {(end.rounds, end.sent_bytes) for end in ends.values()} == {(cost.rounds, cost.sent_bytes)}
    return outputs_of(plan, ends)


@pytest.mark.parametrize(("bits", "rows"), [(1, 1), (2, 9), (3, 40), (4, 40), (7, 300), (11, 17), (64, 30)])
def test_ranks_are_stable_and_rows_move_there_and_back(bits, rows):
    steps = ("rank", (0,)), ("permute", (2, 1), 0), ("permute", (2, 1), 1)
    plan = plan_of([signed(bits, rows), signed(20, rows, 2)], *steps, outputs=3)
    keys, table = inputs = inputs_for(plan)
    order = sorted(range(rows), key=keys.__getitem__)
    positions = [order.index(row) for row in range(rows)]
    assert run_at_predicted_cost(plan, inputs) == [positions, table[order].tolist(), table[positions].tolist()]


def test_different_kinds_of_openings_share_one_group():
    steps = [("multiply", (0, 0)), ("rank", (2,)), ("less", (0, 1)), ("check_range", (1,)), ("rank", (1,))]
    plan = plan_of([signed(9, 3), signed(9, 3)], *steps, outputs=4)
    inputs = [np.array([-5, 2, 3]), np.array([7, -1, 0])]
    assert run_at_predicted_cost(plan, inputs) == [[2, 0, 1], [1, 0, 0], [7, -1, 0], [2, 0, 1]]


@pytest.mark.parametrize(("low", "high"), [(0, 0), (0, 1), (3, 9), (18, 100), (-(2**63), 2**63 - 1)])
def test_the_ends_of_a_range_pass_in_every_batch(monkeypatch, low, high):
    monkeypatch.setattr(schedule, "RANGE_BATCH_ELEMENTS", 8)
    plan = plan_of([PlanInput((2, 10), low, high), PlanInput((5,), 0, 3)], *[("check_range", (at,)) for at in (0, 1)])
    assert run_at_predicted_cost(plan, [np.array([[low, high] * 5] * 2), np.arange(5) % 4]) == [[0, 1, 2, 3, 0]]


@pytest.mark.parametrize("wrong", [17, 101, 146, 18 - 128, 18 + 2048, 18 - 2048, 2**40, 2**61 + 49, -(2**62)])
def test_a_number_outside_its_range_stops_all_parties_and_names_its_input(monkeypatch, wrong):
    monkeypatch.setattr(schedule, "RANGE_BATCH_ELEMENTS", 8)
    plan = plan_of([PlanInput((6,), 18, 100)] * 3, *[("check_range", (at,)) for at in range(3)])
    monkeypatch.setattr(dealer, "require_inputs", lambda *_: None)
    inputs = [np.full(6, 50), np.array([18, 19, 20, 99, wrong, 100]), np.full(6, 50)]
    ends = local_parties.run_three(plan, dealer.deal(plan, inputs, SEED), secrets_of())
    assert [(type(end), end.input_number) for end in ends.values()] == [(OutOfRange, 1)] * 3


@pytest.mark.parametrize(
    ("steps", "words"),
    [
        ([("negate", (0,)), ("check_range", (2,))], "not an input"),
        ([("rank", (1,))], "cannot be ranked"),
        ([("permute", (0, 1), 0)], "not the result of rank"),
        ([("rank", (0,)), ("transpose", (1,), 1, 0), ("permute", (2, 3), 0)], "do not fit"),
        ([("rank", (0,)), ("permute", (2, 1), 2)], "out of range"),
    ],
)
def test_the_checker_rejects_what_would_open_more_than_a_permutation(steps, words):
    with pytest.raises(BadPlan, match=words):
        check(plan_of([PlanInput((4,), 0, 3), signed(8, 4, 2)], *steps))


def test_several_owners_may_compare_only_checked_inputs():
    inputs = [signed(8, 4)] * 2
    checks = ("check_range", (0,)), ("check_range", (1,))
    require_closed(check(plan_of(inputs, *checks, ("less", (2, 3)), ("rank", (2,)))))
    for step in (("less", (2, 1)), ("rank", (0,)), ("shift", (1,), 3)):
        with pytest.raises(BadPlan, match="compares or rounds"):
            require_closed(check(plan_of(inputs, *checks, step)))
