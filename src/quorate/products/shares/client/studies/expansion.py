"""Builds the plan of a study from its outline, and with it the description of what that plan opens.

The proposer and each owner call this with the same outline. An owner accepts a proposal only if it gets the proposed
plan, so the range checks and the suppression are there, and the description is true, whatever the proposer has done.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Collection, Sequence
from fractions import Fraction
from typing import Any, NamedTuple

import numpy as np

from quorate.errors import BadPlan
from quorate.model.job_parts.mpc_plan import Plan
from quorate.model.shares.study_outline import EDITION, OutlineStep, StudyOutline
from quorate.mpc.plans.arrays import constant_array
from quorate.mpc.plans.checker import check
from quorate.mpc.plans.reference import evaluate
from quorate.mpc.plans.several_owners import owned_plan
from quorate.products.shares.client.studies import formulas, layouts
from quorate.products.shares.client.studies.complements import GroupedSum, find_grouped_sums, hide_second_groups
from quorate.products.shares.client.studies.formulas import Described, Formula, Glossary
from quorate.products.shares.client.studies.layouts import Layout
from quorate.products.shares.client.studies.noise_terms import LIMB_BITS, NoiseTerm, add_variances, find_noise_terms
from quorate.products.shares.client.studies.operations import JOINS, KNOWN, MODELS, SECOND_EDITION, OwnedColumn, require
from quorate.products.shares.client.studies.people import People
from quorate.products.shares.client.studies.sensitivity import require_bounded
from quorate.products.shares.client.studies.suppression import (
    Guard,
    Guarded,
    Rule,
    Suppression,
    count_doubts,
    guard_rows,
    reveal,
)
from quorate.products.shares.client.studies.survey import Survey, SurveyedValue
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
    formula on each of its rows. `key_limits` has the most rows that one value may have, for each column that is the
    key of a join or identifies people, by its position.

    With `noise`, the `results` are the sums that get it, because everything else follows from them.
    """

    plan: Plan
    results: dict[str, int]
    definitions: dict[str, str]
    operations: frozenset[str]
    bits: int
    parameters_from: dict[str, frozenset[str]]
    key_limits: dict[int, int]
    noise: list[NoiseTerm]


class _Value(NamedTuple):
    x: Fixed
    layout: Layout
    guard: Guard
    formula: Formula
    owners: frozenset[str] = frozenset()
    """The owners on whose tables the value depends."""
    is_model: bool = False
    columns: tuple[int, ...] = ()
    """For unchanged columns, or a stack of them, their positions."""
    operand_factors: tuple[Fraction, ...] = ()


def expand(outline: StudyOutline, columns: Sequence[OwnedColumn]) -> Expansion:
    """Raises RevealingPlan if the outline would reveal rows or cannot be explained, and BadPlan if it is invalid.

    Any inputs of noise among the `columns` are ignored, because they follow from the outline.
    """
    columns = [owned for owned in columns if owned.column.role != "noise"]
    _require_valid(outline, columns)
    try:
        expander = _prepare(outline, columns, frozenset(Rule))
        outputs = expander.run(_fill_with_zeros(columns))
    except (ValueError, TypeError, IndexError, ZeroDivisionError, OverflowError) as error:  # an outline made by hand
        raise BadPlan(f"the study's outline is invalid: {error}", field="outline") from None
    for one in outputs:
        layouts.require_summary(one.layout)
    if outline.noise:
        results = _describe_noisy_results(expander.values, expander.noise, outputs)
    else:
        results = _describe_results(outputs, columns)
    keys = [at for at, owned in enumerate(columns) if owned.column.rows_max]
    opened = [reveal(one.x, one.guard).at for one in outputs]
    plan, _ = expander.recording.plan(opened, [expander.inputs[at] for at in keys])
    owners = [*(owned.owner for owned in columns), *(term.owner for term in expander.noise for _ in term.inputs)]
    if len(plan.inputs) < len(owners):
        raise BadPlan("the study asks for a column that it does not use", field="outline")
    by_owner = [[at for at, own in enumerate(owners) if own == owner] for owner in dict.fromkeys(owners)]
    operations = {step.operation for step in outline.steps}
    operations |= {"pairs" for one in expander.values if len(one.layout.row_axes) > 1}
    return Expansion(
        owned_plan(plan, by_owner),
        results,
        {name: text for text, name in (expander.glossary.definitions | expander.glossary.lists).items()},
        frozenset(operations),
        math.ceil(sum(map(_count_bits, outputs))),
        expander.parameters_from,
        {at: columns[at].column.rows_max or 1 for at in sorted({*keys, *expander.join_keys})},
        expander.noise,
    )


def needs_second_edition(outline: StudyOutline, columns: Sequence[OwnedColumn]) -> bool:
    """Return whether a study has anything that the owners of protocol 14 do not know."""
    has_new_columns = any(owned.column.is_date or owned.column.rows_max for owned in columns)
    return bool(outline.noise or has_new_columns or any(step.operation in SECOND_EDITION for step in outline.steps))


