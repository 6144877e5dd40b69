"""The named analyses: regressions, survival curves and the log-rank test. Each runs within the program's one job.

Rows with a missing cell in a column that the analysis uses are left out, as in statsmodels' formulas and in R.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from fractions import Fraction
from typing import Any

import numpy as np

from quorate.errors import NotOnShares
from quorate.model.shares.study_outline import ATTRIBUTES_MAX
from quorate.products.shares.client.frames.fitted_model import INTERCEPT, FittedModel, Model
from quorate.products.shares.client.frames.frame import SecretFrame
from quorate.products.shares.client.frames.noisy_moments import centre
from quorate.products.shares.client.frames.refusals import checks_options
from quorate.products.shares.client.frames.sources import compute_locally
from quorate.products.shares.client.frames.statistics import as_mask, group_rows, require_numbers
from quorate.products.shares.client.frames.summary import record_step
from quorate.products.shares.client.frames.unused_categories import list_used_categories
from quorate.products.shares.client.sessions.postprocessing import fraction_of
from quorate.products.shares.client.tracing.arithmetic import DROPPED_BITS_MIN, aligned, coarse, drop_bits
from quorate.products.shares.client.tracing.leak_check import marked
from quorate.products.shares.client.tracing.recorder import Scaled
from quorate.products.shares.client.tracing.routines.catalogue import ITERATIONS_MAX, call_routine
from quorate.products.shares.client.tracing.routines.newton import COVARIATE_POINT, SCALE_BITS, fit_into_unit
from quorate.products.shares.client.tracing.row_functions import require_exact, to_binary_point
from quorate.products.shares.client.tracing.secret import Secret

COVARIATES_MAX = 32
COUNT_MAX = 1 << 20
_COUNTS = "integers from 0 to a million"
_WEIGHT_ERROR_MAX = Fraction(1, 1000)
"""The most by which a weight is rounded, relative to 1 or to the lowest weight if that is more."""
_ROUNDING = Fraction(1, 1 << 20)


class _Data:
    """The complete rows of the columns that an analysis uses."""

    def __init__(self, table: Any, names: Sequence[str | None], level: float = 0.5) -> None:
        _require(isinstance(table, SecretFrame), "a named analysis needs a secret table", 'use style="pandas"')
        _require(0 < level < 1, f"the level {level} is not between 0 and 1", "pass a level such as 0.95")
        used = [name for name in dict.fromkeys(names) if name is not None]
        self.frame = table[used].dropna()
        first = self.frame[used[0]].cells.values
        self.tracing = first.tracing
        self.keep: Scaled = as_mask(self.frame.rows.keep, first).value
        self.level = level
        self.categories: dict[str, list[Any]] = {}

    def read(self, name: str) -> Scaled:
        value = require_numbers(self.frame[name].cells, name).value
        assert isinstance(value, Scaled)
        return coarse(value)

    def read_times(self, names: Sequence[str]) -> list[Scaled]:
        """Return columns of times in one unit."""
        values: list[Any] = [require_numbers(self.frame[name].cells, name).value for name in names]
        return [require_exact(x, "the time") for x in (aligned(*values) if values[1:] else values)]

    def read_counts(self, name: str, high: float, what: str) -> Scaled:
        x = self.read(name)
        is_valid = x.unit == 1 and x.gate.low >= 0 and x.gate.high <= high
        _require(is_valid, f"the range of {name} must have only {what}", "declare that range, or compute such a column")
        return x

    def fill(self, number: int) -> Scaled:
        """Return a column that has this number in every row."""
        constant = self.keep.constant
        return self.keep.after("multiply", constant(0)).after("add", constant(number)).read_as("i")

    def read_weights(self, name: str | None) -> Scaled:
        """Return weights whose integers are at most `COUNT_MAX`. Their unit scales only the standard errors."""
        if name is None:
            return self.fill(1)
        x = self.read(name)
        is_computed = x.at in x.recording.rounded  # The range of such a result overstates it, and may begin below 0.
        is_valid = (x.gate.low >= 0 or (is_computed and x.gate.low * x.unit > -_ROUNDING)) and x.gate.high > 0
        fix = "declare that range, or limit computed weights with clip"
        _require(
            is_valid and x.gate.high * x.unit <= COUNT_MAX, f"the range of {name} must be within 0 to a million", fix
        )
        if x.gate.high > COUNT_MAX:
            least = max(x.gate.low * x.unit, Fraction(is_computed))
            if not is_computed:
                places = len(str(int(COUNT_MAX / (x.gate.high * x.unit)))) - 1
                fix = f"declare places={{{name!r}: {places}}}, or a narrower range"
            x = drop_bits(x, max(x.gate.high.bit_length() - COUNT_MAX.bit_length() + 2, DROPPED_BITS_MIN))
            message = f"the range of {name} is too wide for weights with so many decimal places"
            _require(x.unit <= _WEIGHT_ERROR_MAX * least, message, fix)
        return x if x.gate.low >= 0 else x.after("maximum", x.constant(0))

    def read_binomial(self, names: Sequence[str], weights: Scaled) -> tuple[Scaled, Scaled, bool]:
        """Return the successes and the trials of each row, and whether the successes can be fractions."""
        if names[1:]:
            successes, failures = (self.read_counts(name, COUNT_MAX, _COUNTS) for name in names)
            return _weigh(successes, weights), _weigh(successes.after("add", failures), weights), False
        x = self.read(names[0])
        # The range of a computed proportion is too wide, because it ignores that the numerator is part of the divisor.
        fix = "declare that range, limit a computed proportion with clip(0, 1), or pass [successes, failures]"
        is_valid = x.gate.low >= 0 and x.gate.high * x.unit <= 1 + _ROUNDING
        _require(is_valid, f"the range of {names[0]} must have only 0 and 1, or proportions between them", fix)
        return _weigh(x if x.unit == 1 else to_binary_point(x), weights), weights, x.unit != 1

    def read_strata(self, names: Sequence[str]) -> Scaled:
        """Return a column whose integers are equal in two rows if all these columns are."""
        combined = self.fill(0)
        for name in names:
            value: Any = self.frame[name].cells.values.value
            x = require_exact(value, "a stratum")
            size = x.constant(x.gate.high - x.gate.low + 1)
            combined = x if name == names[0] else combined.after("multiply", size).after("add", x)
        return combined

    def read_covariates(self, names: Sequence[str], *, has_reference: bool = True) -> dict[str, Scaled]:
        """Return the covariates by their labels. Each category of a column of text becomes one, except for the first.
        Without `has_reference`, the first such column keeps that too, as in R. A category that a filter excludes by
        name is left out, as in statsmodels."""
        found: dict[str, Any] = {}
        for name in names:
            column = self.frame[name]
            self.categories[name] = used = list_used_categories(column.cells, self.frame.rows)
            if not column.cells.categories:
                found[name] = self.read(name)
                continue
            self._require_rows(name, used)
            categories = used[1 if has_reference else 0 :]
            found |= {f"{name}[{one}]": (column == one).cells.values.value for one in categories}
            has_reference = True
        message = f"a regression cannot have {len(found)} covariates"
        _require(0 < len(found) <= COVARIATES_MAX, message, f"use 1 to {COVARIATES_MAX}")
        return found

    def _require_rows(self, name: str, categories: Sequence[Any]) -> None:
        """Refuse a fit that would fail after payment, because a category has no rows. A study's rows are unknown."""
        if self.tracing.study_rows:
            return
        column = self.frame[name]
        is_kept = compute_locally(as_mask(column.rows.keep, column.cells.values)) != 0
        found = {column.cells.categories[code] for code in set(compute_locally(column.cells.values)[is_kept].tolist())}
        _require(bool(found), "no row is left for the regression", "check the filter and the missing cells")
        empty = [label for label in categories if label not in found]
        fix = f"exclude that by name before the fit, with t = t[~t[{name!r}].isin({empty})]"
        _require(not empty, f"the column {name} has no complete row with {' or '.join(map(repr, empty))}", fix)

    def open(self, values: Sequence[Scaled]) -> list[Secret]:
        return [Secret(self.tracing, value, False) for value in values]

    def fit_least_squares(self, covariates: dict[str, Scaled], outcome: Scaled, names: list[str]) -> FittedModel:
        values = [*covariates.values(), outcome]
        units = [Fraction(1), *(x.unit for x in values)]
        centred, middles = (values, []) if self.tracing.noise is None else zip(*map(centre, values), strict=True)
        (sums,) = self.open([call_routine("linear", [self.keep, *centred])[0].read_as("i")])
        noise = [(list(middles), np.asarray(self.tracing.find_variance(sums)).tolist())] if middles else []
        fit: FittedModel = record_step(
            "linear table", sums, units, names, self.level, *noise, gap=True, kind=FittedModel
        )
        fit.model = Model("linear", [self.keep, *values], (), covariates, self.categories)
        return fit

    def fit_by_newton(self, model: Model, names: list[str]) -> FittedModel:
        found = call_routine(model.routine, model.operands, model.attributes)
        opened = self.open(found[:-1] if model.routine == "cox" else found)
        placings = []
        for x in model.covariates.values():
            low, bits = fit_into_unit(x.gate.low, x.gate.high)
            rounding = 2.0**-COVARIATE_POINT if bits > COVARIATE_POINT else 0
            placings.append((float(low * x.unit), float(2**bits * x.unit), 1 << SCALE_BITS, rounding))
        weights = [] if model.weight_unit == 1 else [float(model.weight_unit)]
        fit: FittedModel = record_step(
            "fit table", opened, placings, names, self.level, *weights, gap=True, kind=FittedModel
        )
        fit.model = model
        return fit


