"""A figure of matplotlib."""

import io

import matplotlib.pyplot as plt
import numpy as np

figure, axes = plt.subplots(3, 3)
for each, points in zip(axes.flat, np.random.default_rng(0).random((9, 3, 3_000)), strict=True):
    each.scatter(points[0], points[1], c=points[2])
figure.savefig(io.BytesIO())
print(len(figure.axes))
