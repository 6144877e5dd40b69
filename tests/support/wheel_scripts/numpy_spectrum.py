# /// script
# dependencies = ["numpy"]
# ///
"""Finds the peaks of a spectrum."""

import numpy as np

t = np.linspace(0, 1, 4096, dtype=np.float32)
wave = np.sin(2 * np.pi * 50 * t) * np.exp(-t) + np.tanh(t)
power = np.abs(np.fft.rfft(wave))
print("peaks", np.argsort(power)[-3:], "mean", np.log1p(power).mean())
np.savez_compressed("spectrum.npz", power=power)