def _require_valid(outline: StudyOutline, columns: Sequence[OwnedColumn]) -> None:
    for owned in columns:
        message = f"{owned.owner} has fewer than {outline.min_rows} rows, so sums over them would reveal too much"
        require(not 1 < owned.given.shape[0] < outline.min_rows, message, "use a table with a row for each person")
    keyed = [owned.table for owned in columns if owned.column.rows_max]
    is_matched = len({owned.table for owned in columns}) < len({owned.owner for owned in columns})
    if (outline.edition < EDITION and needs_second_edition(outline, columns)) or len(set(keyed)) < len(keyed):
        raise BadPlan("the study's outline does not fit its edition or its columns", field="outline")
    if is_matched and (outline.noise or keyed):
        what = "noise cannot protect" if outline.noise else "rows_per_key cannot describe"
        require(False, f"{what} tables that are matched by key=", "declare the key as a column, and use merge")
    if outline.noise:
        require_bounded(outline.steps)


def _fill_with_zeros(columns: Sequence[OwnedColumn]) -> list[Any]:
    return [np.broadcast_to(0, owned.given.shape) for owned in columns]


def _prepare(outline: StudyOutline, columns: Sequence[OwnedColumn], rules: Collection[Rule]) -> _Expander:
    """Return an expander. Noise and totals depend on later steps, so a first pass without guards finds them."""
    expander = _Expander(outline, columns, None if outline.noise else rules)
    has_groups = any(step.operation == "groups" for step in outline.steps)
    if outline.noise or (outline.edition > 1 and Rule.COMPLEMENT in rules and has_groups):
        first = _Expander(outline, columns, None)
        first.run(_fill_with_zeros(columns))
        values = [SurveyedValue(one.x.at, one.x.gate, one.layout) for one in first.values]
        survey = Survey(columns, values, first.steps, outline.outputs)
        if outline.noise:
            expander.noise = find_noise_terms(survey, outline.noise)
        else:
            expander.grouped_sums = find_grouped_sums(survey)
    return expander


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
    expander = _prepare(outline, columns, rules)
    outputs = expander.run(arrays)
    hidden = [np.zeros(one.x.shape, bool) for one in outputs]
    doubts = {at: count_doubts(one.guard) for at, one in enumerate(outputs) if one.guard.doubts}
    if doubts:
        for at, count in zip(doubts, expander.compute(list(doubts.values())), strict=True):
            hidden[at] |= count > 0
    return hidden


def compute_outputs(outline: StudyOutline, columns: Sequence[OwnedColumn], arrays: Sequence[Any]) -> list[Any]:
    """Return the integers of each output without suppression, if the columns have the integers in `arrays`."""
    expander = _Expander(outline, columns, None)
    return expander.compute([one.x for one in expander.run(arrays)])


def _describe_results(outputs: Sequence[_Value], columns: Sequence[OwnedColumn]) -> dict[str, int]:
    rows = {owned.table: owned.given.shape[0] for owned in columns}
    results = Counter[str]()
    numbers_per_row = Counter[int]()
    for one in outputs:
        results[one.formula.show(is_nested=False)] += one.x.gate.size
        for table in () if one.is_model else one.layout.summed:  # The rows of a model are counted on shares.
            numbers_per_row[table] += one.x.gate.size / sum(rows[other] for other in one.layout.summed)  # type: ignore[assignment]
    require(len(results) <= RESULTS_MAX, "the plan has too many results to be explained", "return fewer summaries")
    message = f"the plan opens {results.total():,} numbers, which could be solved for the rows"
    fix = f"return at most one for every {ROWS_PER_NUMBER} rows; in `groupby`, each integer of a range is a group"
    require(max(numbers_per_row.values(), default=0) * ROWS_PER_NUMBER <= 1, message, fix)
    return dict(results)


def _describe_noisy_results(
    values: Sequence[_Value], terms: Sequence[NoiseTerm], outputs: Sequence[_Value]
) -> dict[str, int]:
    """Describe each sum with its noise, and the outputs that depend on no protected table."""
    results = Counter[str]()
    for at, variances in add_variances(terms).items():
        formula = values[at].formula
        if values[at].is_model:  # The first row has the count and the sum of each column.
            sizes = zip(variances[0], values[at].operand_factors, strict=True)
            noise = f"{', '.join(_format_deviation(*pair) for pair in sizes)} on that number and those sums"
        else:
            noise = _format_deviation(variances, formula.factor)
        text = f"{formula.show(is_nested=False)}; the noise has the standard deviation {noise}"
        results[text] += values[at].x.gate.size
    protected = {term.owner for term in terms}
    for one in (one for one in outputs if one.owners.isdisjoint(protected)):
        results[one.formula.show(is_nested=False)] += one.x.gate.size
    require(len(results) <= RESULTS_MAX, "the plan has too many results to be explained", "return fewer summaries")
    return dict(results)


