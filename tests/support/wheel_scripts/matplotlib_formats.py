# /// script
# dependencies = ["matplotlib"]
# ///
"""Saves a histogram in three formats."""

import matplotlib.pyplot as plt
import numpy as np

counts, _, _ = plt.hist(np.random.default_rng(10).normal(size=500), bins=12)
plt.title("Errors")
for ending in ("png", "svg", "pdf"):
    plt.savefig(f"errors.{ending}", dpi=50)
print(counts)
