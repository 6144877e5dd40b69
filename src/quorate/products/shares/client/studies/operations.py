"""The operations that an outline may have, by how they treat rows, and the columns on which it computes."""

from __future__ import annotations

from typing import NamedTuple

from quorate.errors import RevealingPlan
from quorate.model.job_parts.mpc_plan import PlanInput
from quorate.model.proposal_files import ProposedColumn

ELEMENTWISE = frozenset({
    "add", "subtract", "negate", "multiply", "shift", "less", "equal", "select", "maximum", "minimum", "absolute",
    "divide", "sqrt", "log", "exp", "sigmoid",
})  # fmt: skip
MOVES = frozenset({"reshape", "transpose", "broadcast", "slice", "take", "windows", "cumsum"})
SUMS = frozenset({"sum", "dot", "matmul"})
MODEL_OPERANDS = {
    "linear": ("mask",),
    "logistic": ("mask", "outcome", "trials"),
    "poisson": ("mask", "outcome", "weights", "offset"),
    "cox": ("mask", "time", "event", "strata"),
}
"""The operands of each model that come before its covariates."""
MODELS = frozenset(MODEL_OPERANDS)
BY_GROUP = frozenset({"quantiles", "kaplan_meier", "logrank"})
"""The first operand of these has a mask for each group. That of the models and of `ranks` is one mask."""
KNOWN = ELEMENTWISE | MOVES | SUMS | MODELS | BY_GROUP | {"concatenate", "groups", "join", "ranks"}
ROUNDS_TO_INTEGERS = " "
"""Ends the name of a column for which a study declares 0 decimal places, so that owners round it; an undeclared one is
never rounded. Earlier releases would reject a new field in a proposal, but they ignore this space in a name."""


class OwnedColumn(NamedTuple):
    """An input of a study. Columns with the same `table` have the same rows."""

    owner: str
    table: int
    column: ProposedColumn
    given: PlanInput


def require(
    holds: object,
    message: str = "the plan picks single rows, or treats some rows differently from the others",
    fix: str = "select rows only by conditions on their columns, and return only summaries",
) -> None:
    if not holds:
        raise RevealingPlan(message, field="plan", fix=fix)
