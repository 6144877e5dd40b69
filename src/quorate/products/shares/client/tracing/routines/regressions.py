"""Linear, logistic, Poisson and Cox regression on shares. `keep` is 1 for the rows that count, and 0 for the others.

`sessions/model_tables.py` turns the opened results into coefficients and standard errors.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from fractions import Fraction
from typing import NamedTuple

import numpy as np

from quorate.products.shares.client.tracing.routines import newton
from quorate.products.shares.client.tracing.routines.fixed import Fixed, concatenate, multiply_rounded, stack_columns
from quorate.products.shares.client.tracing.routines.newton import Covariates, Limits, Problem, RowTerms
from quorate.products.shares.client.tracing.routines.nonlinear import (
    ARGUMENT_BITS_MAX,
    EXP_ARGUMENT_MAX,
    divide,
    exp,
    log,
    reciprocal,
    sigmoid,
)
from quorate.products.shares.client.tracing.routines.sorted_rows import LaterRows

_MEAN_POINT = 28
"""A fitted mean is multiplied by its weight, and so is its rounding error, which matters for rare events."""
_LINEAR_ITERATIONS = 3
_COX_SCORE_MAX = 8
_RISK_MIN = Fraction(1, 256)
_HAZARD_MAX = 256


def sum_cross_products(keep: Fixed, columns: Sequence[Fixed]) -> Fixed:
    """Return the exact sums of the products of all pairs among a column of ones and the columns."""
    x = stack_columns([keep, *columns])
    return (x * keep.as_column()).transpose() @ x


class Solution(NamedTuple):
    """A fitted model. `opened` is what the client needs for its table, and ends with 1 if a value had to be clamped.
    `score` is the linear score of each row, as a column."""

    opened: list[Fixed]
    coefficients: Fixed
    covariates: Covariates
    score: Fixed


def _solve(problem: Problem, covariates: Covariates, keep: Fixed, iterations: int) -> Solution:
    coefficients, (gradient, information), limits = newton.fit(problem, iterations)
    is_clamped = keep.constant(0).less(limits.count_exceeded(covariates.outliers))
    _, centres, scales, whitening, _ = covariates
    opened = [coefficients, gradient, information, centres, scales, whitening, is_clamped]
    return Solution(opened, coefficients, covariates, (problem.design @ coefficients).round(newton.SCORE_POINT))


def fit_linear(keep: Fixed, outcome: Fixed, columns: Sequence[Fixed]) -> Solution:
    """Solve least squares on shares. That is needed only if the operators compute with the coefficients."""
    covariates = newton.standardize(columns, keep)
    design = concatenate([keep.as_column(), covariates.matrix], 1)
    target = outcome.round(newton.SCORE_POINT).as_column()
    start = keep.constant(np.zeros((design.shape[1], 1), int), newton.COEFFICIENT_POINT)

    def differentiate(score: Fixed) -> RowTerms:
        return RowTerms(target - score, keep.as_column(), Limits())

    size = 4 * keep.gate.size * math.ceil(outcome.high + 1)
    return _solve(Problem(design, differentiate, start, size, None), covariates, keep, _LINEAR_ITERATIONS)


def _log_of_total(x: Fixed, keep: Fixed) -> Fixed:
    """Return the rough logarithm of a sum over the kept rows, from which a fit can start."""
    total = x.shorten(48).dot(keep).shorten(ARGUMENT_BITS_MAX - 1)
    return log(total.at_least(Fraction(2) ** -total.point))


def _start_from(intercept: Fixed, design: Fixed) -> Fixed:
    first = design.constant(np.eye(design.shape[1], 1, dtype=int))
    return intercept.round(newton.COEFFICIENT_POINT).clamp(-30, 30) * first


class Outcome(NamedTuple):
    """A row stands for `weights` observations, an integer, whose outcomes add up to `totals`."""

    totals: Fixed
    weights: Fixed

    @property
    def score_max(self) -> int:
        """The largest score that a Poisson regression of these counts needs."""
        count_max = self.totals.gate.high // max(self.weights.gate.high, 1)
        return min(count_max.bit_length() * 7 // 10 + 2, EXP_ARGUMENT_MAX)

    def weigh(self, fitted: Fixed, variances: Fixed, limits: Limits) -> RowTerms:
        """Return the terms of the derivatives, from the mean and the variance of one observation of each row."""
        if (self.weights.gate.low, self.weights.gate.high) != (1, 1):
            fitted, variances = (x * self.weights.as_column() for x in (fitted, variances))
        return RowTerms(self.totals.as_column() - fitted, variances, limits)


def fit_logistic(keep: Fixed, outcome: Outcome, columns: Sequence[Fixed], iterations: int) -> Solution:
    covariates = newton.standardize(columns, keep)
    design = concatenate([keep.as_column(), covariates.matrix], 1)

    def differentiate(score: Fixed) -> RowTerms:
        fitted = sigmoid(score).round(_MEAN_POINT)
        return outcome.weigh(fitted, (fitted * (1 - fitted)).round(_MEAN_POINT), Limits())

    # From 0, the steps do not overshoot, but each gains only about 1. So only a rare outcome starts elsewhere.
    log_odds = _log_of_total(outcome.totals, keep) - _log_of_total(outcome.weights - outcome.totals, keep)
    start = _start_from(log_odds - log_odds.clamp(-4, 4), design)
    size = 4 * keep.gate.size * max(outcome.weights.gate.high, 1)
    return _solve(Problem(design, differentiate, start, size, None), covariates, keep, iterations)


def fit_poisson(keep: Fixed, outcome: Outcome, offset: Fixed, columns: Sequence[Fixed], iterations: int) -> Solution:
    covariates = newton.standardize(columns, keep)
    design = concatenate([keep.as_column(), covariates.matrix], 1)
    totals, weights = outcome

    def differentiate(score: Fixed) -> RowTerms:
        limits = Limits()
        score = (score + (offset * keep).as_column()).at_least(-EXP_ARGUMENT_MAX)
        fitted = exp(limits.clamp(score, -EXP_ARGUMENT_MAX, outcome.score_max)).round(_MEAN_POINT)
        return outcome.weigh(fitted, fitted, limits)

    mean_offset = divide((offset * keep).sum(), keep.sum().at_least(1)).round(newton.COEFFICIENT_POINT)
    start = _start_from(_log_of_total(totals, keep) - _log_of_total(weights, keep) - mean_offset, design)
    size = 4 * keep.gate.size * max(totals.gate.high, 1)
    return _solve(Problem(design, differentiate, start, size, keep), covariates, keep, iterations)


def order_by_time(time: Fixed, event: Fixed, strata: Fixed | None = None) -> LaterRows:
    """Order the rows so that, at one time, events come before censorings. An event's inclusive sum is its risk set."""
    return LaterRows(time * 2 + (1 - event), strata)


