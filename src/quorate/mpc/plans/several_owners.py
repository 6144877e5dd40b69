"""Builds plans whose inputs belong to several owners, and analyses what a result can reveal about an owner's rows.

An owner could submit shares of out-of-range numbers, which a mask would not hide. So such a plan may open a
masked value only if it has checked the ranges of the inputs on which that value depends.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import product
from math import prod
from typing import NamedTuple

from quorate.errors import BadPlan, RevealingPlan
from quorate.model.job_parts.mpc_plan import STEPS_MAX, Plan, PlanInput, PlanStep
from quorate.mpc.plans.circuit import MASKED, Circuit, Gate
from quorate.mpc.plans.schedule import order_of

PRESENT = PlanInput((1,), 0, 1)
"""The last input of each owner, which is 1. If an owner drops out, operators use zeros for all of its inputs."""
FACTORS_MAX = 3
"""The maximum factors of a term. With more, a plan could single out the rows that have a particular value."""
TERMS_MAX = 4096
TERMS_READ_MAX = 1 << 20
"""The limit on terms over all steps. Each step creates a set of them, so a small plan could fill an owner's memory."""
Term = tuple[int, ...]
"""A product of columns in one row, given as the input numbers of the columns."""
_NO_COLUMN = frozenset[Term]({()})  # only the empty product


def owned_plan(plan: Plan, inputs_of: Sequence[Sequence[int]]) -> Plan:
    """Return `plan` with its inputs grouped by owner, and with an extra output that counts the owners.

    The count is a product, so that the parties communicate even for a plain sum. They then check the owners' shares and
    compute the result's authentication tags.
    """
    inputs: list[PlanInput] = []
    numbers: dict[int, int] = {}
    marks = []
    for own in inputs_of:
        numbers |= {at: len(inputs) + place for place, at in enumerate(own)}
        inputs += [*(plan.inputs[at] for at in own), PRESENT]
        marks.append(len(inputs) - 1)

    def moved(values: tuple[int, ...]) -> tuple[int, ...]:
        return tuple(numbers.get(at, at + len(marks)) for at in values)

    steps = [PlanStep(step.operation, moved(step.operands), step.attributes) for step in plan.steps]
    end = len(inputs) + len(plan.constants) + len(steps)
    steps += [PlanStep("concatenate", tuple(marks), (0,)), PlanStep("dot", (end, end), ())]
    return Plan(tuple(inputs), plan.constants, tuple(steps), (*moved(plan.outputs), end + 1), len(steps) > STEPS_MAX)


def sum_plan(owners: int, each: PlanInput) -> Plan:
    """Return the plan that sums one row from each owner. No other plan keeps its meaning if an owner drops out."""
    steps = PlanStep("concatenate", tuple(range(owners)), (0,)), PlanStep("sum", (owners,), (0,))
    return owned_plan(Plan((each,) * owners, (), steps, (owners + 1,)), [(at,) for at in range(owners)])


def require_closed(circuit: Circuit) -> None:
    """Raise BadPlan if the circuit opens values of unchecked inputs, or is `silent`, and so checks no shares."""
    is_unchecked: list[bool] = []
    for gate in circuit.gates:
        inherits = gate.kind != "check_range" and any(is_unchecked[at] for at in gate.operands)
        is_unchecked.append(gate.kind == "input" or inherits)
    if any(gate.kind in MASKED and unchecked for gate, unchecked in zip(circuit.gates, is_unchecked, strict=True)):
        message = (
            "the plan compares or rounds, which reveals masked values that an owner with out-of-range data could unmask"
        )
        fix = "create the proposal again with this release, which checks the ranges"
        raise BadPlan(message, field="plan", fix=fix)
    if order_of(circuit).silent:
        raise BadPlan(
            "the operators would not check the shares of the owners with this plan",
            field="plan",
            fix="create the proposal again",
        )


class _Rows(NamedTuple):
    """A value with one entry along `axis` for each row of `table`. An entry depends only on its row's `terms`."""

    table: int
    axis: int
    terms: frozenset[Term]