def _require(holds: bool, message: str, fix: str) -> None:
    if not holds:
        raise NotOnShares(message, fix=fix)


def _weigh(x: Scaled, weights: Scaled) -> Scaled:
    return x if (weights.gate.low, weights.gate.high) == (1, 1) else x.after("multiply", weights)


def _list_names(names: str | Sequence[str]) -> list[str]:
    return [names] if isinstance(names, str) else list(names)


def _require_iterations(iterations: int) -> None:
    is_valid = isinstance(iterations, int) and 1 <= iterations <= ITERATIONS_MAX
    _require(is_valid, f"a fit cannot have {iterations} iterations", f"pass 1 to {ITERATIONS_MAX}")


@checks_options
def glm(
    table: Any,
    outcome: str | Sequence[str],
    covariates: Sequence[str],
    *,
    family: str = "gaussian",
    offset: str | None = None,
    weights: str | None = None,
    intercept: bool = True,
    level: float = 0.95,
    iterations: int = 9,
) -> Any:
    """Fit a linear, logistic or Poisson regression. A fit that has not converged is an error.

    Args:
        table: A table in a program with `style="pandas"`.
        outcome: The name of the column to explain. For "binomial", also two names: the successes and the failures.
        covariates: The names of the explaining columns. For a column of text, the first category is the reference.
        family: "gaussian" for least squares, "binomial" for 0 and 1 or proportions, or "poisson" for counts.
        offset: For "poisson", the name of a column that is added to the linear score, such as the log of an exposure.
        weights: For "binomial" and "poisson", the name of a column that says how many observations each row stands for.
            It may have decimals.
        intercept: False omits the intercept of a "gaussian" fit. The first column of text then has all its categories.
        level: The confidence level of the intervals.
        iterations: The number of steps of Newton's method. All are computed and paid for.

    Returns:
        A DataFrame with a row for each coefficient, and the columns coef, std_err, statistic, p_value, low and high.
        Inside the program it also has `deviance` and `predict(table)`, and its coefficients can be used in rows.

    Example:
        qs.glm(patients, "died", ["age", "doses"], family="binomial")
    """
    families = ("gaussian", "binomial", "poisson")
    _require(family in families, f"there is no family {family!r}", f"use one of {', '.join(families)}")
    _require(offset is None or family == "poisson", "only the family poisson has an offset", "omit the offset")
    _require(weights is None or family != "gaussian", "the family gaussian has no weights", "omit the weights")
    _require(intercept or family == "gaussian", f"the family {family} always has an intercept", "keep the intercept")
    _require_iterations(iterations)
    outcomes, names = _list_names(outcome), _list_names(covariates)
    is_valid = len(outcomes) == 1 or (len(outcomes), family) == (2, "binomial")
    _require(is_valid, f"there are {len(outcomes)} outcomes", "name one column, or two for the family binomial")
    data = _Data(table, [*outcomes, *names, offset, weights], level)
    columns = data.read_covariates(names, has_reference=intercept)
    labels = [INTERCEPT, *columns] if intercept else [*columns]
    if family == "gaussian":
        return data.fit_least_squares(columns, data.read(outcomes[0]), labels)
    repeats = data.read_weights(weights)
    if family == "binomial":
        successes, trials, is_fractional = data.read_binomial(outcomes, repeats)
        routine, operands, options = "logistic", [successes, trials], [iterations, is_fractional]
    else:
        totals = _weigh(data.read_counts(outcomes[0], COUNT_MAX, _COUNTS), repeats)
        shift = to_binary_point(data.fill(0) if offset is None else data.read(offset))
        routine, operands, options = "poisson", [totals, repeats, shift], [iterations]
    operands = [data.keep, *operands, *columns.values()]
    return data.fit_by_newton(Model(routine, operands, options, columns, data.categories, offset, repeats.unit), labels)


