"""Lies in the gates of the packed engine, and what a liar sees before it is caught. All seeds are fixed."""

from __future__ import annotations

from itertools import count

import numpy as np
import pytest
from tests.support.shares.packed_liars import add_to_reshares, flip_ands, remove_the_check
from tests.support.shares.share_liars import neighbours
from tests.support.shares.share_runs import (
    SEED,
    Listener,
    ends_of,
    inputs_for,
    outputs_of,
    packed,
    plan_of,
    secrets_of,
    signed,
)
from tests.unit.mpc.test_views import CHI_SQUARE_MAX

from quorate.model.job_parts.mpc_plan import PlanInput
from quorate.model.shares.mpc_session import PLACES
from quorate.mpc import cheat_detection, dealer, field
from quorate.mpc.local_parties import run_three
from quorate.mpc.packed import addends, bits, shifts, signs
from quorate.mpc.plans.checker import check
from quorate.mpc.rounds import Peers

pytestmark = pytest.mark.slow

ROWS = 200
EVERY_BIT = 2**64 - 1
SIGN = packed(plan_of([signed(10, ROWS)], ("less", (0, 1)), constants=[0]))
AND_ROUNDS = 6  # the majority, the generates, and four levels of the tree
GATES = {  # a plan, its primes, and the products in its gate
    "sign": (SIGN, 1, 2),
    "sign in two primes": (
        packed(plan_of([signed(10, ROWS), signed(64)], ("less", (0, 2)), constants=[0])), 2, 2,
    ),
    "shift": (packed(plan_of([signed(40, ROWS)], ("shift", (0,), 8))), 1, 3),
    "wide shift": (packed(plan_of([signed(64, ROWS)], ("shift", (0,), 30))), 2, 3),
}  # fmt: skip


def honest_reasons(plan, liar, inputs=None):
    ends = ends_of(plan, inputs or inputs_for(plan))
    return [getattr(end, "reason", "finished") for place, end in ends.items() if place != liar]


def count_wrong(plan, right):
    """How many results the client accepts that differ from the honest ones, which have the same masks."""
    return np.sum(np.array(outputs_of(plan, ends_of(plan, inputs_for(plan))), object) != np.array(right, object))


@pytest.mark.parametrize("liar", PLACES)
@pytest.mark.parametrize("number", range(AND_ROUNDS))
def test_a_false_and_gate_is_caught_by_the_check_alone(liar, number, monkeypatch):
    right = outputs_of(SIGN, ends_of(SIGN, inputs_for(SIGN)))
    # Two flips at one bit position, or in one word, would cancel in a check of parity.
    for flips in ({(0, 0): 1}, {(0, 0): 1, (0, 1): 1}, {(-1, 2): 3}, {(-1, -1): 1 << 63}):
        flip_ands(monkeypatch, liar, number, flips)
        assert honest_reasons(SIGN, liar) == ["product"] * 2
    flip_ands(monkeypatch, liar, number, {...: EVERY_BIT})
    assert honest_reasons(SIGN, liar) == ["product"] * 2
    flip_ands(monkeypatch, liar, number, {...: EVERY_BIT})
    remove_the_check(monkeypatch)
    assert count_wrong(SIGN, right) > 0


def test_without_their_own_check_false_and_gates_pass_the_check_of_products(monkeypatch):
    monkeypatch.setattr(cheat_detection, "_record_as_product", lambda peers, claim: None)
    flip_ands(monkeypatch, 2, 0, {...: EVERY_BIT})
    assert honest_reasons(SIGN, 2) == ["finished"] * 2


@pytest.mark.parametrize("liar", PLACES)
@pytest.mark.parametrize("name", GATES)
def test_a_false_product_in_a_gate_is_caught_by_the_check_alone(name, liar, monkeypatch):
    plan, primes, products = GATES[name]
    right = outputs_of(plan, ends_of(plan, inputs_for(plan)))
    assert check(plan).primes == primes
    for number in range(products):
        for lane in range(primes):
            for errors in ([1], [5, -5]):
                add_to_reshares(monkeypatch, liar, {number: errors}, lane)
                assert honest_reasons(plan, liar) == ["product"] * 2
        with monkeypatch.context() as patch:
            add_to_reshares(patch, liar, {number: [1 << 20] * ROWS})
            remove_the_check(patch)
            assert count_wrong(plan, right) > 0


