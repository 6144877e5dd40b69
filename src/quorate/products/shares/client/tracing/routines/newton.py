"""Fits a model on shares by Newton's method, for a fixed number of iterations.

The covariates are standardized and decorrelated on shares, so that fixed-point numbers suit any units, and also powers
and interactions. The client takes one last step in floating point from the opened gradient and information matrix. The
size of that step shows whether the fit converged.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from fractions import Fraction
from typing import NamedTuple

import numpy as np

from quorate.products.shares.client.tracing.routines.fixed import Fixed, count_halvings, multiply_rounded, stack_columns
from quorate.products.shares.client.tracing.routines.nonlinear import divide

COVARIATE_POINT = 26
SCALE_BITS = 16
"""A covariate's standard deviation must be above 2^-16 of its range."""
DEVIATIONS_MAX = 64
COEFFICIENT_POINT = 22
SCORE_POINT = 24
_COEFFICIENT_MAX = 32
_OPENED_BITS_MAX = 116
_INVERSE_MAX = 4096
_INVERSE_STEPS_FIRST = 7
_INVERSE_STEPS = 4
_WHITENING_STEPS = [(19, 16)] * 9 + [(12, 4)]
"""Each pair (a, b) maps a singular value s to s * (a - b * s^2) / 8. The first kind multiplies a small one by 2.4, and
keeps a large one between 0.37 and 1. The last moves them all closer to 1."""


class Limits:
    """Clamps values, and remembers by how much, because a fit with a clamped value is wrong."""

    def __init__(self) -> None:
        self._excesses: list[Fixed] = []

    def clamp(self, x: Fixed, low: Fraction | int, high: Fraction | int) -> Fixed:
        raised = x.at_least(low)
        clamped = raised.at_most(high)
        self._excesses.append((raised - x) + (raised - clamped))
        return clamped

    def count_exceeded(self, start: Fixed) -> Fixed:
        """Return `start` plus the number of values of which any element was clamped."""
        return sum((x.constant(0).less(x.sum_all()) for x in self._excesses), start)


class Covariates(NamedTuple):
    """The covariates as the columns of `matrix`, with means near 0, variances up to 1, and 0 in dropped rows.

    A row is ((x - `centres`) * `scales`) @ `whitening`, where x has the covariates after `fit_into_unit`. `outliers` is
    0 unless one had to be clamped.
    """

    matrix: Fixed
    centres: Fixed
    scales: Fixed
    whitening: Fixed
    outliers: Fixed


class RowTerms(NamedTuple):
    """What each row adds to the derivatives of a log-likelihood, as columns. `limits` has what was clamped for them.

    With the design X, the gradient is X' `residuals`. The information matrix is X' diag(`variances`) X, less M' M for
    the `means` M of a Cox regression's risk sets.
    """

    residuals: Fixed
    variances: Fixed
    limits: Limits
    means: Fixed | None = None


class Derivatives(NamedTuple):
    """The log-likelihood's gradient as a column, and its information matrix."""

    gradient: Fixed
    information: Fixed


def fit_into_unit(low: int, high: int) -> tuple[int, int]:
    """Return the offset and the number of halvings that map a covariate's integers to the interval from 0 to 1."""
    return low, (high - low).bit_length()


def standardize(
    columns: Sequence[Fixed], keep: Fixed, find_centres: Callable[[Fixed], Fixed] | None = None
) -> Covariates:
    """`find_centres` may give each row centres of its own, if the model does not depend on them."""
    placings = [fit_into_unit(x.gate.low, x.gate.high) for x in columns]
    x = stack_columns(
        [(x - low).with_point(bits).round(COVARIATE_POINT) for x, (low, bits) in zip(columns, placings, strict=True)]
    )
    kept = keep.as_column()
    count = keep.sum().at_least(1)
    centres = divide((kept.transpose() @ x).reshape(len(columns)), count).round(COVARIATE_POINT).clamp(0, 1)
    centred = x - (find_centres(x) if find_centres else centres)
    deviations = centred.round(COVARIATE_POINT - 6).transpose()
    squares = (deviations * keep).dot(deviations)
    # A power of two is close enough, and the client undoes it exactly.
    limits = count * x.constant([2 << 2 * at for at in range(SCALE_BITS)], 2 * SCALE_BITS)
    scales = count_halvings(squares, limits).with_point(0)
    outliers = Limits()
    matrix = outliers.clamp((centred * scales).round(22) * kept, -DEVIATIONS_MAX, DEVIATIONS_MAX)
    whitening = _find_whitening(divide(multiply_rounded(matrix.transpose(), matrix, 32, is_matmul=True), count))
    matrix = multiply_rounded(matrix, whitening, 16, is_matmul=True) * kept
    matrix = outliers.clamp(matrix, -DEVIATIONS_MAX, DEVIATIONS_MAX)
    return Covariates(matrix, centres, scales, whitening, outliers.count_exceeded(keep.constant(0)))


