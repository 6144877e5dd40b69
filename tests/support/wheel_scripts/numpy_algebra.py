# /// script
# dependencies = ["numpy"]
# ///
"""Decomposes and inverts a matrix."""

import numpy as np

rng = np.random.default_rng(1)
a = rng.normal(size=(120, 120))
print("singular values", np.linalg.svd(a, compute_uv=False)[:3].tolist())
print("trace", np.trace(a @ a.T), "determinant", np.linalg.slogdet(a)[1])
print("sum", np.arange(100_000).sum())
np.save("inverse.npy", np.linalg.inv(a))
