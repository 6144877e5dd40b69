"""Bounds how far one person can move each sum of a study, and declines a study for which it cannot.

docs/spec/study-noise.md proves these rules, under the same names.
"""

from __future__ import annotations

from collections.abc import Collection, Hashable, Iterable, Sequence
from itertools import product
from math import prod
from typing import Any, NamedTuple, TypeAlias

import numpy as np

from quorate.model.shares.study_outline import OutlineStep
from quorate.mpc.plans.circuit import Gate
from quorate.products.shares.client.studies.layouts import find_summed_rows
from quorate.products.shares.client.studies.operations import ELEMENTWISE, MOVES, SUMS, model_of, require
from quorate.products.shares.client.studies.survey import Survey, SurveyedValue

_ON_SUMMARIES = ELEMENTWISE - {"divide", "sqrt", "log", "exp", "sigmoid"} | MOVES | SUMS | {"concatenate"}
_BOUNDED = ELEMENTWISE | _ON_SUMMARIES | {"groups", "lookup", "linear"}
_UNBOUNDED = {
    "quantiles": "a quantile, median, minimum or maximum",
    "ranks": "ranks",
    "kaplan_meier": "a survival curve",
    "logrank": "the log-rank test",
    "logistic": "a logistic regression, which is an iterative fit",
    "poisson": "a Poisson regression, which is an iterative fit",
    "cox": "a Cox regression, which is an iterative fit",
    "linear": "fitted coefficients in rows",
    "join": "a join that opens whether a key is repeated",
}
_FIX = "with noise, return only counts, sums, means, variances, their groups, and linear regressions"


class Source(NamedTuple):
    """A set of at most `rows` rows that can differ between two neighbouring tables of `owner`. `path` identifies it,
    and is empty for the replaced person's own rows."""

    owner: str
    rows: int
    path: tuple[Hashable, ...] = ()


Reach: TypeAlias = frozenset[Source]


class Sensitivity(NamedTuple):
    """How far one person in the table of `owner` can move a sum. Gaussian noise with the variances in `squares`, which
    is one integer or has one for each element, hides that as well as noise of variance 1 hides a change of 1."""

    value: int
    owner: str
    squares: Any


def require_bounded(steps: Iterable[OutlineStep]) -> None:
    for name in (step.operation for step in steps if step.operation not in _BOUNDED):
        what = _UNBOUNDED.get(model_of(name), repr(name[:40]))
        require(False, f"noise cannot protect {what}", _FIX)


def find_sensitivities(survey: Survey, owners: Collection[str]) -> list[Sensitivity]:
    """Return the sums that need noise to protect the tables of these owners. Raises RevealingPlan."""
    walk = _Walk(survey, owners)
    for step, results in survey.steps:
        walk.follow(step, results)
    require(walk.flags.isdisjoint(survey.outputs), f"noise cannot protect {_UNBOUNDED['join']}", _FIX)
    return walk.found


