"""The routines by the names that outlines use. Operands are integers, and attributes are public."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from fractions import Fraction
from functools import partial

from quorate.products.shares.client.tracing.recorder import Scaled
from quorate.products.shares.client.tracing.routines import fitted_values, nonlinear, regressions, sorted_rows, survival
from quorate.products.shares.client.tracing.routines.fixed import Fixed
from quorate.products.shares.client.tracing.routines.regressions import FollowUp, Outcome

ARGUMENT_POINT = 26
"""The number of bits after the point in the argument of exp and of the sigmoid, and in a regression's offset or
proportions."""
ITERATIONS_MAX = 30


def _fit_logistic(x: Sequence[Fixed], options: Sequence[int], wanted: str) -> list[Fixed]:
    outcome = Outcome(x[1].with_point(ARGUMENT_POINT if options[1] else 0), x[2])
    solution = regressions.fit_logistic(x[0], outcome, x[3:], options[0])
    if wanted == "deviance":
        return [fitted_values.find_logistic_deviance(solution, outcome, x[0])]
    return solution.opened if wanted == "table" else fitted_values.find_coefficients(solution, x[3:])


def _fit_poisson(x: Sequence[Fixed], options: Sequence[int], wanted: str) -> list[Fixed]:
    outcome, offset = Outcome(x[1], x[2]), x[3].with_point(ARGUMENT_POINT)
    solution = regressions.fit_poisson(x[0], outcome, offset, x[4:], options[0])
    if wanted == "deviance":
        return [fitted_values.find_poisson_deviance(solution, outcome, offset, x[0])]
    return solution.opened if wanted == "table" else fitted_values.find_coefficients(solution, x[4:])


def _fit_cox(x: Sequence[Fixed], options: Sequence[int], wanted: str) -> list[Fixed]:
    """A further last result counts the events on which the fit rests. It serves the suppression, and is not opened."""
    iterations, is_efron = options
    likelihood = regressions.CoxLikelihood(x[0], FollowUp(x[1], x[2], x[3]), x[4:], is_efron=bool(is_efron))
    solution = likelihood.fit(iterations)
    if wanted == "deviance":
        found = [likelihood.compute_logarithm(solution.score) * -2]
    else:
        found = solution.opened if wanted == "table" else fitted_values.find_coefficients(solution, x[4:])
    return [*found, likelihood.informative_events]


ROUTINES: dict[str, Callable[[Sequence[Fixed], Sequence[int]], Sequence[Fixed]]] = {
    "divide": lambda x, _: [nonlinear.divide(x[0], x[1])],
    "sqrt": lambda x, _: [nonlinear.sqrt(x[0])],
    "log": lambda x, _: [nonlinear.log(x[0])],
    "exp": lambda x, _: [nonlinear.exp(x[0].with_point(ARGUMENT_POINT))],
    "sigmoid": lambda x, _: [nonlinear.sigmoid(x[0].with_point(ARGUMENT_POINT))],
    "groups": lambda x, _: [sorted_rows.mask_groups(x)],
    "join": lambda x, _: sorted_rows.join(x[0], x[1], x[2:]),
    "lookup": lambda x, limits: sorted_rows.look_up(x[0], x[1], x[2:], limits),
    "ranks": lambda x, _: [sorted_rows.rank_rows(x[1], x[0])],
    "quantiles": lambda x, levels: [sorted_rows.find_quantiles(x[1], x[0], levels[0], levels[1:])],
    "linear": lambda x, _: [regressions.sum_cross_products(x[0], x[1:])],
    "linear_coefficients": lambda x, _: fitted_values.solve_least_squares(x[0], x[1:]),
    **{
        f"{name}{suffix}": partial(fit, wanted=wanted)
        for name, fit in {"logistic": _fit_logistic, "poisson": _fit_poisson, "cox": _fit_cox}.items()
        for suffix, wanted in {"": "table", "_coefficients": "coefficients", "_deviance": "deviance"}.items()
    },
    "kaplan_meier": lambda x, times: survival.estimate_survival(x[0], x[1], x[2], times, *x[3:4]),
    "logrank": lambda x, _: survival.sum_logrank(x[0], x[1], x[2]),
}


def call_routine(name: str, operands: Sequence[Scaled], attributes: Sequence[int] = ()) -> list[Scaled]:
    """Record a routine on the integers of the operands. The units of its results ignore those of the operands."""
    recording = operands[0].recording
    with recording.routine(name, [x.at for x in operands], attributes) as results:
        found = ROUTINES[name]([Fixed(recording, x.at) for x in operands], attributes)
        # A last step of its own keeps the tracer from reaching into the routine, as it does for a sum of a product.
        results += [recording.step("reshape", [x.at], *x.shape) for x in found]
    return [Scaled(recording, at, Fraction(2) ** -x.point, "f") for at, x in zip(results, found, strict=True)]
