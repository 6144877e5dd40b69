# /// script
# dependencies = ["scikit-learn"]
# ///
"""Searches the options of a logistic regression."""

import numpy as np
from sklearn.datasets import load_breast_cancer
from sklearn.linear_model import LogisticRegression
from sklearn.metrics import classification_report
from sklearn.model_selection import GridSearchCV
from sklearn.pipeline import make_pipeline
from sklearn.preprocessing import StandardScaler

x, y = load_breast_cancer(return_X_y=True)
search = GridSearchCV(LogisticRegression(), {"class_weight": [None, "balanced"]}, cv=2)
model = make_pipeline(StandardScaler(), search).fit(x[:400], y[:400])
print(classification_report(y[400:], model.predict(x[400:])))
np.savetxt("probabilities.txt", model.predict_proba(x[400:]))
