"""Sorting and grouping in pandas."""

import numpy as np
import pandas as pd

draw = np.random.default_rng(0)
table = pd.DataFrame({"shop": draw.integers(0, 5_000, 3_000_000), "amount": draw.random(3_000_000)})
print(table.sort_values("amount").groupby("shop").amount.agg(["median", "std"]).describe().round(4))
