"""Turns the opened results of a named analysis into a table with standard errors and intervals.

Suppressed results are NaN, and give a table of NaN.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence
from fractions import Fraction
from typing import Any

import numpy as np
import pandas as pd
from scipy import linalg, stats

from quorate.errors import InvalidField
from quorate.products.shares.client.sessions.noisy_regression import fit_noisy_linear
from quorate.products.shares.client.sessions.postprocessing import ON_CLIENT

SCORE_CHANGE_MAX = 3e-4
"""A fit has converged if one more step changes the linear score by less than this, as a weighted root mean square."""
STEP_MAX = 0.01
"""If the covariates separate the outcomes, the changing rows have no weight. So the step itself is limited too."""
CONDITION_MAX = 1e7
"""Beyond this condition number of the standardized covariates, the fit would rest on the errors of rounding."""
INFORMATION_MIN = 0.1
"""Less information about a covariate of variance 1 could be noise."""
NOISE_MAX = 2e-3
"""The most that rounding may change a decorrelated covariate. Estimates move by about half as many standard errors."""
USED_SCORE_ERROR_MAX = 1e-4
"""The most by which coefficients that enter rows may change the linear score, as a root mean square. For least squares,
its unit is the standard deviation of the outcome."""
DEVIANCE_ERROR_EACH = 2e-7
"""What the errors of log and exp add to the deviance for each observation."""
DEVIANCE_ERROR_MAX = 1e-3
_DEPENDENT = "omit any covariate that is constant, or is a linear combination of the others"


def _tabulate(names: Sequence[str], estimates: Any, variances: Any, level: float, distribution: Any) -> Any:
    errors = np.sqrt(variances)
    margins = distribution.ppf((1 + level) / 2) * errors
    with np.errstate(all="ignore"):
        statistics = estimates / errors
    columns = {"coef": estimates, "std_err": errors, "statistic": statistics}
    columns |= {"p_value": 2 * distribution.sf(abs(statistics)), "low": estimates - margins}
    return pd.DataFrame(columns | {"high": estimates + margins}, list(names))


def _tabulate_gaps(names: Sequence[str]) -> Any:
    gaps = np.full(len(names), np.nan)
    return _tabulate(names, gaps, gaps, 0.5, stats.norm)


def _read_cross_products(sums: Any, units: Sequence[Fraction], names: Sequence[str]) -> tuple[int, Any]:
    """`sums` has the cross products of the integers of the ones, the covariates and the outcome, in these `units`.
    The ones are a covariate only if there is a name for them. Return the number of rows, and the exact products."""
    exact = sums.astype(object) * np.outer(units, units)
    return int(exact[0, 0]), exact[-len(names) - 1 :, -len(names) - 1 :]


def _solve_linear(exact: Any) -> tuple[Any, Any, Any]:
    """Return the estimates, the inverse of the covariates' products, and the residual sum of squares."""
    try:
        inverse = ON_CLIENT["solve"](exact[:-1, :-1], np.eye(len(exact) - 1, dtype=int).astype(object))
    except np.linalg.LinAlgError:
        raise InvalidField("the regression has no unique solution", field="glm", fix=_DEPENDENT) from None
    estimates = inverse @ exact[:-1, -1]
    return estimates, inverse, exact[-1, -1] - estimates @ exact[:-1, -1]


def _tabulate_linear(
    sums: Any, units: Sequence[Fraction], names: Sequence[str], level: float, noise: Any = None
) -> Any:
    if np.isnan(sums.astype(float)).any():
        return _tabulate_gaps(names)
    if noise:
        fit = fit_noisy_linear(sums, units, len(names), *noise)
        return _tabulate(names, fit.estimates, fit.variances, level, stats.norm)
    rows, exact = _read_cross_products(sums, units, names)
    if (freedom := rows - len(names)) < 1:
        raise InvalidField("the regression has no more rows than coefficients", field="glm", fix="use more rows")
    estimates, inverse, squares = _solve_linear(exact)
    variances = np.diagonal(inverse) * squares / freedom
    return _tabulate(names, estimates.astype(float), variances.astype(float), level, stats.t(freedom))


