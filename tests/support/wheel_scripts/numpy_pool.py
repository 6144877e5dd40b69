# /// script
# dependencies = ["numpy"]
# ///
"""Simulates random walks in two processes."""

from multiprocessing import Pool

import numpy as np


def walk(seed):
    return float(np.random.default_rng(seed).normal(size=5000).cumsum().max())


if __name__ == "__main__":
    with Pool(2) as pool:
        print(pool.map(walk, range(6)))
