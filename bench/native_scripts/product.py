"""A dense matrix product."""

import numpy as np

matrix = np.random.default_rng(0).random((3200, 3200))
print(round((matrix @ matrix).mean(), 3))