def sums_in(circuit: Circuit, tables: Sequence[int | None]) -> frozenset[Term]:
    """Return the terms whose sums over all rows determine the plan's result.

    `tables` has the table number of each input that is a column. Raises RevealingPlan if the plan returns single rows,
    or treats some rows differently from others.
    """
    walk, read = _Walk(circuit.gates), 0
    for gate in circuit.gates:
        table = tables[gate.attributes[0]] if gate.kind == "input" else None
        walk.values.append(walk.after(gate) if table is None else _Rows(table, 0, frozenset({gate.attributes})))
        read += sum(len(rows.terms) for at in (*gate.operands, -1) if (rows := walk.values[at]))
        _require(read <= TERMS_READ_MAX, "the plan is too long to be checked for what it reveals")
    _require(not any(walk.values[at] for at in circuit.outputs), "the plan hands the proposer a number for each row")
    return frozenset(walk.sums - _NO_COLUMN)


def _require(
    holds: object, message: str = "the plan picks single rows, or treats some rows differently from the others"
) -> None:
    if not holds:
        raise RevealingPlan(
            message, field="plan", fix="change the study so that it only adds up all rows in the same way"
        )


class _Walk:
    """Tracks how each gate depends on rows. In `values`, None means only on `sums` and public data."""

    def __init__(self, gates: Sequence[Gate]) -> None:
        self._gates = gates
        self.values: list[_Rows | None] = []
        self.sums: set[Term] = set()

    def after(self, gate: Gate) -> _Rows | None:
        given = [(self._gates[at], self.values[at]) for at in gate.operands]
        if not any(rows for _, rows in given):
            return None
        if gate.kind == "matmul":  # like x[:, :, None] * y[None], summed over the middle
            (x, left), (y, right) = given
            spread = [(x._replace(shape=(*x.shape, 1)), left), (y, right)]
            return self._summed(_combined(spread, multiplies=True), 1)
        if gate.kind in ("add", "subtract", "multiply", "dot", "concatenate"):
            rows = _combined(given, multiplies=gate.kind in ("multiply", "dot"))
            _require(gate.kind != "concatenate" or rows.axis != gate.attributes[0])
            return self._summed(rows, len(gate.shape)) if gate.kind == "dot" else rows
        x, first = given[0]
        assert first is not None  # the indexes of `take` are a constant
        return self._summed(first, gate.attributes[0]) if gate.kind == "sum" else _moved(gate, x, first)

    def _summed(self, rows: _Rows, axis: int) -> _Rows | None:
        if axis != rows.axis:
            return rows._replace(axis=rows.axis - (axis < rows.axis))
        self.sums |= rows.terms
        _require(len(self.sums) <= TERMS_MAX, f"the plan takes more than {TERMS_MAX} sums")
        return None


def _combined(given: Sequence[tuple[Gate, _Rows | None]], *, multiplies: bool) -> _Rows:
    """Return the rows of an element-wise operation, whose operands are aligned at their last axes."""
    places = {(rows.table, rows.axis - len(x.shape), x.shape[rows.axis]) for x, rows in given if rows}
    _require(len(places) == 1, "the plan combines different rows with each other")
    table, back, _ = places.pop()
    for x in (x for x, rows in given if not rows):
        _require(len(x.shape) < -back or x.shape[back] == 1 or (not x.secret and x.low == x.high))
    each = [rows.terms if rows else _NO_COLUMN for _, rows in given]
    if multiplies:
        _require(prod(map(len, each)) <= TERMS_MAX, f"the plan takes more than {TERMS_MAX} sums")
        each = [frozenset(tuple(sorted(one + other)) for one, other in product(*each))]
        _require(max(map(len, each[0])) <= FACTORS_MAX, f"the plan multiplies more than {FACTORS_MAX} values of a row")
    return _Rows(table, max(len(x.shape) for x, _ in given) + back, frozenset().union(*each))


def _moved(gate: Gate, x: Gate, rows: _Rows) -> _Rows:
    more_axes = len(gate.shape) - len(x.shape)
    if gate.kind == "transpose":
        return rows._replace(axis=gate.attributes.index(rows.axis))
    if gate.kind == "broadcast":
        return rows._replace(axis=rows.axis + more_axes)
    if gate.kind == "reshape":
        kept = prod(x.shape[: rows.axis]), x.shape[rows.axis]
        axes = [at for at, length in enumerate(gate.shape) if (prod(gate.shape[:at]), length) == kept]
        _require(axes)
        return rows._replace(axis=axes[0])
    along = gate.attributes[0]
    _require(gate.kind in ("slice", "take", "cumsum") and along != rows.axis)
    return rows._replace(axis=rows.axis + more_axes * (along < rows.axis))
