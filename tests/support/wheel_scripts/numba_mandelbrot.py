# /// script
# dependencies = ["numba"]
# ///
"""Compiles a loop over complex numbers."""

from numba import njit


@njit
def steps(c):
    z = 0j
    for step in range(50):
        z = z * z + c
        if abs(z) > 2:
            return step
    return 50


print([steps(complex(x / 10, 0.6)) for x in range(-15, 6)])
