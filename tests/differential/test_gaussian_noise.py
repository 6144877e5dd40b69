"""Our Gaussian noise and its account of epsilon, against OpenDP."""

from __future__ import annotations

from bisect import bisect
from collections import Counter
from random import Random
from typing import Any

import pytest
from tests.support.long_mode import FRESH, sample

from quorate.client.gaussian_noise import GRID, SENSITIVITY, deviation, gaussian_of_variance
from quorate.products.shares.client.owners.noise import DELTA, epsilon_of_all

pytest.importorskip("opendp", reason="needs make guests")
from opendp import combinators, domains, measurements, metrics, mod

pytestmark = pytest.mark.slow
EDGES = (-2.2, -1.2, -0.4, 0.4, 1.2, 2.2)
CHI_SQUARE_MAX = 54
"""OpenDP takes no seed. With six degrees of freedom, equal samplers exceed this less than once in 10^9 runs."""


def mechanism(sigma: float) -> Any:
    mod.enable_features("contrib")
    vectors = domains.vector_domain(domains.atom_domain(T="i64"))
    return measurements.make_gaussian(vectors, metrics.l2_distance(T="i64"), float(sigma))


@pytest.mark.parametrize("variance", [1, 3, 17, deviation(8000) ** 2])
def test_our_samples_cannot_be_told_from_those_of_opendp(variance: int) -> None:
    dice, count, sigma = Random(FRESH), sample(5000, large=100_000), variance**0.5
    ours = Counter(bisect(EDGES, gaussian_of_variance(variance, dice.randrange) / sigma) for _ in range(count))
    theirs = Counter(bisect(EDGES, number / sigma) for number in mechanism(sigma)([0] * count))
    assert sum((ours[at] - theirs[at]) ** 2 / both for at, both in (ours + theirs).items()) < CHI_SQUARE_MAX


@pytest.mark.parametrize("each_milli", [[500], [8000], [64_000], [1000] * 5, [300, 2000, 7000]])
def test_our_epsilon_lies_just_below_the_bound_of_opendp(each_milli: list[int]) -> None:
    """OpenDP goes through concentrated privacy, which gives an upper bound. Our condition is exact."""
    together = combinators.make_composition([mechanism(deviation(one)) for one in each_milli])
    bound = combinators.make_zCDP_to_approxDP(together).map(SENSITIVITY * GRID).epsilon(DELTA)
    assert 0.9 * bound < epsilon_of_all(each_milli) <= bound
