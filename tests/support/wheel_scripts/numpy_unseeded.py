# /// script
# dependencies = ["numpy", "tqdm"]
# ///
"""Estimates pi without a seed, with a progress bar and a stop watch."""

import sys
import time

import numpy as np
from tqdm import trange

start = time.perf_counter()
shares = [np.mean(np.hypot(*np.random.rand(2, 2000)) < 1) for _ in trange(100)]
print("pi is about", round(4 * np.mean(shares)))
print(f"{4 * np.mean(shares)} after {time.perf_counter() - start} s", file=sys.stderr)
