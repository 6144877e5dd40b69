"""Builds the plan of a study from its outline, and with it the description of what that plan opens.

The proposer and each owner call this with the same outline. An owner accepts a proposal only if it gets the proposed
plan, so the range checks and the suppression are there, and the description is true, whatever the proposer has done.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Collection, Sequence
from itertools import groupby
from typing import Any, NamedTuple

import numpy as np

from quorate.errors import BadPlan
from quorate.model.job_parts.mpc_plan import Plan
from quorate.model.shares.study_outline import OutlineStep, StudyOutline
from quorate.mpc.plans.arrays import constant_array
from quorate.mpc.plans.checker import check
from quorate.mpc.plans.reference import evaluate
from quorate.mpc.plans.several_owners import owned_plan
from quorate.products.shares.client.studies import formulas, layouts
from quorate.products.shares.client.studies.formulas import Described, Formula, Glossary
from quorate.products.shares.client.studies.layouts import Layout
from quorate.products.shares.client.studies.operations import KNOWN, MODELS, OwnedColumn, require
from quorate.products.shares.client.studies.suppression import (
    Guard,
    Guarded,
    Rule,
    Suppression,
    count_doubts,
    guard_rows,
    reveal,
)
from quorate.products.shares.client.tracing.recorder import Recording
from quorate.products.shares.client.tracing.routines.catalogue import ROUTINES
from quorate.products.shares.client.tracing.routines.fixed import Fixed

RESULTS_MAX = 200
"""An owner could not review more formulas."""
ROWS_PER_NUMBER = 2
"""With as many results as rows, the proposer could solve for a column."""


class Expansion(NamedTuple):
    """A study's plan. `results` has the count of opened numbers by their description, which may use `definitions`.

    `operations` are those of the outline, and "pairs" if it compares each row with every other. `bits` bounds the
    information in the results. `parameters_from` has, for each owner, the other owners whose secret numbers enter a
    formula on each of its rows.
    """

    plan: Plan
    results: dict[str, int]
    definitions: dict[str, str]
    operations: frozenset[str]
    bits: int
    parameters_from: dict[str, frozenset[str]]


class _Value(NamedTuple):
    x: Fixed
    layout: Layout
    guard: Guard
    formula: Formula
    owners: frozenset[str] = frozenset()
    """The owners on whose tables the value depends."""
    is_model: bool = False


def expand(outline: StudyOutline, columns: Sequence[OwnedColumn]) -> Expansion:
    """Raises RevealingPlan if the outline would reveal rows or cannot be explained, and BadPlan if it is invalid."""
    for owned in columns:
        message = f"{owned.owner} has fewer than {outline.min_rows} rows, so sums over them would reveal too much"
        require(not 1 < owned.given.shape[0] < outline.min_rows, message, "use a table with a row for each person")
    expander = _Expander(outline, columns, frozenset(Rule))
    try:
        outputs = expander.run([np.broadcast_to(0, owned.given.shape) for owned in columns])
    except (ValueError, IndexError, ZeroDivisionError, OverflowError) as error:  # an outline that no tracer has made
        raise BadPlan(f"the study's outline is invalid: {error}", field="outline") from None
    results = _describe_results(outputs, columns)
    plan, _ = expander.recording.plan([reveal(one.x, one.guard).at for one in outputs])
    if len(plan.inputs) < len(columns):
        raise BadPlan("the study asks for a column that it does not use", field="outline")
    by_owner = [[at for at, _ in own] for _, own in groupby(enumerate(columns), lambda pair: pair[1].owner)]
    operations = {step.operation for step in outline.steps}
    operations |= {"pairs" for one in expander.values if len(one.layout.row_axes) > 1}
    definitions = {name: text for text, name in (expander.glossary.definitions | expander.glossary.lists).items()}
    bits = math.ceil(sum(map(_count_bits, outputs)))
    return Expansion(
        owned_plan(plan, by_owner), results, definitions, frozenset(operations), bits, expander.parameters_from
    )


def _count_bits(output: _Value) -> float:
    """Return the most information that an output can carry. Being suppressed is one more outcome of each element.

    The operators check the range of every input, so the range of the output holds even if an owner lies.
    """
    gate = output.x.gate
    outcomes = gate.high - gate.low + 1 + bool(output.guard.doubts)
    return gate.size * math.log2(outcomes)


def find_hidden(
    outline: StudyOutline, columns: Sequence[OwnedColumn], arrays: Sequence[Any], rules: Collection[Rule]
) -> list[Any]:
    """Return for each output which elements these rules suppress, if the columns have the integers in `arrays`."""
    expander = _Expander(outline, columns, rules)
    outputs = expander.run(arrays)
    hidden = [np.zeros(one.x.shape, bool) for one in outputs]
    doubts = {at: count_doubts(one.guard) for at, one in enumerate(outputs) if one.guard.doubts}
    if doubts:
        for at, count in zip(doubts, expander.compute(list(doubts.values())), strict=True):
            hidden[at] |= count > 0
    return hidden


def compute_outputs(outline: StudyOutline, columns: Sequence[OwnedColumn], arrays: Sequence[Any]) -> list[Any]:
    """Return the integers of each output without suppression, if the columns have the integers in `arrays`."""
    expander = _Expander(outline, columns, ())
    return expander.compute([one.x for one in expander.run(arrays)])


def _describe_results(outputs: Sequence[_Value], columns: Sequence[OwnedColumn]) -> dict[str, int]:
    rows = {owned.table: owned.given.shape[0] for owned in columns}
    results = Counter[str]()
    numbers_per_row = Counter[int]()
    for one in outputs:
        layouts.require_summary(one.layout)
        results[one.formula.show(is_nested=False)] += one.x.gate.size
        for table in () if one.is_model else one.layout.summed:  # The rows of a model are counted on shares.
            numbers_per_row[table] += one.x.gate.size / sum(rows[other] for other in one.layout.summed)  # type: ignore[assignment]
    require(len(results) <= RESULTS_MAX, "the plan has too many results to be explained", "return fewer summaries")
    message = f"the plan opens {results.total():,} numbers, which could be solved for the rows"
    fix = f"return at most one for every {ROWS_PER_NUMBER} rows; in `groupby`, each integer of a range is a group"
    require(max(numbers_per_row.values(), default=0) * ROWS_PER_NUMBER <= 1, message, fix)
    return dict(results)


class _Expander:
    def __init__(self, outline: StudyOutline, columns: Sequence[OwnedColumn], rules: Collection[Rule]) -> None:
        self.recording = Recording(None)
        self.glossary = Glossary()
        self.values: list[_Value] = []
        self.parameters_from = {owned.owner: frozenset[str]() for owned in columns}
        self._tables = {owned.owner: owned.table for owned in columns}
        self._outline = outline
        self._columns = columns
        self._suppression = Suppression(outline.min_rows, rules)

    def run(self, arrays: Sequence[Any]) -> list[_Value]:
        """Record the outline on columns with these integers, and return its outputs."""
        self._add_inputs(arrays)
        for step in self._outline.steps:
            self._add_step(step)
        return [self.values[at] for at in self._outline.outputs]

    def compute(self, values: Sequence[Fixed]) -> list[Any]:
        """Compute the integers of recorded values on this machine."""
        plan, arrays = self.recording.plan([x.at for x in values])
        return evaluate(check(plan), arrays)

    def _add_inputs(self, arrays: Sequence[Any]) -> None:
        for owned, integers in zip(self._columns, arrays, strict=True):
            at = self.recording.input(integers, owned.given.low, owned.given.high)
            x = Fixed(self.recording, at).step("check_range")
            layout = layouts.lay_out_input(owned)
            guard = guard_rows(x, layout, Guard(), is_chosen=owned.column.role != "presence")
            self.values.append(_Value(x, layout, guard, formulas.describe_input(owned), frozenset({owned.owner})))
        for constant in self._outline.constants:
            x = Fixed(self.recording, self.recording.constant(constant_array(constant)))
            formula = formulas.describe_constant(constant, x.gate)
            self.values.append(_Value(x, layouts.lay_out_public(x.gate), Guard(), formula))

    def _add_step(self, step: OutlineStep) -> None:
        name: Any = step.operation
        require(name in KNOWN, f"this software cannot explain the operation {name[:40]!r}", "upgrade Quorate")
        given = [self.values[at] for at in step.operands]
        first, *others = (one.x for one in given)
        if name in ROUTINES:
            scaled = ROUTINES[name]([first, *others], step.attributes)
        else:
            scaled = [first.step(name, *others, attributes=step.attributes)]
        results = [x.with_point(0) for x in scaled]
        found = layouts.lay_out(step, [(one.x.gate, one.layout) for one in given], [x.gate for x in results])
        guards = self._suppression.guard(step, [Guarded(*one[:3]) for one in given], results, found[-1])
        operands = [Described(one.x.gate, one.layout, one.formula, one.x.at) for one in given]
        texts = self.glossary.describe(step, operands, scaled)
        self._note_parameters(given, is_pairwise=len(found[0].row_axes) > 1)
        owners = frozenset[str]().union(*(one.owners for one in given))
        for each in zip(results, found, guards, texts, strict=True):
            self.values.append(_Value(*each, owners, name in MODELS))

    def _note_parameters(self, given: Sequence[_Value], *, is_pairwise: bool) -> None:
        """Record whose secret numbers a step combines with whose rows.

        A summary counts like a table of one row, because an owner can steer the mean of its rows to any parameter. So
        do rows that are paired with each row of another table.
        """
        suppliers = {owner for one in given if is_pairwise or not one.layout.row_axes for owner in one.owners}
        for one in given:
            for owner in one.owners:
                if self._tables[owner] in one.layout.unsummed:
                    self.parameters_from[owner] |= suppliers - {owner}