@checks_options
def cox(
    table: Any,
    time: str,
    event: str,
    covariates: Sequence[str],
    *,
    strata: str | Sequence[str] = (),
    ties: str = "efron",
    level: float = 0.95,
    iterations: int = 7,
) -> Any:
    """Fit a Cox regression. A fit that has not converged is an error.

    Args:
        table: A table in a program with `style="pandas"`.
        time: The name of the column with the time of the event or of censoring.
        event: The name of the column that is 1 for an event, and 0 for censoring.
        covariates: The names of the explaining columns. For a column of text, the first category is the reference.
        strata: The names of columns. Each combination of their values has its own baseline hazard.
        ties: "efron", as in R and lifelines, or "breslow", as in statsmodels.
        level: The confidence level of the intervals.
        iterations: The number of steps of Newton's method. All are computed and paid for.

    Returns:
        A DataFrame like that of `glm`. The coefficients are the logarithms of the hazard ratios.
    """
    _require(ties in ("efron", "breslow"), f"there is no method {ties!r} for ties", "use efron or breslow")
    _require_iterations(iterations)
    names, strata = _list_names(covariates), [*dict.fromkeys(_list_names(strata))]
    data = _Data(table, [time, event, *names, *strata], level)
    columns = data.read_covariates(names)
    follow_up = [*data.read_times([time]), data.read_counts(event, 1, "0 and 1"), data.read_strata(strata)]
    operands = [data.keep, *follow_up, *columns.values()]
    model = Model("cox", operands, [iterations, ties == "efron"], columns, data.categories)
    return data.fit_by_newton(model, list(columns))