def _format_deviation(variance: int, factor: Fraction) -> str:
    deviation = float(f"{math.sqrt(variance) / factor:.3g}")
    return f"{deviation:,.0f}" if 100 <= deviation < 1e15 else f"{deviation:g}"


class _Expander:
    """Records an outline. Without `rules`, it adds no guards."""

    def __init__(self, outline: StudyOutline, columns: Sequence[OwnedColumn], rules: Collection[Rule] | None) -> None:
        self.recording = Recording(None)
        self.glossary = Glossary()
        self.values: list[_Value] = []
        self.steps: list[tuple[OutlineStep, range]] = []
        self.inputs: list[int] = []
        self.join_keys: set[int] = set()
        self.noise: list[NoiseTerm] = []
        self.grouped_sums: dict[int, GroupedSum] = {}
        self.parameters_from = {owned.owner: frozenset[str]() for owned in columns}
        self._tables = {owned.owner: owned.table for owned in columns}
        self._rows = {owned.table: owned.given.shape[0] for owned in columns}
        self._outline = outline
        self._columns = columns
        self._rules = rules

    def run(self, arrays: Sequence[Any]) -> list[_Value]:
        """Record the outline on columns with these integers, and return its outputs."""
        self._add_inputs(arrays)
        keys = {
            owned.table: one.x for owned, one in zip(self._columns, self.values, strict=False) if owned.column.rows_max
        }
        people = People(self._columns, keys)
        suppression = None if self._rules is None else Suppression(self._outline.min_rows, self._rules, people)
        for step in self._outline.steps:
            at = len(self.values)
            self._add_step(step, suppression)
            self.steps.append((step, range(at, len(self.values))))
            if at in self.grouped_sums:
                self._hide_second_groups(at, people)
            for term in (term for term in self.noise if term.value == at):
                self._add_noise(term)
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
            formula = formulas.describe_input(owned)
            self.values.append(_Value(x, layout, guard, formula, frozenset({owned.owner}), columns=(len(self.inputs),)))
            self.inputs.append(at)
        for constant in self._outline.constants:
            x = Fixed(self.recording, self.recording.constant(constant_array(constant)))
            formula = formulas.describe_constant(constant, x.gate)
            self.values.append(_Value(x, layouts.lay_out_public(x.gate), Guard(), formula))

    def _add_step(self, step: OutlineStep, suppression: Suppression | None) -> None:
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
        for layout, x in zip(found, results, strict=True):
            layouts.require_fit(layout, x.shape, self._rows)
        if name in JOINS:
            self._note_keys(step, *given[:2])
        guards = [Guard()] * len(results)
        if suppression:
            guards = suppression.guard(step, [Guarded(*one[:3]) for one in given], results, found[-1])
        operands = [Described(one.x.gate, one.layout, one.formula, one.x.at) for one in given]
        texts = self.glossary.describe(step, operands, scaled)
        self._note_parameters(given, is_pairwise=len(found[0].row_axes) > 1)
        owners = frozenset[str]().union(*(one.owners for one in given))
        columns = tuple(at for one in given for at in one.columns) if found[0].is_key else ()
        factors = tuple(one.formula.factor for one in given)
        for each in zip(results, found, guards, texts, strict=True):
            self.values.append(_Value(*each, owners, name in MODELS, columns, factors))

    def _note_keys(self, step: OutlineStep, left: _Value, right: _Value) -> None:
        """Record the keys of a join, and require that a lookup enforces exactly the declared rows for each."""
        self.join_keys.update(left.columns, right.columns)
        keys = [self._columns[at] for at in left.columns]
        limits = tuple(n for owned in keys for n in (owned.given.shape[0], owned.column.rows_max or 1))
        is_unique = not any(self._columns[at].column.rows_max for at in right.columns)
        message = "the plan's join does not enforce the declared rows for each key"
        require(is_unique and (step.operation == "join" or step.attributes == limits), message, "propose it again")

    def _hide_second_groups(self, at: int, people: People) -> None:
        value = self.values[at]
        if value.guard.doubts:
            doubts = count_doubts(value.guard).broadcast(*value.x.shape).reshape(value.x.gate.size)
            values = [one.x for one in self.values]
            hidden = hide_second_groups(self.grouped_sums[at], values, doubts, people, self._outline.min_rows)
            guard = Guard(doubts=(*value.guard.doubts, hidden.reshape(*value.x.shape)))
            self.values[at] = value._replace(guard=guard)

    def _add_noise(self, term: NoiseTerm) -> None:
        """Replace a sum by the sum with its noise, so that no later step can reach the exact one."""
        x = self.values[term.value].x
        for limb, given in enumerate(term.inputs):
            at = self.recording.input(np.broadcast_to(0, given.shape), given.low, given.high)
            x += Fixed(self.recording, at).step("check_range").reshape(*x.shape) * (1 << LIMB_BITS * limb)
        self.values[term.value] = self.values[term.value]._replace(x=x)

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
