# /// script
# dependencies = ["scikit-learn"]
# ///
"""Cross-validates a forest, and saves it."""

import sys

import joblib
from sklearn.datasets import load_wine
from sklearn.ensemble import RandomForestClassifier
from sklearn.model_selection import cross_validate

x, y = load_wine(return_X_y=True)
forest = RandomForestClassifier(10, random_state=0, n_jobs=-1)
scores = cross_validate(forest, x, y, cv=3)
print(scores["test_score"])
print(scores["fit_time"], file=sys.stderr)
joblib.dump(forest.fit(x, y), "forest.joblib")