def _find_whitening(covariance: Fixed) -> Fixed:
    """Approximate the inverse square root of a matrix whose diagonal is at most 2, by the Newton-Schulz iteration.

    Any invertible result gives the same fit, since the client undoes it. A poor one only keeps the fit from converging.
    """
    count = covariance.shape[0]
    halvings = ((2 * count - 1).bit_length() + 1) // 2
    identity = covariance.constant(np.eye(count, dtype=int))
    whitening = identity.with_point(halvings)
    whitened = covariance.with_point(covariance.point + 2 * halvings).round(30)
    for linear, cubic in _WHITENING_STEPS:
        whitened = whitened.clamp(-1, 1)
        factor = identity * linear - whitened * cubic
        factor = factor.with_point(factor.point + 3).round(26)
        whitening = multiply_rounded(whitening, factor, 20, is_matmul=True).clamp(-_INVERSE_MAX, _INVERSE_MAX)
        whitened = multiply_rounded(factor.transpose(), whitened, 30, is_matmul=True).clamp(-4, 4)
        whitened = multiply_rounded(whitened, factor, 30, is_matmul=True)
    return whitening


class Problem(NamedTuple):
    """A likelihood of the linear score `design` @ coefficients.

    `differentiate` takes that score as a column. `size` bounds the gradient and the information roughly. Steps are
    shortened if `keep`, the rows that count, is given, because an exponential overshoots.
    """

    design: Fixed
    differentiate: Callable[[Fixed], RowTerms]
    start: Fixed
    size: int
    keep: Fixed | None


def fit(problem: Problem, iterations: int) -> tuple[Fixed, Derivatives, Limits]:
    """Return the coefficients as a column, the derivatives there, and what was clamped for those."""
    design = problem.design
    count = design.shape[1]
    identity = design.constant(np.eye(count, dtype=int))
    coefficients = problem.start
    inverse = identity
    for iteration in range(iterations):
        gradient, information = _sum_rounded(design, problem.differentiate((design @ coefficients).round(SCORE_POINT)))
        information = information.shorten(60).round(12).clamp(-problem.size, problem.size)
        gradient = gradient.shorten(60).round(16).clamp(-problem.size, problem.size)
        limits = design.constant([count << at for at in range(problem.size.bit_length())])
        scale = count_halvings((information * identity).sum_all(), limits)
        information = multiply_rounded(information, scale, 20).clamp(-count, count)
        gradient = multiply_rounded(gradient, scale, COEFFICIENT_POINT).clamp(-16, 16)
        inverse = _refine_inverse(information, inverse, _INVERSE_STEPS if iteration else _INVERSE_STEPS_FIRST)
        step = multiply_rounded(inverse, gradient, COEFFICIENT_POINT, is_matmul=True)
        if problem.keep is not None:
            step = _shorten_step(step.clamp(-_COEFFICIENT_MAX, _COEFFICIENT_MAX), design, problem.keep)
        coefficients = (coefficients + step).clamp(-_COEFFICIENT_MAX, _COEFFICIENT_MAX)
    terms = problem.differentiate((design @ coefficients).round(SCORE_POINT))
    return coefficients, _sum_exactly(design, terms), terms.limits


def _sum_rounded(design: Fixed, terms: RowTerms) -> Derivatives:
    """Return derivatives that are narrow enough for further steps. Wide declared ranges cost them digits."""

    def multiply_columns(x: Fixed, y: Fixed) -> Fixed:
        return multiply_rounded(x.transpose(), y, 24, is_matmul=True)

    information = multiply_columns(design, multiply_rounded(design, terms.variances, 16))
    if terms.means is not None:
        information -= multiply_columns(terms.means, terms.means)
    return Derivatives(multiply_columns(design, terms.residuals), information)


def _sum_exactly(design: Fixed, terms: RowTerms) -> Derivatives:
    """Return the derivatives that are opened. These sums are exact, so the client notices if the steps lost digits."""
    room = _OPENED_BITS_MAX - 2 * design.gate.bits - design.shape[0].bit_length()
    information = design.transpose() @ (design * terms.variances.shorten(room))
    if terms.means is not None:
        information -= terms.means.transpose() @ terms.means
    return Derivatives(design.transpose() @ terms.residuals, information)


def _refine_inverse(matrix: Fixed, inverse: Fixed, steps: int) -> Fixed:
    """Improve an inverse by the Newton-Schulz iteration. It converges if the eigenvalues of the product are from 0 to
    2, so the inverse is first scaled until the sum of their squares is below 2.25."""
    twice = matrix.constant(2 * np.eye(matrix.shape[0], dtype=int))
    product = multiply_rounded(matrix, inverse, 18, is_matmul=True).shorten(28)
    limits = matrix.constant([9 << 2 * at for at in range(12)], 6)
    scale = count_halvings((product * product.transpose()).sum_all(), limits).with_point(10)
    inverse = multiply_rounded(inverse, scale, 16)
    for _ in range(steps):
        inverse = inverse.clamp(-_INVERSE_MAX, _INVERSE_MAX)
        product = multiply_rounded(matrix, inverse, 20, is_matmul=True)
        inverse = multiply_rounded(inverse, twice - product, 16, is_matmul=True)
    return inverse.clamp(-_INVERSE_MAX, _INVERSE_MAX)


def _shorten_step(step: Fixed, design: Fixed, keep: Fixed) -> Fixed:
    """Halve the step until the mean fourth power of its change to the scores is below 2."""
    change = (design @ step).round(6)
    square = (change * change).round(6).at_most(4096).reshape(*keep.shape)
    limits = keep.sum() * step.constant([2 << 4 * at for at in range(5)])
    return multiply_rounded(step, count_halvings((square * keep).dot(square), limits), COEFFICIENT_POINT)
