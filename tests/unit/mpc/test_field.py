"""Both sets of kernels against Python's integers, and Shamir's split and join."""

from __future__ import annotations

import subprocess
import sys
from itertools import combinations

import numpy as np
import pytest
from tests.support.repository import ROOT
from tests.support.shares.share_runs import SEED, ends_of, inputs_for, plan_of, signed

from quorate.errors import InvalidField
from quorate.mpc import field, numpy_kernels
from quorate.mpc.plans.circuit import PRIMES
from quorate.mpc.sharing import Noise, join, split, value_at

EDGES = [0, 1, 2, 6, 7, -1, -2, -6, -7, 2**30, 2**31 - 1, 2**31, 2**60, 2**60 - 1, *PRIMES, field.ratio(1, 3)]
SECRETS = np.array([[0, -1, 5], [2**120 - 1, 1 - 2**120, 2**63]], object)


@pytest.fixture(params=["numpy", "numpy for all lengths", "integers for all lengths", "numba"])
def kernels(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(field, "kernels", numpy_kernels)
    if "all lengths" in request.param:
        for limit in ("SHORT", "PRODUCTS_FEW"):
            monkeypatch.setattr(numpy_kernels, limit, 0 if "numpy" in request.param else 1 << 30)
    assert request.param != "numba" or field.accelerate()


def lanes(integers: np.ndarray) -> np.ndarray:
    return field.of_integers(integers, 2)


def drawn(*shape: int) -> np.ndarray:
    return field.to_naturals(Noise(SEED, str(shape)).residues(2, int(np.prod(shape)))).reshape(shape)


@pytest.mark.slow
@pytest.mark.usefixtures("kernels")
def test_products_and_sums_of_edges_and_random_numbers() -> None:
    x = np.array([*EDGES, *drawn(80)], object)
    assert field.to_naturals(lanes(x)).tolist() == (x % field.MODULUS).tolist()
    assert np.array_equal(field.times(lanes(x[:, None]), lanes(x[None])), lanes(x[:, None] * x))
    assert np.array_equal(field.total(lanes(x), 1, running=True), lanes(x.cumsum()))
    for factor in x:
        for count in (1, 2, 3, 4):
            assert np.array_equal(field.combine(*[(factor, lanes(x))] * count, plus=-1), lanes(count * factor * x - 1))


@pytest.mark.slow
@pytest.mark.usefixtures("kernels")
@pytest.mark.parametrize("sizes", [(1, 1, 1), (2, 64, 3), (3, 129, 1), (2, 2048, 2), (1, 4099, 2), (130, 2, 131)])
def test_matrix_products_are_exact_with_the_largest_elements(sizes: tuple[int, int, int]) -> None:
    x, y = drawn(*sizes[:2]), drawn(*sizes[1:])
    for left, right in ((x, y), (x * 0 - 1, y * 0 - 1), (x * 0 - 2, y * 0 - 2)):
        assert np.array_equal(field.matmul(lanes(left), lanes(right)), lanes(left @ right))


@pytest.mark.slow
def test_parties_give_the_same_bytes_with_and_without_numba(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(field, "kernels", numpy_kernels)
    plan = plan_of([signed(30, 9, 9)] * 2, ("matmul", (0, 1)), ("shift", (2,), 7), ("maximum", (3, 0)))
    plain = ends_of(plan, inputs_for(plan))
    assert field.accelerate()
    assert ends_of(plan, inputs_for(plan)) == plain


@pytest.mark.slow
def test_a_party_needs_no_numba() -> None:
    program = """
import sys
from tests.support.shares.share_runs import *
from quorate.mpc import field
assert "numba" not in sys.modules
sys.modules["numba"] = None
plan = plan_of([signed(9)], ("absolute", (0,)))
print(field.accelerate(), outputs_of(plan, ends_of(plan, [np.array(-7)])))"""
    assert subprocess.check_output([sys.executable, "-c", program], cwd=ROOT, text=True) == "False [7]\n"


@pytest.mark.parametrize(("holders", "threshold"), [(3, 2), (3, 3), *((5, needed) for needed in range(1, 6))])
def test_any_threshold_of_the_shares_gives_the_secret_and_fewer_do_not(holders: int, threshold: int) -> None:
    shares = split(SECRETS, holders, threshold, SEED)
    for chosen in (shares.items(), *combinations(shares.items(), threshold)):
        assert join(dict(chosen), threshold).tolist() == SECRETS.tolist()
    for fewer in map(dict, combinations(shares.items(), threshold - 1)):
        assert not fewer or (value_at(fewer, 0) != lanes(SECRETS)).all()
        with pytest.raises(InvalidField, match="at least the threshold"):
            join(fewer, threshold)


def test_what_split_and_join_refuse() -> None:
    for wrong in ((SECRETS, 5, 6, SEED), (SECRETS, 5, 0, SEED), (SECRETS, 3, 2, b"short"), ([0.5], 3, 2, SEED)):
        with pytest.raises(InvalidField):
            split(*wrong)
    with pytest.raises(InvalidField, match="cannot be shared"):
        split(SECRETS + 1, 3, 2, SEED)
    with pytest.raises(InvalidField, match="do not fit together"):
        join(split(SECRETS, 5, 3, SEED) | {4: split(SECRETS, 5, 3, bytes(32))[4]}, 3)
