"""Three honest parties compute what plain integers give, with the rounds and bytes that the cost states."""

from __future__ import annotations

import tracemalloc

import numpy as np
import pytest
from tests.support.long_mode import sample
from tests.support.shares.share_runs import SEED, Listener, ends_of, inputs_for, outputs_of, plan_of, secrets_of, signed

from quorate.errors import CouldOverflow, InvalidField
from quorate.model.job_parts.mpc_plan import OPERATIONS, Plan, PlanInput
from quorate.mpc import party
from quorate.mpc.dealer import deal
from quorate.mpc.plans.checker import check
from quorate.mpc.plans.cost import SCRATCH_BYTES, cost_of
from quorate.mpc.plans.reference import evaluate

CONSTANTS = [np.arange(-2, 2), [2, 0, 2], np.arange(12).reshape(3, 4) % 3]
# Values: 0 and 1 are secret (3, 4), 2 is secret (4, 2), 3 is a secret bit, 4 to 6 are the constants.
STEPS = [
    ("add", (0, 4)), ("add", (3, 3)), ("subtract", (4, 3)), ("negate", (0,)), ("multiply", (0, 1)),
    ("multiply", (3, 0)), ("multiply", (3, 3)), ("multiply", (4, 0)), ("matmul", (0, 2)), ("matmul", (6, 2)),
    ("dot", (0, 1)), ("dot", (0, 6)), ("sum", (0,), 0), ("cumsum", (0,), 1), ("less", (0, 1)), ("less", (3, 3)),
    ("equal", (3, 4)), ("select", (3, 0, 4)), ("maximum", (0, 4)), ("minimum", (0, 1)), ("absolute", (0,)),
    ("reshape", (0,), 2, 6), ("transpose", (0,), 1, 0), ("broadcast", (3,), 2, 2), ("slice", (0,), 1, 3, 2, -2),
    ("take", (0, 5), 1), ("concatenate", (0, 6, 1), 0), ("windows", (0,), 1, 2),
]  # fmt: skip


def computed(plan: Plan, inputs: list[np.ndarray]) -> list:
    """The outputs. Also counts what each party hands to its transport, and compares that with the cost."""
    cost, listeners = cost_of(check(plan)), {place: Listener() for place in (1, 2, 3)}
    ends = ends_of(plan, inputs, listeners)
    for place, end in ends.items():
        said = listeners[place].said
        assert len(said) == end.rounds == cost.rounds
        assert sum(len(message) for both in said for message in both.values()) == end.sent_bytes == cost.sent_bytes
        assert (len(end.result), end.opened) == (cost.result_bytes, ends[1].opened)
    assert list(map(len, deal(plan, inputs, SEED))) == [32, cost.part_bytes, cost.part_bytes]
    return outputs_of(plan, ends)


def agrees(plan: Plan) -> bool:
    inputs = inputs_for(plan)
    return computed(plan, inputs) == [output.tolist() for output in evaluate(check(plan), inputs)]


@pytest.mark.parametrize(("bits", "primes"), [(6, 1), (59, 2)])
@pytest.mark.slow
def test_every_operation_alone_and_all_together(bits: int, primes: int) -> None:
    # test_sorting.py has the last three, which need other operands.
    assert set(OPERATIONS) - {step[0] for step in STEPS} == {"shift", "check_range", "rank", "permute"}
    inputs = [signed(bits, 3, 4), signed(bits, 3, 4), signed(bits, 4, 2), PlanInput((), 0, 1)]
    assert [step for step in STEPS if not agrees(plan_of(inputs, step, constants=CONSTANTS))] == []
    whole = plan_of(inputs, *STEPS, constants=CONSTANTS, outputs=len(STEPS))
    assert check(whole).primes == primes
    assert agrees(whole)


@pytest.mark.slow
@pytest.mark.parametrize("count", [999, 1001, 1048, 1049, 20_001])
def test_products_around_the_sizes_of_blocks_and_folds(count: int) -> None:
    assert agrees(plan_of([signed(40, count)] * 2, ("multiply", (0, 1))))


