"""What one party sees does not depend on the data. The seeds are fixed, so these statistics never change."""

from __future__ import annotations

import numpy as np
import pytest
from tests.support.shares.share_liars import letter, neighbours
from tests.support.shares.share_runs import SEED, Listener, plan_of, secrets_of, signed

from quorate.mpc import field, rounds
from quorate.mpc.dealer import deal, read_part
from quorate.mpc.local_parties import run_three
from quorate.mpc.plans.checker import check
from quorate.mpc.sharing import split, value_at

pytestmark = pytest.mark.slow


COUNT = 600
CHI_SQUARE_MAX = 56.5
"""With 16 bins, chance exceeds this once in a million tests."""


def bins(words: np.ndarray) -> np.ndarray:
    """How often each value of the lowest four bits occurs, and of the highest."""
    return np.array([np.bincount(bits.ravel().astype(int), minlength=16) for bits in (words & 15, words >> 57)])


def views(bits: int, value: int, attempt: int) -> list[np.ndarray]:
    """Of each party: its part, every long message that it gets, and every long value that it opens."""
    plan = plan_of([signed(bits, COUNT)], ("multiply", (0, 0)), ("shift", (1,), 2), ("maximum", (2, 0)))
    parts, lanes = deal(plan, [np.full(COUNT, value)], bytes([attempt]) * 32), check(plan).primes
    listeners, seen = {place: Listener() for place in (1, 2, 3)}, []
    run_three(plan, parts, secrets_of(attempt), lambda place, exchange: listeners[place](plan, place, exchange))
    for place, listener in listeners.items():
        seen.append(read_part(place, parts[place - 1], lanes, 2 * COUNT))
        for heard in listener.heard:
            words = {peer: np.frombuffer(heard[peer], field.WORD) for peer in neighbours(place)}
            seen += words.values()
            if letter(heard) == "o":
                seen.append(value_at({peer: each[None, :COUNT] for peer, each in words.items()}, 0))
    return [bins(words) for words in seen if words.size >= COUNT]


def largest_chi_square(bits: int) -> float:
    """The run on zeros is also a simulation of the view by somebody who does not have the data."""
    one, other = np.array(views(bits, 0, 1)), np.array(views(bits, 7 << bits - 4 | 1, 2))
    assert len(one) > 60
    return ((one - other) ** 2 / np.maximum(one + other, 1)).sum(-1).max()


@pytest.mark.parametrize("bits", [4, 12])
def test_the_views_for_two_inputs_pass_a_chi_square_test(bits: int) -> None:
    assert largest_chi_square(bits) < CHI_SQUARE_MAX


def test_that_test_fails_without_masks(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(rounds, "_naturals", lambda noise, count, bits: np.zeros(count, object))
    assert largest_chi_square(4) > 10 * CHI_SQUARE_MAX


@pytest.mark.parametrize(("holders", "threshold"), [(3, 2), (5, 3)])
def test_one_share_is_uniform(holders: int, threshold: int) -> None:
    for share in split(np.full(8000, 42), holders, threshold, SEED).values():
        assert ((bins(share) - 1000) ** 2 / 1000).sum(-1).max() < CHI_SQUARE_MAX
