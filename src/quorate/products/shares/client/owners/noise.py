"""The noise of an average, and an owner's account of it.

Each owner adds a part of the variance, so that the fewest owners beside the proposer together add all of it. The
account is exact: several Gaussian mechanisms act like one, whose 1 / scale^2 is the sum of theirs (Dong, Roth and Su
2019).
"""

from __future__ import annotations

import math
from collections.abc import Iterable

from quorate.client.gaussian_noise import DELTA_PPB, SENSITIVITY, delta_of, scale_for

DELTA = DELTA_PPB / 10**9
EPSILON_BUDGET = 10.0
DEVIATION_MIN = 16
"""In last places. From here on, a sum of discrete Gaussians cannot be told from a single one."""
DEVIATIONS_OF_ROOM = 20


def own_deviation(clip: int, epsilon_milli: int, owners: int) -> int:
    """What each of `owners` adds, in last places."""
    whole = scale_for(epsilon_milli / 1000, DELTA) * SENSITIVITY * clip
    return max(DEVIATION_MIN, math.ceil(whole / math.sqrt(owners)) + 1)


def epsilon_of_all(each_milli: Iterable[int]) -> float:
    """The epsilon of several averages together, at the delta of one."""
    scale = sum(scale_for(one / 1000, DELTA) ** -2 for one in each_milli) ** -0.5
    low, high = 0.0, 1e9
    for _ in range(80):
        middle = (low + high) / 2
        low, high = (low, middle) if delta_of(middle, scale) <= DELTA else (middle, high)
    return high
