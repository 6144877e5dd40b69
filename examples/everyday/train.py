"""Trains a classifier with scikit-learn, and applies it to rows that it has not seen.

    quorate run train.py 10 --out .                    # ten epochs; model.npz is the checkpoint
    quorate run train.py 20 --out . --file model.npz   # ten more: the same weights as twenty at once

The checkpoint holds arrays. A pickle that comes from other machines could run code on yours.
"""

import hashlib
import sys
from pathlib import Path

import numpy as np
from sklearn.linear_model import SGDClassifier

import quorate

epochs = int(sys.argv[1]) if sys.argv[1:] else 20
seed = int(sys.argv[2]) if sys.argv[2:] else 0

draw = np.random.default_rng(1)
rows = draw.normal(size=(5000, 20))
labels = rows @ draw.normal(size=20) + draw.normal(size=5000) > 0
seen, unseen = slice(4000), slice(4000, None)

weights, bias, done = np.zeros((1, 20)), np.zeros(1), 0
if Path("model.npz").exists():
    with np.load("model.npz") as saved:
        weights, bias, done = saved["weights"], saved["bias"], int(saved["epochs"])

for epoch in range(done, epochs):
    step = {"learning_rate": "constant", "eta0": 0.02 / (1 + epoch), "max_iter": 1, "tol": None}
    model = SGDClassifier("log_loss", random_state=1000 * seed + epoch, **step)
    model.fit(rows[seen], labels[seen], coef_init=weights, intercept_init=bias)
    weights, bias = model.coef_, model.intercept_
    np.savez("model.npz", weights=weights, bias=bias, epochs=epoch + 1)
    quorate.progress((epoch + 1) / epochs)

predicted = rows[unseen] @ weights[0] + bias > 0
print(f"trained for {max(0, epochs - done)} epochs")
print(f"right on {np.mean(predicted == labels[unseen]):.1%} of the unseen rows")
print("weights", hashlib.sha256(weights.tobytes() + bias.tobytes()).hexdigest()[:16])
