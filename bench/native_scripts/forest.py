"""A random forest."""

from sklearn.datasets import make_classification
from sklearn.ensemble import RandomForestClassifier

rows, labels = make_classification(4_000, random_state=0)
print(RandomForestClassifier(50, random_state=0).fit(rows[:3_000], labels[:3_000]).score(rows[3_000:], labels[3_000:]))