@pytest.mark.parametrize("bits", [2, 3, 4, 5, 8, 9, 14, 15, 35, 64, 65, 69])
@pytest.mark.slow
def test_a_sign_is_exact_at_the_ends_of_its_range(bits: int) -> None:
    given = signed(min(bits, 64), 100)
    plan = plan_of([given], ("multiply", (0, 1)), ("less", (3, 2)), constants=[1 << max(bits - 64, 0), 0])
    assert check(plan).gates[-1].attributes == (bits,)
    x = np.array([given.low, -1, 0, 1, given.high] * 20)
    assert computed(plan, [x]) == [(x < 0).tolist()]


@pytest.mark.slow
@pytest.mark.parametrize(("bits", "dropped"), [(2, 1), (8, 3), (40, 16), (64, 1), (64, 68)])
def test_a_shift_is_at_most_three_too_large(bits: int, dropped: int) -> None:
    plan = plan_of([signed(bits, 500)], ("shift", (0,), dropped))
    (x,) = inputs_for(plan)
    x[:2] = plan.inputs[0].low, plan.inputs[0].high
    assert set(computed(plan, [x])[0] - (x.astype(object) >> dropped)) <= {0, 1, 2, 3}


def test_a_weighted_sum_of_a_million_needs_no_message() -> None:
    weights = np.arange(10**6) % 201 - 100
    plan = plan_of([signed(20, 10**6)], ("dot", (0, 1)), constants=[weights])
    listeners, (x,) = {place: Listener() for place in (1, 2, 3)}, inputs_for(plan)
    assert outputs_of(plan, ends_of(plan, [x], listeners)) == [x @ weights]
    assert [listener.said for listener in listeners.values()] == [[], [], []]


def test_each_level_of_products_is_one_round_however_many_steps_it_has() -> None:
    def rounds(depth: int, chains: int) -> int:
        steps = [("multiply", (0, at if at % depth else 0)) for at in range(depth * chains)]
        plan = plan_of([signed(4, 3)], *steps)
        assert agrees(plan)
        return cost_of(check(plan)).rounds

    assert [rounds(depth, chains=3) - rounds(1, 1) for depth in (1, 2, 5)] == [0, 1, 4]


def test_a_checked_product_costs_little_more_than_one_element() -> None:
    assert cost_of(check(plan_of([signed(30, 10**6)] * 2, ("multiply", (0, 1))))).sent_bytes < 1.01 * 8 * 10**6


@pytest.mark.parametrize(
    ("step", "rows"),
    [(("multiply", (0, 1)), 500), (("dot", (0, 1)), 500), (("less", (0, 1)), 5), (("shift", (0,), 9), 50)],
)
@pytest.mark.slow
def test_a_party_replays_alone_within_the_stated_memory(step: tuple, rows: int) -> None:
    plan, listener = plan_of([signed(40, rows, sample(100, large=200))] * 2, step), Listener()
    end, part = ends_of(plan, inputs_for(plan), {1: listener})[1], deal(plan, inputs_for(plan), SEED)[0]
    heard = iter(listener.heard)
    tracemalloc.start()
    try:
        assert party.run(plan, 1, part, {peer: secrets_of()[1, peer] for peer in (2, 3)}, lambda _: next(heard)) == end
        peak = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
    assert peak < cost_of(check(plan)).memory_bytes - SCRATCH_BYTES * 7 // 8  # the scratch would hide a wrong formula


def test_nothing_is_dealt_or_opened_outside_a_proven_range() -> None:
    with pytest.raises(InvalidField, match="outside its declared range"):
        deal(plan_of([signed(8, 1)], ("absolute", (0,))), [np.array([128])], SEED)
    too_wide = plan_of([signed(40, 1)], ("multiply", (0, 0)), ("absolute", (1,)))
    with pytest.raises(CouldOverflow):
        party.run(too_wide, 1, SEED, {2: SEED, 3: SEED}, lambda _: pytest.fail("it spoke"))
