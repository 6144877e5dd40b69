"""Gaussian noise on a fixed-point grid, for the bottleneck of a split model, and for averages and studies.

Its size follows the exact condition of Balle and Wang (2018), as the textbook formula adds too little above epsilon 8.
It is sampled exactly, with integers (Canonne, Kamath and Steinke 2020). A floating-point sampler ends near 8 standard
deviations, and at epsilon 64 two inputs are that far apart, so many outputs would reveal which input was used.
"""

from __future__ import annotations

import math
import secrets
from collections.abc import Callable, Iterable
from fractions import Fraction
from functools import cache

GRID = 1 << 16
"""Values are integer multiples of 1 / GRID. Their vector is clipped to length 1."""
SENSITIVITY = 2
"""The largest distance between two clipped vectors, whatever the two inputs are."""
DELTA_PPB = 10_000  # the delta of (epsilon, delta)-differential privacy, in parts per billion
DEVIATIONS_OF_ROOM = 20  # the allowed range of a value leaves room for this much noise
Below = Callable[[int], int]
"""A function that returns a uniformly random integer in `range(argument)`."""


def _log_normal_cdf(x: float) -> float:
    if x > -30:
        return math.log(math.erfc(-x / math.sqrt(2)) / 2)
    return -x * x / 2 - math.log(-x * math.sqrt(2 * math.pi)) + math.log1p(-(x**-2) + 3 * x**-4 - 15 * x**-6)


def delta_of(epsilon: float, scale: float) -> float:
    """Return the smallest delta for Gaussian noise whose standard deviation is `scale` times the sensitivity."""
    near, far = 1 / (2 * scale), epsilon * scale
    return max(0.0, math.exp(_log_normal_cdf(near - far)) - math.exp(epsilon + _log_normal_cdf(-near - far)))


def scale_for(epsilon: float, delta: float) -> float:
    """Return the smallest ratio of standard deviation to sensitivity that achieves `epsilon` and `delta`."""
    low, high = 1e-4, 1e7
    for _ in range(80):
        middle = math.sqrt(low * high)
        low, high = (low, middle) if delta_of(epsilon, middle) <= delta else (middle, high)
    return high


@cache
def deviation(epsilon_milli: int) -> int:
    """Return the standard deviation of the noise, in grid steps. One step is added so that the discrete noise equals
    randomly rounded continuous noise, and therefore meets the same privacy condition."""
    return math.ceil(scale_for(epsilon_milli / 1000, DELTA_PPB / 10**9) * SENSITIVITY * GRID) + 1


def clipped(values: Iterable[float]) -> list[int]:
    """Return the values in grid steps, scaled to a vector length of at most GRID. NaN and infinity count as 0."""
    steps = [int(Fraction(value) * GRID) if math.isfinite(value) else 0 for value in values]
    square = sum(step * step for step in steps)
    if square <= GRID * GRID:
        return steps
    return [int(Fraction(step * GRID, math.isqrt(square) + 1)) for step in steps]


def noised(values: Iterable[float], epsilon_milli: int, below: Below = secrets.randbelow) -> list[float]:
    return [(step + gaussian(deviation(epsilon_milli), below)) / GRID for step in clipped(values)]


def gaussian(sigma: int, below: Below) -> int:
    """Return a random integer k, with a probability proportional to exp(-k^2 / (2 sigma^2))."""
    return gaussian_of_variance(sigma * sigma, below)


def gaussian_of_variance(variance: int, below: Below) -> int:
    """Return the same as `gaussian`, for a sigma that is the root of any positive integer."""
    scale = math.isqrt(variance)  # of the discrete Laplace distribution that proposes k
    while True:
        size = below(scale)
        if not _bernoulli_exp(Fraction(size, scale), below):
            continue
        while _bernoulli_exp(Fraction(1), below):
            size += scale
        is_negative = below(2)
        rate = Fraction((size * scale - variance) ** 2, 2 * variance * scale * scale)
        if (size or not is_negative) and _bernoulli_exp(rate, below):
            return -size if is_negative else size


def _bernoulli_exp(rate: Fraction, below: Below) -> bool:
    """Return True with probability exp(-rate)."""
    while rate > 1:
        if not _bernoulli_exp(Fraction(1), below):
            return False
        rate -= 1
    count = 1
    while below(rate.denominator * count) < rate.numerator:
        count += 1
    return count % 2 == 1