def _find_linear_deviance(
    sums: Any, units: Sequence[Fraction], names: Sequence[str], _: float, noise: Any = None
) -> float:
    if np.isnan(sums.astype(float)).any():
        return math.nan
    if noise:
        return fit_noisy_linear(sums, units, len(names), *noise).residual_squares
    return float(_solve_linear(_read_cross_products(sums, units, names)[1])[2])


def _check_linear(used: Sequence[float], line: str, sums: Any, units: Sequence[Fraction], *rest: Any) -> None:
    """Raise InvalidField unless the operators' coefficients give nearly the same fitted values as the exact ones."""
    if np.isnan(sums.astype(float)).any():
        return
    rows, exact = _read_cross_products(sums, units, rest[0])
    estimates, _, squares = _solve_linear(exact)
    errors = np.array([*map(Fraction, used)], object) - estimates
    spread = max(exact[-1, -1] - exact[0, -1] ** 2 / rows, units[-1] ** 2)
    # The residuals of a close fit are far smaller than the outcome, and may be off by only 1e-3 of their own size.
    spread = min(spread, 100 * max(squares, rows * units[-1] ** 2))
    _require_accurate(float(errors @ exact[:-1, :-1] @ errors / spread), line)


def _check_fit(used: Sequence[float], line: str, opened: Sequence[Any], placings: Any, *rest: Any) -> None:
    if not np.isnan(opened[2]).any():
        estimates, back, information = _estimate(opened, placings, rest[0])
        errors = np.linalg.solve(back, used - estimates)
        _require_accurate(errors @ information @ errors / np.diagonal(information).mean(), line)


def _require_accurate(mean_square: float, line: str) -> None:
    if not mean_square <= USED_SCORE_ERROR_MAX**2:
        message = "the operators' coefficients are not accurate enough to be used in rows"
        fix = "declare narrower ranges for the columns of the fit, or pass more iterations"
        raise InvalidField(message, field=line, fix=fix)


def _read_deviance(opened: Any, _: Any) -> float:
    """`opened` is the deviance, or that and the number of observations."""
    deviance, observations = (*np.ravel(opened), 0)[:2]
    if observations * DEVIANCE_ERROR_EACH > DEVIANCE_ERROR_MAX * max(deviance, 1):
        message = "the counts are too large for an accurate deviance"
        raise InvalidField(message, field="deviance", fix="omit the deviance, or compare models by their coefficients")
    return float(deviance)


def _tabulate_fit(
    opened: Sequence[Any], placings: Any, names: Sequence[str], level: float, weight_unit: float = 1
) -> Any:
    """The operators fitted with integer weights, each of which stands for `weight_unit` observations."""
    if np.isnan(opened[2]).any():
        return _tabulate_gaps(names)
    estimates, back, information = _estimate(opened, placings, names)
    variances = np.diagonal(back @ np.linalg.inv(information) @ back.T)
    return _tabulate(names, estimates, variances / weight_unit, level, stats.norm)


