# /// script
# dependencies = ["lightgbm"]
# ///
"""Trains a regression, with times in the log."""

import logging

import lightgbm as lgb
import numpy as np

logging.basicConfig(level=logging.INFO, format="%(asctime)s %(message)s")
lgb.register_logger(logging.getLogger())
x = np.random.default_rng(5).normal(size=(600, 5))
model = lgb.train({"objective": "regression", "num_leaves": 7}, lgb.Dataset(x, x[:, 0] ** 2 + x[:, 1]), 15)
print(model.predict(x[:3]).tolist())
model.save_model("model.txt")