class FollowUp(NamedTuple):
    """How long each row was observed, and whether that ended with an event. Each stratum has its own risk sets."""

    time: Fixed
    event: Fixed
    strata: Fixed


class CoxLikelihood:
    """The partial likelihood of Cox regression.

    With Efron's method, the l-th of d tied events leaves the fraction l / d of all of them out of its risk set. With
    Breslow's, that fraction is 0. `informative_events` counts the events at which another row is at risk too.
    """

    def __init__(self, keep: Fixed, follow_up: FollowUp, columns: Sequence[Fixed], *, is_efron: bool) -> None:
        time, event, strata = follow_up
        is_stratified = strata.gate.low < strata.gate.high
        self._rows_kept = keep
        self._total_max = 64 * keep.gate.size
        self._keep = keep.as_column()
        self._event = (event * keep).as_column()
        self._later = order_by_time(time, event, strata if is_stratified else None)
        self._counts = counts = self._later.sum(self._keep)
        self.covariates = newton.standardize(columns, keep, self._average_strata if is_stratified else None)
        self.informative_events = (self._event * keep.constant(1).less(counts.inclusive)).sum_all()
        self._fraction = None
        if is_efron:
            tied = (counts.inclusive - counts.strict).at_least(1)
            self._fraction = divide(counts.partial - counts.strict - 1, tied).round(20).clamp(0, 1)

    def _average_strata(self, x: Fixed) -> Fixed:
        """Return for each kept row the means of its stratum. Subtracting them changes no estimate, and keeps the
        differences between the strata from cancelling the digits of the information matrix."""
        sums, count = (self._later.sum(y).strict + self._later.spread(y * 0, y) for y in (x * self._keep, self._keep))
        means = divide(sums.clamp(0, x.shape[0]), count.clamp(1, x.shape[0])).round(x.point).clamp(0, 1)
        # Each row rounds at random, but the whole stratum needs one value. So all take that of its first row.
        is_first = self._keep * self._counts.partial.less(2)
        return self._later.sum(means * is_first).partial.clamp(0, 1)

    def _sum_at_risk(self, x: Fixed) -> Fixed:
        sums = self._later.sum(x)
        if self._fraction is None:
            return sums.inclusive
        return sums.inclusive - multiply_rounded(sums.inclusive - sums.strict, self._fraction, x.point)

    def _find_risks(self, score: Fixed, limits: Limits) -> tuple[Fixed, Fixed, Fixed]:
        """Return the clamped score, the risk of each row, and for each event the total of its risk set."""
        score = limits.clamp(score.at_least(-EXP_ARGUMENT_MAX), -EXP_ARGUMENT_MAX, _COX_SCORE_MAX)
        risk = exp(score).round(22) * self._keep
        total = self._event.select(self._sum_at_risk(risk), 1).round(min(22, 33 - self._total_max.bit_length()))
        return score, risk, limits.clamp(total, _RISK_MIN, self._total_max)

    def compute_logarithm(self, score: Fixed) -> Fixed:
        score, _, total = self._find_risks(score, Limits())
        return ((score - log(total)) * self._event).sum_all()

    def fit(self, iterations: int) -> Solution:
        keep, design = self._rows_kept, self.covariates.matrix
        start = keep.constant(np.zeros((design.shape[1], 1), int), newton.COEFFICIENT_POINT)
        problem = Problem(design, self.differentiate, start, 8 * keep.gate.size, keep)
        return _solve(problem, self.covariates, keep, iterations)

    def differentiate(self, score: Fixed) -> RowTerms:
        design, event, limits, total_max = self.covariates.matrix, self._event, Limits(), self._total_max
        _, risk, total = self._find_risks(score, limits)
        inverse = reciprocal(total).round(26) * event
        weighted = self._sum_at_risk(multiply_rounded(design, risk, 14) * self._keep) * event
        means = multiply_rounded(limits.clamp(weighted, -total_max, total_max), inverse, 16)
        means = means.clamp(-newton.DEVIATIONS_MAX, newton.DEVIATIONS_MAX)
        left_out = inverse * 0 if self._fraction is None else multiply_rounded(inverse, self._fraction, 26)
        baseline = limits.clamp(self._later.spread(left_out, inverse - left_out), -1, _HAZARD_MAX)
        hazard = limits.clamp(multiply_rounded(baseline, risk, 22), -1, _HAZARD_MAX)
        return RowTerms(event - hazard, hazard, limits, means)