class _Walk:
    """`reaches` has the rows in which each value can differ, and `noisy` the values that depend on a sum with noise.
    `nonzeros` bounds how many of a row's elements are not 0, for the values that come from groups."""

    def __init__(self, survey: Survey, owners: Collection[str]) -> None:
        self._values = survey.values
        self.found: list[Sensitivity] = []
        self.flags: set[int] = set()
        self._reaches: dict[int, Reach] = {}
        self._noisy: set[int] = set()
        self._nonzeros: dict[int, int] = {}
        for at, owned in enumerate(survey.columns):
            if owned.owner in owners:
                message = f"noise cannot protect the table of {owned.owner}, which is a single row"
                require(self._values[at].layout.row_axes, message, "propose the study without noise")
                rows = max(other.column.rows_max for other in survey.columns if other.owner == owned.owner)
                self._reaches[at] = frozenset({Source(owned.owner, rows or 1)})

    def _unite(self, numbers: Iterable[int]) -> Reach:
        return frozenset[Source]().union(*(self._reaches.get(at, ()) for at in numbers))

    def follow(self, step: OutlineStep, results: range) -> None:
        name, at = step.operation, results[0]
        given = [self._values[one] for one in step.operands]
        result = self._values[at]
        require(self.flags.isdisjoint(step.operands), f"noise cannot protect {_UNBOUNDED['join']}", _FIX)
        tables = find_summed_rows(step, [one.layout for one in given]) if name in SUMS else None
        has_pairs = len(result.layout.row_axes) + bool(tables) > 1
        require(not has_pairs, "noise cannot protect a comparison of each row with every other", _FIX)
        if not self._noisy.isdisjoint(step.operands):
            message = "noise cannot protect a summary that is used in rows, as in x - x.mean()"
            is_summary = name in _ON_SUMMARIES and not any(one.layout.row_axes for one in given)
            require(is_summary, message, "use a public number in its place")
            self._noisy.add(at)
        elif name == "lookup":
            self._look_up(step, results)
        elif result.gate.low == result.gate.high:
            return
        elif tables or name == "linear":
            self._add_noise(step, at, given)
        else:
            self._reaches[at] = self._unite(step.operands)
            self._count_nonzeros(step, at)

    def _look_up(self, step: OutlineStep, results: range) -> None:
        left, right, *columns = step.operands
        matches = sum(step.attributes[1::2])
        keys = self._values[left].at, self._values[right].at, step.attributes
        has_keys = self._reaches.get(right, frozenset())

        def carry(source: Source) -> Source:
            changed_keys = source.rows * (2 if source in has_keys else 1)
            return Source(source.owner, changed_keys * matches, (*keys, source))

        self.flags.add(results[0])
        for at, moved in zip(results[1:], [right, *columns], strict=True):
            self._reaches[at] = self._unite([left]) | frozenset(map(carry, self._unite([right, moved])))

    def _count_nonzeros(self, step: OutlineStep, at: int) -> None:
        if step.operation == "groups":
            self._nonzeros[at] = 1
        elif step.operation in ("multiply", "reshape", "transpose", "broadcast"):
            size = self._values[at].gate.size
            bounds = [
                self._nonzeros[one] * size // self._values[one].gate.size
                for one in step.operands
                if one in self._nonzeros
            ]
            if bounds:
                self._nonzeros[at] = min(bounds)

    def _add_noise(self, step: OutlineStep, at: int, given: Sequence[SurveyedValue]) -> None:
        count = next(one.gate.shape[one.layout.row_axes[0]] for one in given if one.layout.row_axes)
        if step.operation == "linear":
            squares = _bound_cross_products([one.gate for one in given])
        else:
            squares = self._bound_terms(step, self._values[at].gate, count)
        reach = self._unite(step.operands)
        for owner in sorted({source.owner for source in reach}):
            rows = min(count, sum(source.rows for source in reach if source.owner == owner))
            self.found.append(Sensitivity(at, owner, squares * rows**2))
            self._noisy.add(at)

    def _bound_terms(self, step: OutlineStep, total: Gate, count: int) -> int:
        """Return the largest squared distance between what two rows add to a sum of `count` rows."""
        low, high = total.low // count, total.high // count
        each = [self._nonzeros.get(one, self._values[one].gate.size // count) for one in step.operands]
        nonzeros = prod(each) if step.operation == "matmul" else min(each)
        in_all_elements = total.size * (high - low) ** 2
        in_few_groups = nonzeros * max((high - low) ** 2, 2 * low**2, 2 * high**2)  # within a group, or between two
        return min(in_all_elements, in_few_groups)


def _bound_cross_products(operands: Sequence[Gate]) -> Any:
    """Return the squares for the routine `linear`. Each element gets an equal part of the protection."""
    keep, *columns = [(gate.low, gate.high) for gate in operands]
    factors = [(1, 1), *columns]
    widths = np.zeros((len(factors), len(factors)), object)
    for (row, first), (column, second) in product(enumerate(factors), repeat=2):
        ends = [x * y for x in first for y in second]
        low, high = max(min(ends), 0) if row == column else min(ends), max(ends)
        terms = [is_kept * end for is_kept in keep for end in (low, high)]
        widths[row, column] = max(terms) - min(terms)
    return widths**2 * int(np.count_nonzero(widths))
