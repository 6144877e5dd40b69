"""Applies a small neural network from saved weights with numpy. It tells whether points lie inside the unit circle.

quorate run inference.py                 # makes weights.npz if there is none
quorate run inference.py 0.5,0.5 1,1 --file weights.npz
"""

import sys
from pathlib import Path

import numpy as np

if not Path("weights.npz").exists():
    # The first layer is random. The second is fitted to the squared distance from the centre.
    draw = np.random.default_rng(1)
    samples, first, bias = draw.uniform(-2, 2, (2000, 2)), draw.normal(size=(2, 64)), draw.normal(size=64)
    second = np.linalg.lstsq(np.maximum(samples @ first + bias, 0), 1 - (samples**2).sum(axis=1), rcond=1e-8)[0]
    np.savez("weights.npz", first=first, bias=bias, second=8 * second)

texts = sys.argv[1:] or ["0,0", "0.6,0.6", "0.9,0.9", "0,-1.5"]
points = np.array([text.split(",") for text in texts], dtype=float)
with np.load("weights.npz") as weights:
    scores = np.maximum(points @ weights["first"] + weights["bias"], 0) @ weights["second"]
for text, chance in zip(texts, 1 / (1 + np.exp(-scores)), strict=True):
    print(f"{text} is {'inside' if chance > 0.5 else 'outside'} ({chance:.3f})")
