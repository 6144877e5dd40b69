# /// script
# dependencies = ["xgboost-cpu"]
# ///
"""Trains a classifier, and saves it."""

import numpy as np
import xgboost as xgb

x = np.random.default_rng(4).normal(size=(500, 6))
data = xgb.DMatrix(x, label=x[:, 0] * x[:, 1] > 0)
model = xgb.train({"objective": "binary:logistic", "subsample": 0.8}, data, 8, evals=[(data, "train")])
model.save_model("model.json")
