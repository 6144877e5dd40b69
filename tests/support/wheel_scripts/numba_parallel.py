# /// script
# dependencies = ["numba"]
# ///
"""Compiles a parallel sum with fast math."""

import numpy as np
from numba import njit, prange


@njit(parallel=True, fastmath=True)
def energy(speeds):
    total = 0.0
    for i in prange(len(speeds)):
        total += 0.5 * speeds[i] ** 2
    return total


print(energy(np.random.default_rng(6).normal(size=10_000)))
