"""The estimate for patient colluders, against a direct simulation of its model."""

from __future__ import annotations

from random import Random

import pytest

from quorate.verify import patient_odds
from quorate.verify.patient_odds import REDRAWS_MAX, Vote, estimate_patient_ppb

UNEVEN = [1, 2, 2, 3, 5, 6, 6, 6, 6, 6, 6, 6]


def play_run(dice, honest, colluders, vote):
    """Return whether the colluders win. With too few places they block the job if they can."""
    weights = [*honest, *[1.0] * colluders]
    for _ in range(1 + REDRAWS_MAX):
        drawn = sorted(range(len(weights)), key=lambda one: dice.expovariate(weights[one]))[: vote.size]
        held = sum(one >= len(honest) for one in drawn)
        if held >= vote.needed or held <= vote.size - vote.needed:
            return held >= vote.needed
    return False


@pytest.mark.parametrize("vote", [Vote(4, 3, 1), Vote(3, 3, 1)])
def test_uneven_weights_drift_and_redraws_match_a_simulation(vote):
    drifted = [weight / 12 for weight in UNEVEN[:5]] + [1.0] * 4
    dice = Random(1)
    share = sum(play_run(dice, drifted, 3, vote) for _ in range(10_000)) / 10_000
    assert estimate_patient_ppb(UNEVEN, 3, 0, vote) / 10**9 == pytest.approx(share, abs=0.012)


def test_equal_weights_without_drift_give_the_exact_odds(monkeypatch):
    monkeypatch.setattr(patient_odds, "DRIFT_FACTOR", 1)
    win, block = 5 / 70, 30 / 70  # of the ways to draw four of eight operators, with three or two colluders
    expected = win * (1 + block + block**2 + block**3)
    assert estimate_patient_ppb([7] * 12, 3, 4, Vote(4, 3, 3)) / 10**9 == pytest.approx(expected)


def test_further_rounds_help_only_colluders_that_have_members_to_spare():
    def estimate(colluders, rounds):
        return estimate_patient_ppb([1] * 20, colluders, 0, Vote(4, 3, rounds))

    assert estimate(3, 1) == estimate(3, 3)
    assert estimate(9, 1) < estimate(9, 3)


@pytest.mark.parametrize(("colluders", "absent", "expected"), [(2, 0, 0), (3, 0, 10**9), (3, 1, 10**9), (4, 0, 10**9)])
def test_a_pool_of_one_cohort_is_never_or_always_captured(colluders, absent, expected):
    assert estimate_patient_ppb([1, 1, 1, 900], colluders, absent, Vote(4, 3, 1)) == expected
