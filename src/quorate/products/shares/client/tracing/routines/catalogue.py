"""The routines by the names that outlines use. Operands are integers, and attributes are public."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from fractions import Fraction

from quorate.products.shares.client.tracing.recorder import Scaled
from quorate.products.shares.client.tracing.routines import nonlinear, regressions, sorted_rows, survival
from quorate.products.shares.client.tracing.routines.fixed import Fixed
from quorate.products.shares.client.tracing.routines.regressions import FollowUp, Outcome

ARGUMENT_POINT = 26
"""The number of bits after the point in the argument of exp and of the sigmoid, and in a regression's offset or
proportions."""
ITERATIONS_MAX = 30

ROUTINES: dict[str, Callable[[Sequence[Fixed], Sequence[int]], Sequence[Fixed]]] = {
    "divide": lambda x, _: [nonlinear.divide(x[0], x[1])],
    "sqrt": lambda x, _: [nonlinear.sqrt(x[0])],
    "log": lambda x, _: [nonlinear.log(x[0])],
    "exp": lambda x, _: [nonlinear.exp(x[0].with_point(ARGUMENT_POINT))],
    "sigmoid": lambda x, _: [nonlinear.sigmoid(x[0].with_point(ARGUMENT_POINT))],
    "groups": lambda x, _: [sorted_rows.mask_groups(x)],
    "join": lambda x, _: sorted_rows.join(x[0], x[1], x[2:]),
    "ranks": lambda x, _: [sorted_rows.rank_rows(x[1], x[0])],
    "quantiles": lambda x, levels: [sorted_rows.find_quantiles(x[1], x[0], levels[0], levels[1:])],
    "linear": lambda x, _: [regressions.sum_cross_products(x[0], x[1:])],
    "logistic": lambda x, options: regressions.fit_logistic(
        x[0], Outcome(x[1].with_point(ARGUMENT_POINT if options[1] else 0), x[2]), x[3:], options[0]
    ),
    "poisson": lambda x, options: regressions.fit_poisson(
        x[0], Outcome(x[1], x[2]), x[3].with_point(ARGUMENT_POINT), x[4:], options[0]
    ),
    "cox": lambda x, options: regressions.fit_cox(x[0], FollowUp(x[1], x[2], x[3]), x[4:], options),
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