def _estimate(opened: Sequence[Any], placings: Sequence[Sequence[float]], names: Sequence[str]) -> tuple[Any, Any, Any]:
    """Return the estimates, the matrix that maps the operators' coordinates to them, and the information in those.

    `opened` has the results of a routine that uses Newton's method. Each covariate was first mapped to the interval
    from 0 to 1, and `placings` has the offset and the width of that map, the scale of a constant covariate, and the
    step to which the result was rounded, if at all.
    """
    coefficients, gradient, information, centres, scales, whitening, is_clamped = map(np.asarray, opened)
    has_intercept = len(names) > len(placings)
    field = "glm" if has_intercept else "cox"
    information = (information + information.T) / 2
    offsets, widths, largest_scales, roundings = np.transpose(placings)
    if (scales == largest_scales).any():
        message = f"{names[has_intercept + int(scales.argmax())]} is constant, or varies too little within its range"
        message += "" if has_intercept else " or its strata"
        raise InvalidField(message, field=field, fix="omit that covariate, or declare a narrower range for it")
    _require_regular(information, field, INFORMATION_MIN)
    covariance = np.linalg.inv(information)
    unwhiten = linalg.block_diag(np.eye(int(has_intercept)), whitening)
    _require_regular(unwhiten @ covariance @ unwhiten.T, field)
    step = covariance @ gradient.ravel()
    change = step @ gradient.ravel() / np.diagonal(information).mean()
    if is_clamped or not (change < SCORE_CHANGE_MAX**2 and abs(step).max() < STEP_MAX):
        raise _describe_divergence(field)
    noise = roundings * scales * np.linalg.norm(whitening, axis=1)
    if noise.max() > NOISE_MAX:
        message = f"{names[has_intercept + int(noise.argmax())]} differs too little from other covariates for its range"
        raise InvalidField(message, field=field, fix="declare a narrower range, or use their differences as covariates")
    back = np.diag([*[1.0] * has_intercept, *(scales / widths)])
    if has_intercept:
        back[0, 1:] = -(offsets / widths + centres) * scales
    back = back @ unwhiten
    return back @ (coefficients.ravel() + step), back, information


def _require_regular(matrix: Any, field: str, least: float = 0) -> None:
    eigenvalues = np.linalg.eigvalsh(matrix)
    if not (eigenvalues[0] > least and eigenvalues[0] * CONDITION_MAX > eigenvalues[-1]):
        raise _describe_divergence(field)


def _describe_divergence(field: str) -> InvalidField:
    fix = (
        "omit covariates that separate the outcomes or nearly depend on others or on the strata, declare narrower "
        "ranges for counts and weights, or pass more iterations; very rare events cannot be fitted"
    )
    return InvalidField("the fit has not converged, so there are no estimates", field=field, fix=fix)


def _tabulate_survival(opened: Sequence[Any], times: Sequence[float], groups: Any, level: float) -> Any:
    """Return the estimate with Greenwood's standard error, and the interval from its log-minus-log transformation.

    `groups` is a Series of their sizes, or None.
    """
    logarithm, greenwood, has_ended = (np.asarray(one, float).T.ravel() for one in opened)
    logarithm = np.where(has_ended > 0, -np.inf, np.where(greenwood == 0, 0, logarithm))
    survival = np.exp(logarithm)
    with np.errstate(all="ignore"):
        power = np.where(greenwood == 0, 1, np.exp(stats.norm.ppf((1 + level) / 2) * np.sqrt(greenwood) / -logarithm))
    columns = {"survival": survival, "std_err": survival * np.sqrt(greenwood)}
    table = pd.DataFrame(columns | {"low": survival**power, "high": survival ** (1 / power)})
    if groups is None:
        return table.set_axis(pd.Index(times, name="time"))
    index = pd.MultiIndex.from_product([groups.index, times], names=[groups.index.name, "time"])
    return table.set_axis(index)[np.repeat(groups.to_numpy() != 0, len(times))]


def _tabulate_logrank(excess: Any, diagonal: Any, cross: Any) -> Any:
    statistic = freedom = np.nan
    if not np.isnan(cross).any():
        used = np.flatnonzero(diagonal > 1e-4)[:-1]  # The last group follows from the others.
        covariance = (np.diag(diagonal) - cross)[np.ix_(used, used)]
        if not used.size or np.linalg.eigvalsh(covariance)[0] < 1e-4:
            message = "the test needs events while at least two groups are at risk"
            raise InvalidField(message, field="logrank", fix="use more rows, or merge groups")
        statistic = excess[used] @ np.linalg.solve(covariance, excess[used])
        freedom = len(used)
    return pd.Series({"statistic": statistic, "df": freedom, "p_value": stats.chi2.sf(statistic, freedom)})


STEPS: dict[str, Callable[..., Any]] = {
    "linear table": _tabulate_linear,
    "linear deviance": _find_linear_deviance,
    "check linear": _check_linear,
    "fit table": _tabulate_fit,
    "fit deviance": _read_deviance,
    "check fit": _check_fit,
    "survival table": _tabulate_survival,
    "logrank table": _tabulate_logrank,
}
