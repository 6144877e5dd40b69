"""The noise of a bottleneck is enough for its epsilon, and the budget cannot be spent twice."""

from __future__ import annotations

import math
import subprocess
import sys
from collections import Counter
from pathlib import Path
from random import Random
from statistics import fmean, pstdev

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorate.client import gaussian_noise
from quorate.client.models.split_files import JOBS_MAX, OwnSplits, Spent
from quorate.errors import BudgetSpent, WrongKey
from quorate.model.units import Digest

DELTA = 1e-5
MODEL = Digest(bytes(32))


def leaked(epsilon: float, scale: float) -> float:
    """Delta by its definition: the mass of one Gaussian above e^epsilon times its neighbour, summed up in steps."""
    start, step = epsilon * scale - 1 / (2 * scale), 1e-3
    places = (start + (number + 0.5) * step for number in range(12_000))
    mass = sum(math.exp(-z * z / 2) * -math.expm1((start - z) / scale) for z in places)
    return mass * step / math.sqrt(2 * math.pi)


def used_scale(epsilon: float) -> float:
    return gaussian_noise.deviation(round(1000 * epsilon)) / (2 * gaussian_noise.GRID)


@pytest.mark.parametrize("epsilon", [0.001, 0.5, 1, 8, 16, 64, 300, 1000])
def test_the_noise_is_just_enough(epsilon: float) -> None:
    assert 0.9 * DELTA < leaked(epsilon, used_scale(epsilon)) <= 1.00001 * DELTA


@pytest.mark.parametrize("epsilon", [9, 16, 32, 64, 1000])
def test_the_textbook_formula_is_forbidden(epsilon: float) -> None:
    textbook = math.sqrt(2 * math.log(1.25 / DELTA)) / epsilon
    assert gaussian_noise.delta_of(epsilon, textbook) > DELTA, "it adds too little noise"
    assert used_scale(epsilon) > textbook


@pytest.mark.slow
def test_the_sampler_is_a_discrete_gaussian() -> None:
    dice, count = Random(1), 8000
    seen = Counter(gaussian_noise.gaussian(2, dice.randrange) for _ in range(count))
    expected = {k: count * math.exp(-k * k / 8) / math.sqrt(8 * math.pi) for k in range(-6, 7)}
    assert sum((seen[k] - mean) ** 2 / mean for k, mean in expected.items()) < 35  # 12 degrees of freedom


@pytest.mark.slow
def test_what_is_sent_is_clipped_and_has_fresh_noise_on_the_grid() -> None:
    sent = [gaussian_noise.noised([30.0, -40.0], 64_000) for _ in range(1000)]
    for column, middle in zip(zip(*sent, strict=True), (0.6, -0.8), strict=True):
        assert fmean(column) == pytest.approx(middle, abs=0.06)
        assert pstdev(column) == pytest.approx(2 * 0.1267, rel=0.15)
        assert all((value * gaussian_noise.GRID).is_integer() for value in column)


@pytest.mark.slow
@given(st.lists(st.floats(), max_size=16))
def test_no_input_is_longer_than_one(values: list[float]) -> None:
    assert sum(step * step for step in gaussian_noise.clipped(values)) <= gaussian_noise.GRID**2


def test_epsilons_add_up_until_the_budget_is_spent(tmp_path: Path) -> None:
    OwnSplits(tmp_path).spend(MODEL, 64_000)
    assert OwnSplits(tmp_path).spent(MODEL).left_milli == 936_000
    with pytest.raises(BudgetSpent, match=r"left 936 of its privacy budget \(epsilon\), and this one needs 936\.001"):
        OwnSplits(tmp_path).spend(MODEL, 936_001)
    OwnSplits(tmp_path).spend(MODEL, 936_000)
    with pytest.raises(BudgetSpent):
        OwnSplits(tmp_path).spend(MODEL, 1)
    assert OwnSplits(tmp_path).spent(Digest(b"1" * 32)) == Spent(0, 0)
    assert Spent(JOBS_MAX, JOBS_MAX).left_milli == 0, "deltas add up too"


def test_a_fresh_name_brings_no_fresh_budget(tmp_path: Path) -> None:
    (tmp_path / "as/clinic").mkdir(parents=True)
    for folder in (".", "as/clinic"):
        (tmp_path / folder / "identity.key").touch()
    for folder in (".", "as/clinic", "tickets/a", "as/clinic/tickets/b"):
        OwnSplits(tmp_path / folder).spend(MODEL, 1000)
    assert OwnSplits(tmp_path).spent(MODEL) == Spent(4, 4000)


@pytest.mark.parametrize("content", [b"-5", b"x", b"\xff"])
def test_a_damaged_account_is_not_taken_for_a_fresh_one(tmp_path: Path, content: bytes) -> None:
    OwnSplits(tmp_path).spend(MODEL, 64_000)
    (tmp_path / "budgets" / MODEL.hex() / "1").write_bytes(content)
    with pytest.raises(WrongKey, match="damaged"):
        OwnSplits(tmp_path).spend(MODEL, 1)


SPENDER = """
import sys
from pathlib import Path
from quorate.client.models.split_files import OwnSplits
from quorate.errors import BudgetSpent
print(flush=True), sys.stdin.read()
try:
    while True:
        OwnSplits(Path(sys.argv[1])).spend(bytes(32), 10_000)
        print("spent")
except BudgetSpent:
    pass
"""


@pytest.mark.slow
def test_two_processes_never_spend_the_same_rest(tmp_path: Path) -> None:
    command = [sys.executable, "-c", SPENDER, str(tmp_path)]
    both = [subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) for _ in range(2)]
    pipes = [(one.stdin, one.stdout) for one in both if one.stdin and one.stdout]
    for _, said in pipes:
        said.readline()
    for told, _ in pipes:
        told.close()
    assert sum(said.read().count("spent") for _, said in pipes) == 100
    for one in both:
        with one:
            assert one.wait() == 0
