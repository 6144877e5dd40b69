"""The operations that an outline may have, by how they treat rows, and the columns on which it computes."""

from __future__ import annotations

from typing import NamedTuple

from quorate.errors import RevealingPlan
from quorate.model.job_parts.mpc_plan import PlanInput
from quorate.model.proposal_files import ProposedColumn

FUNCTION_OPERANDS = {"divide": 2, "sqrt": 1, "log": 1, "exp": 1, "sigmoid": 1}
"""The number of operands of each elementwise routine. The checker of plans counts those of a gate."""
ELEMENTWISE = frozenset({
    "add", "subtract", "negate", "multiply", "shift", "less", "equal", "select", "maximum", "minimum", "absolute",
    *FUNCTION_OPERANDS,
})  # fmt: skip
MOVES = frozenset({"reshape", "transpose", "broadcast", "slice", "take", "windows", "cumsum"})
SUMS = frozenset({"sum", "dot", "matmul"})
JOINS = frozenset({"join", "lookup"})
_FITS = {
    "linear": ("mask",),
    "logistic": ("mask", "outcome", "trials"),
    "poisson": ("mask", "outcome", "weights", "offset"),
    "cox": ("mask", "time", "event", "strata"),
}
_DERIVED = {f"{model}_{part}" for model in _FITS for part in ("coefficients", "deviance")} - {"linear_deviance"}
MODEL_OPERANDS = {name: _FITS[name.partition("_")[0]] for name in (*_FITS, *_DERIVED)}
"""For each routine that fits a model, the operands that come before its covariates."""
SECOND_EDITION = frozenset({"lookup", *_DERIVED})
"""The routines that an outline of the first edition cannot have."""
MODELS = frozenset(MODEL_OPERANDS)
BY_GROUP = frozenset({"quantiles", "kaplan_meier", "logrank"})
"""The first operand of these has a mask for each group. That of the models and of `ranks` is one mask."""
KNOWN = ELEMENTWISE | MOVES | SUMS | MODELS | BY_GROUP | JOINS | {"concatenate", "groups", "ranks"}
ROUNDS_TO_INTEGERS = " "
"""Ends the name of a column for which a study declares 0 decimal places, so that owners round it; an undeclared one is
never rounded. Earlier releases would reject a new field in a proposal, but they ignore this space in a name."""


class OwnedColumn(NamedTuple):
    """An input of a study. Columns with the same `table` have the same rows."""

    owner: str
    table: int
    column: ProposedColumn
    given: PlanInput


def model_of(operation: str) -> str:
    """Return the name of a routine, or that of the model whose coefficients or deviance it computes."""
    return operation.partition("_")[0] if operation in _DERIVED else operation


def require(
    holds: object,
    message: str = "the plan picks single rows, or treats some rows differently from the others",
    fix: str = "select rows only by conditions on their columns, and return only summaries",
) -> None:
    if not holds:
        raise RevealingPlan(message, field="plan", fix=fix)
