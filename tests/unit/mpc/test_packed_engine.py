"""Honest parties of the packed engine compute what plain integers give, at the cost that is stated."""

from __future__ import annotations

import hashlib
import tracemalloc

import numpy as np
import pytest
from tests.support.shares.share_runs import SEED, Listener, ends_of, inputs_for, packed, plan_of, secrets_of, signed
from tests.unit.mpc.test_party import CONSTANTS, STEPS, agrees, computed

from quorate.model.job_parts.mpc_plan import PlanInput
from quorate.mpc import field, numpy_kernels, party
from quorate.mpc.dealer import deal
from quorate.mpc.packed import addends, shifts, signs
from quorate.mpc.plans import schedule
from quorate.mpc.plans.checker import check
from quorate.mpc.plans.circuit import PRIMES
from quorate.mpc.plans.cost import SCRATCH_BYTES, cost_of

pytestmark = pytest.mark.slow

WIDTHS = [2, 3, 17, 32, 33, 57, 58, 59, 60, 61, 64, 69]


@pytest.fixture(params=["random", "extreme"])
def masks(request, monkeypatch):
    """Extreme masks are all 125 mixes of five values that chance would never give. They wrap 0, 1 and 2 times."""

    def draw_masks(peers, like):
        at = np.arange(like.shape[1])
        edges = np.array([[0, 1, prime - 1, prime - 2, 2**60] for prime in PRIMES[: len(like)]], np.uint64)
        return {number: edges[:, at // 5 ** (number - 1) % 5].copy() for number in addends.draw_masks(peers, like)}

    if request.param == "extreme":
        monkeypatch.setattr(shifts, "draw_masks", draw_masks)
        monkeypatch.setattr(signs, "draw_masks", draw_masks)


def at_the_edges(bits, *steps):
    """Return a plan whose value 3 has this width, its input, and that value. Value 2 is zero."""
    scale = 1 << max(bits - 64, 0)
    given = signed(min(bits, 64), 8 * 125)
    x = np.repeat([given.low, given.low + 1, -1, 0, 1, given.high // 2, given.high - 1, given.high], 125)
    plan = plan_of([given], ("multiply", (0, 1)), *steps, constants=[scale, 0], outputs=len(steps))
    return packed(plan), x, x.astype(object) * scale


@pytest.mark.usefixtures("masks")
@pytest.mark.parametrize("bits", WIDTHS)
def test_a_sign_is_exact_at_the_ends_of_its_range(bits):
    plan, x, _ = at_the_edges(bits, ("less", (3, 2)))
    assert (check(plan).gates[-1].attributes, check(plan).primes) == ((bits,), 1 + (bits > 60))
    assert computed(plan, [x]) == [(x < 0).tolist()]


@pytest.mark.usefixtures("masks")
@pytest.mark.parametrize("bits", WIDTHS)
def test_a_shift_is_at_most_three_too_large(bits):
    drops = sorted({1, 21, 23, bits // 2, bits - 1, *([62, 63] if bits > 60 else [])})
    plan, x, value = at_the_edges(bits, *(("shift", (3,), dropped) for dropped in drops))
    assert check(plan).primes == 1 + (bits > 58)
    for dropped, found in zip(drops, computed(plan, [x]), strict=True):
        assert set(found - (value >> dropped)) <= {0, 1, 2, 3}


@pytest.mark.parametrize(("bits", "dropped"), [(40, 1), (40, 10), (64, 1), (64, 34)])
def test_a_shift_adds_one_on_average_as_released_plans_assume(bits, dropped):
    plan = packed(plan_of([signed(bits, 20_000)], ("shift", (0,), dropped)))
    (x,) = inputs_for(plan)
    errors = (np.array(computed(plan, [x])[0], object) * 2**dropped - x.astype(object)).astype(float) / 2**dropped
    assert abs(errors.mean() - 1) < 0.02
    assert errors.std() < 0.58


@pytest.mark.parametrize(("bits", "primes"), [(6, 1), (28, 1), (59, 2)])
def test_every_operation_alone_and_all_together(bits, primes):
    inputs = [signed(bits, 3, 4), signed(bits, 3, 4), signed(bits, 4, 2), PlanInput((), 0, 1)]
    assert [step for step in STEPS if not agrees(packed(plan_of(inputs, step, constants=CONSTANTS)))] == []
    whole = packed(plan_of(inputs, *STEPS, constants=CONSTANTS, outputs=len(STEPS)))
    assert check(whole).primes == primes
    assert agrees(whole)


@pytest.mark.parametrize("count", [1, 63, 64, 65, 4097, 40_000])
def test_comparisons_around_the_sizes_of_words_and_folds(count):
    assert agrees(packed(plan_of([signed(20, count)] * 2, ("less", (0, 1)))))


@pytest.mark.parametrize("bits", [3, 30])
def test_gates_that_check_first_run_between_packed_ones(bits):
    steps = [("check_range", (0,)), ("absolute", (3,)), ("rank", (4,)), ("less", (4, 3)), ("permute", (5, 4), 0)]
    steps += [("maximum", (7, 3)), ("multiply", (8, 2)), ("less", (9, 8)), ("permute", (5, 10), 1), ("add", (11, 6))]
    assert agrees(packed(plan_of([signed(bits, 50)], *steps, constants=[0, 2**bits], outputs=3)))


@pytest.mark.parametrize(("floor", "ceiling", "is_shared"), [(0, 9, True), (9, 9, False), ([0, 8, 9, 12], 9, False)])
def test_both_sides_of_a_clamp_share_their_rounds_if_the_floor_is_lower(floor, ceiling, is_shared):
    def plan_with(*steps):
        return packed(plan_of([PlanInput((16, 4), -20, 20)], *steps, constants=[floor, ceiling]))

    raised, clamped = plan_with(("maximum", (0, 1))), plan_with(("maximum", (0, 1)), ("minimum", (3, 2)))
    x = np.arange(64).reshape(16, 4) // 4
    assert computed(clamped, [x]) == [np.minimum(np.maximum(x, floor), ceiling).tolist()]
    assert (cost_of(check(clamped)).rounds - cost_of(check(raised)).rounds <= 2) == is_shared


def chain_of(rows, turns):
    steps = []
    for at in range(0, 3 * turns, 3):
        steps += [("absolute", (at,)), ("multiply", (at + 1, 0)), ("shift", (at + 2,), 20)]
    return packed(plan_of([signed(20, rows)], *steps))


def test_checks_wait_until_memory_fills(monkeypatch):
    plan = chain_of(100, 6)
    assert not any(group.checks_first for group in schedule.order_of(check(plan)).groups)
    monkeypatch.setattr(schedule, "KEPT_ELEMENTS_MIN", 0)
    assert sum(group.checks_first for group in schedule.order_of(check(plan)).groups) >= 6
    assert len(computed(plan, inputs_for(plan))[0]) == 100


@pytest.mark.parametrize(
    "plan",
    [
        packed(plan_of([signed(59, 200_000)] * 2, ("less", (0, 1)))),
        packed(plan_of([signed(3, 200_000)] * 2, ("less", (0, 1)))),
        packed(plan_of([signed(64, 100_000)], ("shift", (0,), 9))),
        packed(plan_of([signed(40, 300_000)] * 2, ("multiply", (0, 1)))),
        packed(plan_of([signed(40, 1000, 300), signed(40, 300)], ("multiply", (0, 1)))),
        chain_of(30_000, 6),
    ],
)
def test_a_party_stays_within_the_stated_memory(plan):
    listener = Listener()
    end, part = ends_of(plan, inputs_for(plan), {1: listener})[1], deal(plan, inputs_for(plan), SEED)[0]
    heard = iter(listener.heard)
    tracemalloc.start()
    try:
        assert party.run(plan, 1, part, {peer: secrets_of()[1, peer] for peer in (2, 3)}, lambda _: next(heard)) == end
        peak = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
    # The whole scratch would hide a wrong formula. Half of it is for the tables of `sum_signs`.
    assert peak < cost_of(check(plan)).memory_bytes - SCRATCH_BYTES // 2


def test_a_comparison_takes_less_than_eighty_bytes():
    plan = packed(plan_of([signed(59, 100_000)] * 2, ("less", (0, 1))))
    assert cost_of(check(plan)).sent_bytes < 80 * 100_000


def test_parties_give_the_same_bytes_with_and_without_numba(monkeypatch):
    monkeypatch.setattr(field, "kernels", numpy_kernels)
    plan = packed(plan_of([signed(33, 20_000)] * 2, ("multiply", (0, 1)), ("shift", (2,), 17), ("maximum", (3, 0))))
    plain = ends_of(plan, inputs_for(plan))
    assert field.accelerate()
    assert ends_of(plan, inputs_for(plan)) == plain


def test_a_plan_without_the_mark_sends_the_messages_of_its_release():
    """The digest is from release 0.7.0. Parties of both releases may meet in one job, and `blame` replays old jobs."""
    steps = [("check_range", (0,)), ("multiply", (3, 3)), ("shift", (4,), 9), ("maximum", (5, 1)), ("minimum", (6, 2))]
    plan = plan_of([signed(12, 700)], *steps, ("rank", (7,)), ("permute", (8, 3), 1), constants=[5, 900])
    listener = Listener()
    ends_of(plan, [np.arange(700) * 5 - 2000], {2: listener})
    said = b"".join(message for both in listener.said for _, message in sorted(both.items()))
    assert hashlib.sha256(said).hexdigest()[:32] == "638d9f07846a6f2a934232ca3fc6e531"
    assert tuple(cost_of(check(plan))) == (266, 2966904, 700, 700, 31930672, 308869230, 22400, 11216)
