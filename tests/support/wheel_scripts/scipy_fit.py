# /// script
# dependencies = ["scipy"]
# ///
"""Fits a curve, and solves a linear program and a pendulum."""

import numpy as np
from scipy import integrate, optimize

x = np.linspace(0, 4, 50)
y = 2.5 * np.exp(-1.3 * x) + np.random.default_rng(2).normal(0, 0.05, 50)
print(optimize.curve_fit(lambda x, a, b: a * np.exp(-b * x), x, y)[0].tolist())
print(optimize.linprog([-1, -2], [[1, 1], [1, 3]], [4, 6]).x)
print(integrate.solve_ivp(lambda t, s: [s[1], -np.sin(s[0])], (0, 10), [1, 0]).y[:, -1].tolist())
