"""Differential privacy noise for an average, and the accounting of an owner's total privacy loss.

Each owner adds a part of the variance, so that even the fewest owners allowed, without the proposer, add all of it.
Gaussian mechanisms compose exactly into one whose 1 / scale^2 is the sum of theirs (Dong, Roth and Su 2019).
"""

from __future__ import annotations

import math
from collections.abc import Iterable

from quorate.client.gaussian_noise import DELTA_PPB, SENSITIVITY, delta_of, scale_for

DELTA = DELTA_PPB / 10**9
EPSILON_BUDGET = 10.0  # the default limit on an owner's total privacy loss
DEVIATION_MIN = 16
"""In units of the last decimal place. From this size, a sum of discrete Gaussians looks like a single one."""


def own_deviation(clip: int, epsilon_milli: int, owners: int) -> int:
    """Return the standard deviation of the noise that each of `owners` adds, in units of the last decimal place."""
    whole = scale_for(epsilon_milli / 1000, DELTA) * SENSITIVITY * clip
    return max(DEVIATION_MIN, math.ceil(whole / math.sqrt(owners)) + 1)


def epsilon_of_all(each_milli: Iterable[int]) -> float:
    """Return the combined epsilon of several averages or studies, at the same `DELTA` as a single one."""
    scale = sum(scale_for(one / 1000, DELTA) ** -2 for one in each_milli) ** -0.5
    low, high = 0.0, 1e9
    for _ in range(80):
        middle = (low + high) / 2
        low, high = (low, middle) if delta_of(middle, scale) <= DELTA else (middle, high)
    return high
