# /// script
# dependencies = ["scipy"]
# ///
"""Solves a sparse system, and finds eigenvalues."""

import numpy as np
from scipy import ndimage, sparse
from scipy.sparse.linalg import eigsh, spsolve

laplace = sparse.diags([-1.0, 2.0, -1.0], [-1, 0, 1], shape=(80, 80), format="csc")
heat = spsolve(laplace, np.ones(80))
print(ndimage.gaussian_filter1d(heat, 3).max())
print(eigsh(laplace, k=3)[0].tolist())
