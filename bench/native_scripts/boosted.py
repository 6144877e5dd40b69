"""Boosted trees."""

import numpy as np
import xgboost

rows = np.random.default_rng(0).random((50_000, 20))
known = xgboost.DMatrix(rows, rows[:, 0] * rows[:, 1])
print(round(float(xgboost.train({}, known, 60).predict(known).mean()), 3))