@pytest.mark.parametrize("liar", PLACES)
def test_a_lie_among_millions_of_gates_cannot_be_mended_in_any_fold(liar, monkeypatch):
    plan = packed(plan_of([signed(31, 20_000)], ("less", (0, 1)), constants=[0]))
    sizes = add_to_reshares(monkeypatch, liar, {})
    assert honest_reasons(plan, liar) == ["finished"] * 2
    folds = [number for number, size in enumerate(sizes) if size in (4096, 63)]
    assert len(folds) > 4
    for number in folds:
        for flips in ({(3, 77): 1}, {}):
            flip_ands(monkeypatch, liar, 1, flips)
            add_to_reshares(monkeypatch, liar, {number: [-1, -1]})
            assert honest_reasons(plan, liar) == ["product"] * 2


@pytest.mark.parametrize("liar", PLACES)
def test_a_changed_bit_in_any_message_stops_its_receiver(liar):
    plan = packed(plan_of([signed(9, 70)] * 2, ("multiply", (0, 1)), ("shift", (2,), 4), ("maximum", (3, 0))))
    listener, random = Listener(), np.random.default_rng(liar)
    ends_of(plan, inputs_for(plan), {liar: listener})
    for number, said in enumerate(listener.said):
        for victim in (peer for peer, message in said.items() if message):
            data, calls = bytearray(said[victim]), count()
            data[8 * random.integers(len(data) // 8)] ^= 1
            if len(data) == 8 * 4096:  # The parties replace the diagonal of this matrix with their claim.
                data = bytearray(said[victim][:8] + bytes([said[victim][8] ^ 1]) + said[victim][9:])

            def lying(_, place, exchange, number=number, false={victim: bytes(data)}, calls=calls):  # noqa: B006
                return lambda messages: exchange({**messages, **false} if next(calls) == number else messages)

            assert hasattr(ends_of(plan, inputs_for(plan), {liar: lying})[victim], "reason"), (number, victim)


@pytest.mark.parametrize("lie", ["and", "product"])
def test_a_failed_check_opens_the_same_value_for_all_data(lie, monkeypatch):
    plan = packed(plan_of([signed(9, 70)] * 2, ("multiply", (0, 1)), ("shift", (2,), 4), ("maximum", (3, 0))))
    real, verdicts = cheat_detection._error, []

    def error(peers, claim):
        verdicts.append(found := real(peers, claim))
        return found

    monkeypatch.setattr(cheat_detection, "_error", error)
    for inputs in (*(inputs_for(plan, seed) for seed in range(4)), [np.zeros(70, int)] * 2):
        flip_ands(monkeypatch, 2, 2, {(1, 0): 6} if lie == "and" else {})
        add_to_reshares(monkeypatch, 2, {0: [1 << 40]} if lie == "product" else {})
        assert honest_reasons(plan, 2, inputs) == ["product"] * 2
    assert (len(verdicts), len({verdict.tobytes() for verdict in verdicts})) == (15, 1)


@pytest.mark.parametrize(
    "steps",
    [
        [("rank", (3,))],
        [("multiply", (3, 2)), ("less", (4, 1))],  # too wide for the packed engine
        [("shift", (3,), 63)],
    ],
)
def test_a_false_and_gate_is_caught_before_a_narrow_mask_is_opened(steps, monkeypatch):
    plan = packed(plan_of([signed(10, 64)], ("maximum", (0, 1)), *steps, constants=[0, 1 << 55]))
    monkeypatch.setattr(Peers, "open_masked", lambda *_: pytest.fail("a value was opened before its check"))
    flip_ands(monkeypatch, 2, 1, {(0, 0): 1})
    assert honest_reasons(plan, 2) == ["product"] * 2


def view_of_a_liar(monkeypatch, liar, secret, attempt):
    """The liar adds 2^44 to a product, which is multiplied by the secret, rounded and compared before any check.

    Its view is every long message that it gets, and each opened value with its own parts of the mask removed.
    """
    rows, seen, listener = 4096, [], Listener()
    steps = ("multiply", (0, 0)), ("multiply", (3, 1)), ("shift", (4,), 2), ("less", (5, 2))
    plan = packed(plan_of([PlanInput((rows,), 0, 7)] * 2, *steps, constants=[9]))

    def open_addends(peers, y, masks):
        real = peers.opening

        def opening(share):
            opened = yield from real(share)
            seen.append(field.combine((1, opened), *((1, mask) for mask in masks.values()))[0])
            return opened

        peers.opening = opening if peers.place == liar else real
        try:
            return (yield from addends.open_addends(peers, y, masks))
        finally:
            del peers.opening

    with monkeypatch.context() as patch:
        patch.setattr(shifts, "open_addends", open_addends)
        patch.setattr(signs, "open_addends", open_addends)
        add_to_reshares(patch, liar, {0: [1 << 44] * rows})
        ends = ends_of(plan, [np.full(rows, 3), np.full(rows, secret)], {liar: listener}, attempt)
    assert {end.reason for end in ends.values()} == {"product"}
    assert len(seen) == 2
    samples = [words >> at & 15 for words in seen for at in (0, 44, 48, 57)]
    for heard in listener.heard:
        messages = [np.frombuffer(heard[peer], np.uint8) for peer in neighbours(liar)]
        samples += [message[:: 1 if len(message) < 8 * rows else 8] & 15 for message in messages if len(message) >= 512]
    return np.array([np.bincount(sample.astype(int), minlength=16) for sample in samples])


def largest_chi_square(monkeypatch, liar):
    one, other = view_of_a_liar(monkeypatch, liar, 0, 1), view_of_a_liar(monkeypatch, liar, 7, 2)
    assert len(one) > 20
    return ((one - other) ** 2 / np.maximum(one + other, 1)).sum(-1).max()


@pytest.mark.parametrize("liar", PLACES)
def test_the_views_of_a_liar_for_two_secrets_pass_a_chi_square_test(liar, monkeypatch):
    assert largest_chi_square(monkeypatch, liar) < CHI_SQUARE_MAX


def test_that_test_fails_with_masks_of_forty_bits(monkeypatch):
    def draw_masks(peers, like):
        return {number: mask >> 21 for number, mask in addends.draw_masks(peers, like).items()}

    monkeypatch.setattr(shifts, "draw_masks", draw_masks)
    assert largest_chi_square(monkeypatch, 1) > 10 * CHI_SQUARE_MAX


@pytest.mark.parametrize("is_masked", [True, False])
@pytest.mark.parametrize("place", PLACES)
def test_the_opened_bits_of_a_comparison_are_uniform_even_without_a_party_s_own_parts(place, is_masked, monkeypatch):
    plan, masks, opened = packed(plan_of([signed(10, 6400)], ("less", (0, 1)), constants=[0])), {}, []
    real = signs._open_bit

    def open_bit(peers, y, position, mask):
        mask *= np.uint64(is_masked)
        masks[peers.place] = mask
        opened.append(found := (yield from real(peers, y, position, mask)))
        return found

    monkeypatch.setattr(signs, "_open_bit", open_bit)
    ends_of(plan, [np.full(6400, 5)])
    ones = bits.unpack(opened[0] ^ masks[place][0] ^ masks[place][1], 6400).sum()
    assert (abs(ones - 3200) < 200) == is_masked


def test_party_one_cannot_foresee_a_rounding_from_its_own_two_seeds():
    """Otherwise it could try nonces until it likes the result. Only the seed of the two other parties changes here."""
    plan = packed(plan_of([signed(30, ROWS)], ("shift", (0,), 16)))
    parts = dealer.deal(plan, inputs_for(plan), SEED)
    one, other = (
        outputs_of(plan, run_three(plan, parts, secrets_of() | {(2, 3): secrets_of(attempt)[2, 3]}))
        for attempt in (1, 2)
    )
    assert np.mean(np.array(one) != np.array(other)) > 0.2
