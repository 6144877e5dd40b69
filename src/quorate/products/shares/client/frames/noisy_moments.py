"""The mean and the spread of a column in a study with noise. The client derives them from the noisy sums."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import numpy as np

from quorate.products.shares.client.tracing.leak_check import marked
from quorate.products.shares.client.tracing.recorder import Scaled
from quorate.products.shares.client.tracing.secret import Secret, on_client

COUNT_DEVIATIONS_MIN = 4
"""A count below this many standard deviations of its noise could be that of an empty group, and divides nothing."""


def centre(x: Scaled) -> tuple[Scaled, int]:
    """Subtract the middle of the range from the integers, and return it too. Smaller numbers need less noise."""
    middle = (x.gate.low + x.gate.high) // 2
    return x.after("subtract", x.constant(middle)) if middle else x, middle


def estimate_moment(statistic: str, x: Any, count: Any, add: Callable[[Any], Any], ddof: int) -> Any:
    """Return the mean, var, std or sem of x. `add` sums a column over the same rows that `count` counts."""
    centred, middle = centre(x.value)
    tracing, unit = x.tracing, float(centred.unit)
    x = Secret(tracing, centred, True)
    total = add(x)
    count_variance = tracing.find_variance(count)
    if isinstance(count, Secret):
        is_large = on_client("greater_equal", (count, COUNT_DEVIATIONS_MIN * count_variance**0.5), {})
        count = on_client("where", (is_large, count, marked(np.nan)), {})
    mean = on_client("divide", (total, count), {})
    if statistic == "mean":
        return mean + middle * unit
    variance = np.maximum((add(x * x) - total * mean) / (count - ddof), 0)
    if statistic == "sem":
        noise = tracing.find_variance(total) * unit**2 + mean * mean * count_variance
        return np.sqrt(variance / count + noise / (count * count))
    return variance if statistic == "var" else np.sqrt(variance)
