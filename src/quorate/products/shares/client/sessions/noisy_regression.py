"""Least squares from cross products with noise, with standard errors that include it (docs/spec/study-noise.md)."""

from __future__ import annotations

import math
from collections.abc import Sequence
from fractions import Fraction
from typing import Any, NamedTuple

import numpy as np

from quorate.client.user_text.user_warnings import print_warning

RELATIVE_NOISE_MAX = 0.4
"""Beyond this size of the noise relative to the covariates' products, the error is no longer linear in the noise."""
TOO_NOISY = (
    "a regression is NaN, because its noise is too large for its covariates; declare narrower ranges, use fewer "
    "covariates and results, or agree on a larger epsilon"
)


class NoisyFit(NamedTuple):
    estimates: Any
    variances: Any
    residual_squares: float


def fit_noisy_linear(
    sums: Any, units: Sequence[Fraction], count: int, middles: Sequence[int], variances: Any
) -> NoisyFit:
    """Fit the last column by the `count` columns before it, of which the ones may be the first.

    `sums` has the cross products of the ones and of each column's integers less its middle. Each element has its own
    noise with the given variance.
    """
    size = len(units)
    products = (sums.astype(float) + sums.astype(float).T) / 2
    noise = np.broadcast_to(variances, (size, size)) / (2 - np.eye(size))
    uncentre = np.eye(size)
    uncentre[1:, 0] = middles
    # With an intercept, the centred columns give the same fit and lose fewer digits.
    mixing = np.eye(size) if count == size - 1 else uncentre[1:]
    covariates, outcome = mixing[:-1], mixing[-1]
    inverse = _invert_unless_noisy(covariates @ products @ covariates.T, covariates, noise)
    if inverse is None or products[0, 0] <= count:
        print_warning(TOO_NOISY)
        return NoisyFit(np.full(count, np.nan), np.full(count, np.nan), math.nan)
    estimates = inverse @ covariates @ products @ outcome
    residual = outcome - estimates @ covariates
    squares = max(residual @ products @ residual, 0)
    # The noise E changes the estimates by inverse @ covariates @ E @ residual.
    of_noise = noise * np.outer(residual, residual) * (1 - np.eye(size)) + np.diag(noise @ residual**2)
    influence = inverse @ covariates
    covariance = inverse * squares / (products[0, 0] - count) + influence @ of_noise @ influence.T
    back = np.diag([float(units[-1] / unit) for unit in units[-count - 1 : -1]])
    if count == size - 1:
        back[0, 1:] = -float(units[-1]) * uncentre[1:-1, 0]
        estimates[0] += middles[-1]
    return NoisyFit(back @ estimates, np.diagonal(back @ covariance @ back.T), squares * float(units[-1]) ** 2)


def _invert_unless_noisy(matrix: Any, mixing: Any, noise: Any) -> Any:
    """Invert `matrix`, which is mixing @ products @ mixing.T. Return None if the noise could nearly cancel it."""
    if (np.diagonal(matrix) <= 0).any():
        return None
    scales = np.outer(*[np.diagonal(matrix) ** -0.5] * 2)
    if np.linalg.eigvalsh(matrix * scales)[0] < 1e-12:
        return None
    inverse = np.linalg.inv(matrix * scales) * scales
    metric = mixing.T @ inverse @ mixing
    lengths = np.diagonal(metric)
    # This is the expected squared Frobenius norm of the noise, in coordinates in which the matrix is the identity.
    square = (noise * (np.outer(lengths, lengths) + metric**2 * (1 - np.eye(len(noise))))).sum()
    return inverse if square <= RELATIVE_NOISE_MAX**2 else None
