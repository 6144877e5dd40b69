# /// script
# dependencies = ["xgboost-cpu", "scikit-learn"]
# ///
"""Trains a regression through the interface of scikit-learn."""

from sklearn.datasets import load_diabetes
from xgboost import XGBRegressor

x, y = load_diabetes(return_X_y=True)
model = XGBRegressor(n_estimators=15, max_depth=3).fit(x[:350], y[:350])
print(model.score(x[350:], y[350:]), model.feature_importances_)
