"""The pads, masks and waiting checks of the packed engine, whose absence would change no result."""

from __future__ import annotations

import numpy as np
import pytest
from tests.support.shares.packed_liars import flip_ands
from tests.support.shares.share_runs import packed, secrets_of
from tests.unit.mpc.test_packed_attacks import honest_reasons
from tests.unit.mpc.test_packed_engine import chain_of

from quorate.model.shares.mpc_session import PLACES
from quorate.mpc.packed import addends, bits
from quorate.mpc.plans import schedule
from quorate.mpc.plans.checker import check
from quorate.mpc.rounds import Peers


def party_one(attempt):
    """Only the seed that it shares with party 2 depends on the attempt, so party 3 knows the rest."""
    return Peers(1, {2: secrets_of(attempt)[1, 2], 3: secrets_of()[1, 3]}, None)


def test_the_message_of_an_and_gate_has_a_pad_that_its_receiver_lacks():
    zeros = np.zeros((2, 1000), np.uint64)
    one, other = (np.frombuffer(next(bits.and_bits(party_one(at), zeros, zeros))[1], np.uint8) for at in (1, 2))
    assert 0.48 < np.unpackbits(one ^ other).mean() < 0.52


def test_the_masks_of_addends_are_uniform_modulo_both_primes():
    for mask in addends.draw_masks(party_one(1), np.zeros((2, 10_000), np.uint64)).values():
        assert np.allclose((mask / 2**61).mean(1), 0.5, atol=0.02)


@pytest.mark.parametrize("liar", PLACES)
def test_a_lie_before_a_check_that_frees_memory_is_caught_by_it(liar, monkeypatch):
    plan = packed(chain_of(100, 6))
    monkeypatch.setattr(schedule, "KEPT_ELEMENTS_MIN", 0)
    assert any(group.checks_first for group in schedule.order_of(check(plan)).groups)
    flip_ands(monkeypatch, liar, 1, {(0, 0): 1})
    assert honest_reasons(plan, liar) == ["product"] * 2
