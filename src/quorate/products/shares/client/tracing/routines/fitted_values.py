"""What the operators derive from a fitted model: its coefficients for the original covariates, and its deviance."""

from __future__ import annotations

from collections.abc import Sequence
from fractions import Fraction

from quorate.products.shares.client.tracing.routines.fixed import Fixed, concatenate, multiply_rounded
from quorate.products.shares.client.tracing.routines.newton import COVARIATE_POINT, fit_into_unit
from quorate.products.shares.client.tracing.routines.nonlinear import (
    ARGUMENT_BITS_MAX,
    EXP_ARGUMENT_MAX,
    POINT,
    SIGMOID_ARGUMENT_MAX,
    exp,
    log,
)
from quorate.products.shares.client.tracing.routines.regressions import Outcome, Solution, fit_linear

SLOPE_MAX = 1024
"""The most by which a score may change over the range of one covariate. The client notices a clamped coefficient."""
_SLOPE_POINT = 21
"""With more bits, the score of a covariate with a wide range could no longer be compared or rounded."""
_OUTCOME_BITS = 3
"""The outcome of a linear regression is scaled to at most 2^3, which suits the limits of Newton's method."""


def find_coefficients(solution: Solution, columns: Sequence[Fixed]) -> list[Fixed]:
    """Return the intercept, if the model has one, and then the coefficient of the integers of each column."""
    count, covariates = len(columns), solution.covariates
    intercepts = solution.coefficients.shape[0] - count
    whitened = solution.coefficients.rows(intercepts, count)
    standardized = multiply_rounded(covariates.whitening, whitened, 32, is_matmul=True).clamp(-SLOPE_MAX, SLOPE_MAX)
    slopes = (standardized.reshape(count) * covariates.scales).round(_SLOPE_POINT).clamp(-SLOPE_MAX, SLOPE_MAX)
    found = []
    intercept = solution.coefficients.rows(0, 1).reshape() - slopes.dot(covariates.centres).round(COVARIATE_POINT)
    for at, x in enumerate(columns):
        low, bits = fit_into_unit(x.gate.low, x.gate.high)
        found.append(slopes.rows(at, 1).reshape().with_point(_SLOPE_POINT + bits))
        intercept -= found[-1] * low if low else 0
    return [intercept] * intercepts + found


def solve_least_squares(keep: Fixed, columns: Sequence[Fixed]) -> list[Fixed]:
    """Return the coefficients that explain the integers of the last column by those of the others."""
    *covariates, outcome = columns
    low, bits = fit_into_unit(outcome.gate.low, outcome.gate.high)
    halvings = bits - _OUTCOME_BITS
    solution = fit_linear(keep, (outcome - low).with_point(halvings), covariates)
    intercept, *slopes = (x.with_point(x.point - halvings) for x in find_coefficients(solution, covariates))
    return [intercept + low, *slopes]


def _log_of_count(x: Fixed) -> Fixed:
    """Return the logarithm, or any number for 0."""
    x = x.shorten(ARGUMENT_BITS_MAX)
    return log(x.at_least(Fraction(2) ** -x.point))


def _sum_deviance(halves: Fixed, observations: Fixed, keep: Fixed) -> Fixed:
    """Return the deviance, and the number of observations, to which its error is proportional."""
    return concatenate([(halves.dot(keep) * 2).reshape(1), observations.dot(keep).reshape(1)])


def find_logistic_deviance(solution: Solution, outcome: Outcome, keep: Fixed) -> Fixed:
    score = solution.score.reshape(*keep.shape)
    successes, trials = outcome
    failures = trials - successes
    positive = score.at_least(0)
    size = (positive * 2 - score).clamp(0, SIGMOID_ARGUMENT_MAX)
    log_of_sum = positive + log((exp(-size).round(POINT) + 1).at_least(1))  # log(1 + exp(score))
    halves = trials * log_of_sum - successes * score
    if trials.gate.high > 1 or successes.point:
        halves += successes * _log_of_count(successes) + failures * _log_of_count(failures)
        halves -= trials * _log_of_count(trials)
    return _sum_deviance(halves, trials, keep)


def find_poisson_deviance(solution: Solution, outcome: Outcome, offset: Fixed, keep: Fixed) -> Fixed:
    totals, weights = outcome
    score = solution.score.reshape(*keep.shape) + offset
    fitted = exp(score.clamp(-EXP_ARGUMENT_MAX, outcome.score_max)).round(POINT) * weights
    log_of_mean = _log_of_count(totals) - (_log_of_count(weights) if weights.gate.high > 1 else 0)
    return _sum_deviance(totals * (log_of_mean - score) - totals + fitted, totals, keep)
