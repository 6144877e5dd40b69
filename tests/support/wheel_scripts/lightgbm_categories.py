# /// script
# dependencies = ["lightgbm", "pandas", "scikit-learn"]
# ///
"""Trains a classifier on categorical columns."""

import pandas as pd
from lightgbm import LGBMClassifier

sales = pd.read_csv("sales.csv", dtype={"city": "category", "product": "category"})
x = sales[["city", "product", "units"]]
model = LGBMClassifier(n_estimators=10, verbose=-1).fit(x, sales.price > 20)
print(model.predict_proba(x.head(3)).tolist(), model.feature_importances_)
