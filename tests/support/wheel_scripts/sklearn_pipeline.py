# /// script
# dependencies = ["scikit-learn"]
# ///
import numpy as np
from sklearn.datasets import load_breast_cancer
from sklearn.linear_model import LogisticRegression
from sklearn.metrics import classification_report
from sklearn.model_selection import GridSearchCV
from sklearn.pipeline import make_pipeline
from sklearn.preprocessing import StandardScaler

x, y = load_breast_cancer(return_X_y=True)
model = make_pipeline(StandardScaler(), GridSearchCV(LogisticRegression(), {"C": [0.1, 1]}, cv=2)).fit(x[:400], y[:400])
print(classification_report(y[400:], model.predict(x[400:])))
np.savetxt("probabilities.txt", model.predict_proba(x[400:]))