@checks_options
def kaplan_meier(
    table: Any,
    time: str,
    event: str,
    *,
    at: Sequence[float],
    by: str | None = None,
    entry: str | None = None,
    level: float = 0.95,
) -> Any:
    """Estimate the survival at the given times. All events count at their exact times, but those stay secret.

    Args:
        table: A table in a program with `style="pandas"`.
        time: The name of the column with the time of the event or of censoring.
        event: The name of the column that is 1 for an event, and 0 for censoring.
        at: The times at which to report the curve.
        by: The name of a column of groups, each of which gets its own curve.
        entry: The name of the column with the time after which a row is at risk (left truncation). As in R, a row
            is left out unless its entry is before its time.
        level: The confidence level of the intervals, which use Greenwood's variance and the log-minus-log scale.

    Returns:
        A DataFrame with a row for each group and time, and the columns survival, std_err, low and high.
    """
    times = [fraction_of(one) for one in at]
    _require(0 < len(times) <= ATTRIBUTES_MAX, f"a curve cannot have {len(times)} times", f"pass 1 to {ATTRIBUTES_MAX}")
    data = _Data(table, [time, event, by, entry], level)
    clock, *starts = data.read_times([time] if entry is None else [time, entry])
    masks = data.keep.after("reshape", attributes=[*data.keep.shape, 1])
    sizes = None
    if by is not None:
        groups = group_rows({by: data.frame[by].cells}, data.frame.rows)
        assert isinstance(groups.masks.value, Scaled)
        masks = groups.masks.value
        counts = [1] * len(groups.labels) if data.tracing.study_rows else groups.masks.sum(0)
        sizes = record_step("groups", counts, groups.labels, groups.names, None, None)
    earliest = min(x.gate.low for x in (clock, *starts))
    limits = [min(max(math.floor(one / clock.unit), earliest - 1), clock.gate.high + 1) for one in times]
    found = call_routine("kaplan_meier", [masks, clock, data.read_counts(event, 1, "0 and 1"), *starts], limits)
    return record_step("survival table", data.open(found[:3]), list(at), sizes, level, gap=True)


@checks_options
def logrank(table: Any, time: str, event: str, by: str) -> Any:
    """Test whether the survival differs between groups.

    Args:
        table: A table in a program with `style="pandas"`.
        time: The name of the column with the time of the event or of censoring.
        event: The name of the column that is 1 for an event, and 0 for censoring.
        by: The name of the column of groups.

    Returns:
        A Series with the chi-square statistic, its degrees of freedom (df) and the p_value.
    """
    data = _Data(table, [time, event, by])
    cells = data.frame[by].cells
    groups = group_rows({by: cells}, data.frame.rows)
    used = list_used_categories(cells, data.frame.rows)
    masks = groups.masks.value
    if 0 < len(used) < len(cells.categories):  # In a study, one empty group would suppress the whole test.
        masks = groups.masks[:, marked([at for at, label in enumerate(groups.labels) if label in used])].value
    assert isinstance(masks, Scaled)
    found = call_routine("logrank", [masks, *data.read_times([time]), data.read_counts(event, 1, "0 and 1")])
    return record_step("logrank table", *data.open(found), gap=True)
