"""Adds the steps that count the rows behind each result of a study, and hide the result if they are too few.

A *condition* is a value that is 0 or 1 in each row. Wherever rows are summed, those that the conditions have not zeroed
must be enough. Every other condition that went into the sum must also hold for enough of them, and must fail for none
or for enough. Otherwise `1 + x * (id == 7)` would count as a sum over all rows. The counts stay secret. Where a person
may have several rows, they are counts of people.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from enum import Enum
from functools import partial
from typing import NamedTuple, TypeAlias

from quorate.model.shares.study_outline import OutlineStep
from quorate.products.shares.client.studies.layouts import Layout
from quorate.products.shares.client.studies.operations import (
    ELEMENTWISE,
    JOINS,
    MODEL_OPERANDS,
    MOVES,
    SUMS,
    model_of,
    require,
)
from quorate.products.shares.client.studies.people import People
from quorate.products.shares.client.tracing.routines.fixed import Fixed, concatenate, stack_columns
from quorate.products.shares.client.tracing.routines.survival import count_sparse_events, keep_observed

ROWS_PER_COEFFICIENT = 3
"""With fewer rows, a model's coefficients come close to describing single ones."""


class Rule(Enum):
    """The reasons for which a result is suppressed. Each value describes one, given the minimum number of rows."""

    ROWS = "a result needs at least {min_rows} rows, and a count or rate at least {min_rows} events"
    CONDITION = (
        "a flag, category or comparison within a result must hold in at least {min_rows} of its rows, and fail in none "
        "or at least {min_rows}"
    )
    COEFFICIENTS = "a regression needs at least {min_rows} rows, and three for each coefficient"
    OVERLAP = "each flag of a regression, and the overlap of any two, must have no row, or at least {min_rows}"
    REFERENCE = "the reference category of a regression must have no row, or at least {min_rows}"
    RISK_SET = "a survival curve needs at least {min_rows} rows at risk, at its time and at each event before"
    COMPLEMENT = "a total less the groups that are shown must not reveal one that is hidden"
    EVENTS = "a Cox regression needs at least {min_rows} events at which another row is at risk"


class Condition(NamedTuple):
    """`holds` has the shape of the value that it belongs to. Which cells are missing is not chosen by the proposer, so
    such a condition may fail for a few rows."""

    holds: Fixed
    is_chosen: bool = True


class Guard(NamedTuple):
    """What decides whether a value may be opened.

    A value with one axis of rows is 0 where its `support` fails, and has been computed from further `conditions`. An
    element is hidden if any of the `doubts` is positive. Each doubt is a scalar, or has the shape of the value.
    """

    support: Condition | None = None
    conditions: tuple[Condition, ...] = ()
    doubts: tuple[Fixed, ...] = ()

    @property
    def all_conditions(self) -> tuple[Condition, ...]:
        return (*self.conditions, *filter(None, [self.support]))


class Guarded(NamedTuple):
    x: Fixed
    layout: Layout
    guard: Guard


_Count: TypeAlias = Callable[[Fixed], Fixed]
"""Counts the people in whose rows a mask of the value's shape is 1."""


def guard_rows(x: Fixed, layout: Layout, guard: Guard, *, is_chosen: bool = True) -> Guard:
    """Return the guard, or a simpler one if x is itself a condition, which covers those that it was computed from."""
    if len(layout.row_axes) == 1 and x.gate.low == 0 and x.gate.high <= 1:
        return Guard(Condition(x, is_chosen), (), guard.doubts)
    return guard


def reveal(x: Fixed, guard: Guard) -> Fixed:
    """Return 2 x + 1 where x may be opened, and 0 elsewhere."""
    flagged = x * 2 + 1
    return flagged * _add(guard.doubts).less(1) if guard.doubts else flagged


def count_doubts(guard: Guard) -> Fixed:
    """Return a value that is positive where the guarded one is hidden. The guard must have doubts."""
    return _add(guard.doubts)


def _add(doubts: Sequence[Fixed]) -> Fixed:
    return sum(doubts[1:], doubts[0])


def _collapse(doubts: Iterable[Fixed]) -> tuple[Fixed, ...]:
    return tuple(dict.fromkeys(doubt.sum_all() if doubt.shape else doubt for doubt in doubts))


def _collect_doubts(given: Sequence[Guarded]) -> list[Fixed]:
    return [doubt for one in given for doubt in one.guard.doubts]


def _mask_of(value: Guarded) -> Fixed:
    support = value.guard.support
    return support.holds if support else value.x.constant(1).broadcast(*value.x.shape)


def _spread(condition: Condition, shape: tuple[int, ...]) -> Condition:
    return condition._replace(holds=condition.holds.broadcast(*shape))


class Suppression:
    """Derives the guards of a study's steps, for this minimum number of rows. A study has all `rules`, but a preview
    applies one at a time to find out which of them hides a result."""

    def __init__(self, min_rows: int, rules: Collection[Rule], people: People) -> None:
        self._people = people
        self._min_rows = min_rows
        self._rules = rules
        self._sources: dict[Fixed, Fixed] = {}
        """For each value that is a function of one column, that column."""

    def guard(
        self, step: OutlineStep, given: Sequence[Guarded], results: Sequence[Fixed], layout: Layout
    ) -> list[Guard]:
        """Return the guards of a step's results, of which the last has this `layout`."""
        name, x = step.operation, results[0]
        if name in ELEMENTWISE:
            self._record_source(x, given)
            guard = self._combine(name, given, x, layout)
        elif name in MOVES:
            guard = _move(step, given[0].guard, [one.x for one in given[1:]])
        elif name == "concatenate":
            guard = self._concatenate(given, step.attributes[0], layout)
        elif name in SUMS:
            is_known = x.gate.low == x.gate.high and not layout.row_axes  # as the missing cells of a complete column
            guard = Guard() if is_known else self._sum(step, given, layout)
        elif name in JOINS:
            return self._join(given, results, layout)
        elif name == "groups":
            guard = Guard(doubts=_collapse(_collect_doubts(given)))
        else:
            return self._summarize(step, given, results)
        is_about_gaps = all(_is_about_gaps(one) or not one.x.gate.secret for one in given)
        return [guard_rows(x, layout, guard, is_chosen=not is_about_gaps)]

    def _record_source(self, x: Fixed, given: Sequence[Guarded]) -> None:
        secrets = [one.x for one in given if one.x.gate.secret and not _is_about_gaps(one)]
        sources = {self._sources.get(secret, secret) for secret in secrets}
        if len(sources) == 1:
            self._sources[x] = sources.pop()

    def _counter(self, layout: Layout) -> _Count:
        (axis,) = layout.row_axes
        return partial(self._people.count, layout.tables, axis=axis)

    def _doubt(self, rule: Rule, count: Fixed, least: int = 0) -> Iterator[Fixed]:
        least = max(least, self._min_rows)
        if rule in self._rules and count.gate.low < least:
            require(count.gate.secret, f"a result rests on fewer than {least} rows", "use more rows")
            yield count.less(least)

    def _check(self, mask: Fixed, conditions: Iterable[Condition], count: _Count) -> Iterator[Fixed]:
        """Yield the doubts about conditions on the rows of the mask."""
        for holds, is_chosen in conditions:
            holding = count(mask * holds)
            yield from self._doubt(Rule.CONDITION, holding)
            if is_chosen and Rule.CONDITION in self._rules:
                # One person can have rows of both kinds.
                yield self._is_few(count(mask) - holding if self._people.are_rows else count(mask * (1 - holds)))

    def _retire(self, value: Guarded) -> tuple[Fixed, ...]:
        """Check the conditions of a value at once, because they cannot be followed through the next step."""
        guard = value.guard
        if not guard.all_conditions:
            return ()
        count = self._counter(value.layout)
        every_row = _mask_of(value._replace(guard=Guard()))
        found = [*self._check(_mask_of(value), guard.conditions, count)]
        found += self._check(every_row, filter(None, [guard.support]), count)
        return _collapse(found)

    def _retire_all(self, given: Sequence[Guarded]) -> Guard:
        return Guard(doubts=_collapse([*_collect_doubts(given), *(d for one in given for d in self._retire(one))]))

    def _combine(self, name: str, given: Sequence[Guarded], x: Fixed, layout: Layout) -> Guard:
        if x.gate.low == x.gate.high:
            return Guard()
        if not layout.row_axes:
            doubts = (doubt.broadcast(*x.shape) if doubt.shape else doubt for doubt in _collect_doubts(given))
            return Guard(doubts=tuple(dict.fromkeys(doubts)))
        if len(layout.row_axes) > 1:
            return self._retire_all(given)
        varying = [one for one in given if one.x.gate.low < one.x.gate.high]
        is_product = name in ("multiply", "negate", "absolute") or (name == "select" and _is_zero(given[2].x))
        supports = [*dict.fromkeys(_spread(one.guard.support, x.shape) for one in varying if one.guard.support)]
        conditions = [_spread(condition, x.shape) for one in varying for condition in one.guard.conditions]
        support = None
        if not is_product:
            conditions += supports
        elif supports:
            holds = supports[0].holds if len(supports) == 1 else supports[0].holds * supports[1].holds
            support = Condition(holds, any(one.is_chosen for one in supports))
        return Guard(support, tuple(dict.fromkeys(conditions)), _collapse(_collect_doubts(given)))

    def _concatenate(self, given: Sequence[Guarded], axis: int, layout: Layout) -> Guard:
        if not layout.row_axes:
            if not _collect_doubts(given):
                return Guard()
            parts = [_add([one.x.constant(0), *one.guard.doubts]).broadcast(*one.x.shape) for one in given]
            return Guard(doubts=(concatenate(parts, axis),))
        if len(layout.row_axes) > 1:
            return self._retire_all(given)
        doubts = _collect_doubts(given)
        conditions = []
        ones = [_mask_of(one._replace(guard=Guard())) for one in given]
        for at, one in enumerate(given):
            if axis in layout.row_axes:
                doubts += self._retire(one._replace(guard=Guard(None, one.guard.conditions)))
                continue
            for holds, is_chosen in one.guard.conditions:
                conditions.append(Condition(concatenate([*ones[:at], holds, *ones[at + 1 :]], axis), is_chosen))
        support = None
        if supports := [one.guard.support for one in given if one.guard.support]:
            support = Condition(concatenate([*map(_mask_of, given)], axis), any(one.is_chosen for one in supports))
        return Guard(support, tuple(conditions), _collapse(doubts))

    def _sum(self, step: OutlineStep, given: Sequence[Guarded], layout: Layout) -> Guard:
        if layout.row_axes:
            return self._retire_all(given)
        if not any(one.layout.row_axes for one in given):
            if step.operation != "sum":
                return Guard(doubts=_collapse(_collect_doubts(given)))
            totals = (doubt.sum(step.attributes[0]) if doubt.shape else doubt for doubt in given[0].guard.doubts)
            return Guard(doubts=tuple(totals))
        masks = [*map(_mask_of, given)]
        rows = next(one.layout for one in given if one.layout.row_axes)
        doubts = [*_collapse(_collect_doubts(given))]
        for at, one in enumerate(given):

            def count(mask: Fixed, at: int = at) -> Fixed:
                first, *others = (mask if other == at else own for other, own in enumerate(masks))
                if not self._people.repeat_in(rows.tables):
                    return first.step(step.operation, *others, attributes=step.attributes)  # type: ignore[arg-type]
                if step.operation == "matmul":
                    return self._people.count_pairs(rows.tables, first, *others)
                return self._counter(rows)(math.prod(others, start=first))

            doubts += self._doubt(Rule.ROWS, count(masks[at]))
            doubts += self._check(masks[at], one.guard.conditions, count)
        return Guard(doubts=tuple(dict.fromkeys(doubts)))

    def _join(self, given: Sequence[Guarded], results: Sequence[Fixed], layout: Layout) -> list[Guard]:
        """Repeating a key would let one person count as several rows, so duplicates hide everything after a join."""
        has_duplicates, has_match, *columns = results
        guards = [Guard(), Guard(Condition(has_match), (), (has_duplicates,))]
        for before, x in zip(given[2:], columns, strict=True):
            is_condition = before.guard.support is not None and before.guard.support.holds == before.x
            doubts = (has_duplicates, *before.guard.doubts, *(() if is_condition else self._retire(before)))
            guard = Guard(None, (Condition(has_match, is_chosen=False),), doubts)
            guards.append(guard_rows(x, layout, guard, is_chosen=not _is_about_gaps(before)))
        return guards

    def _check_overlaps(self, keep: Fixed, covariates: Sequence[Guarded], tables: Sequence[int]) -> Iterator[Fixed]:
        """A model opens the sum of the product of each two covariates, which rests on the rows where neither is 0."""
        supports = [one.guard.support.holds for one in covariates if one.guard.support]
        if supports[1:] and Rule.OVERLAP in self._rules:
            matrix = stack_columns(supports)
            yield self._is_few(self._people.count_pairs(tables, (matrix * keep.as_column()).transpose(), matrix))

    def _check_references(self, keep: Fixed, covariates: Sequence[Guarded], count: _Count) -> Iterator[Fixed]:
        """The intercept describes the rows in which all indicators of a column are 0, which are its reference."""
        by_column: dict[Fixed, list[Fixed]] = {}
        for x, _, guard in covariates:
            if guard.support and guard.support.holds == x:
                by_column.setdefault(self._sources.get(x, x), []).append(x)
        for indicators in by_column.values():
            if indicators[1:] and Rule.REFERENCE in self._rules:
                yield self._is_few(count(math.prod((1 - x for x in indicators), start=keep)))

    def _is_few(self, count: Fixed) -> Fixed:
        """Return whether a count is below the minimum, but not 0."""
        return count.less(self._min_rows) * count.constant(0).less(count)

    def _summarize(self, step: OutlineStep, given: Sequence[Guarded], results: Sequence[Fixed]) -> list[Guard]:
        """Guard a routine whose first operand is a mask, or a matrix of them. Its doubts are by group."""
        name, masks = model_of(step.operation), given[0].x
        tables = next(one.layout.tables for one in given if one.layout.row_axes)
        count = partial(self._people.count, tables)
        # The routines count risk sets and events in rows. So many rows cannot belong to too few people.
        rows_min = (self._min_rows - 1) * self._people.find_rows_max(tables) + 1
        covariates = given[len(MODEL_OPERANDS[name]) :] if name in MODEL_OPERANDS else ()
        coefficients = len(covariates)
        if name in ("logistic", "poisson"):
            coefficients += 1  # the intercept
            if (weights := given[2].x).gate.low < 1:
                masks *= weights.constant(0).less(weights)
        doubts = []
        if name == "kaplan_meier" and given[3:]:
            time, event, entry = (one.x for one in given[1:4])
            masks = keep_observed(masks, time, entry)
            # With late entries a risk set can grow, and an early event among few rows is a factor of all later values.
            if Rule.RISK_SET in self._rules:
                doubts.append(count_sparse_events(masks, time, event, entry, step.attributes, rows_min))
        least = ROWS_PER_COEFFICIENT * coefficients
        message = f"a regression with {coefficients} coefficients needs {least} rows, so it would always be suppressed"
        require(masks.shape[0] >= least, message, "use fewer covariates, or more rows")
        doubts += self._doubt(Rule.COEFFICIENTS if coefficients else Rule.ROWS, count(masks), least)
        # Strata may be small, as with matched pairs. The events that remain informative are counted instead.
        for one in [*given[1:3], *covariates] if name == "cox" else given[1:]:
            conditions = one.guard.all_conditions if one.x.gate.low < one.x.gate.high else ()
            aligned = [
                c._replace(holds=c.holds.reshape(*c.holds.shape, *[1] * (len(masks.shape) - 1))) for c in conditions
            ]
            doubts += self._check(masks, aligned, count)
        inherited = _collapse(_collect_doubts(given))
        doubts += self._check_overlaps(masks, covariates, tables)
        doubts += self._check_references(masks, covariates, count)
        if name in ("kaplan_meier", "cox"):
            doubts += self._doubt(Rule.EVENTS if name == "cox" else Rule.RISK_SET, results[-1], rows_min)
        if name not in ("quantiles", "kaplan_meier"):
            return [Guard(doubts=(*inherited, *_collapse(doubts)))] * len(results)
        return [Guard(doubts=(*inherited, *(doubt.broadcast(*x.shape) for doubt in doubts))) for x in results]


def _is_zero(x: Fixed) -> bool:
    return x.gate.low == x.gate.high == 0


def _is_about_gaps(value: Guarded) -> bool:
    support = value.guard.support
    return support is not None and support.holds == value.x and not support.is_chosen


def _move(step: OutlineStep, guard: Guard, others: Sequence[Fixed]) -> Guard:
    def move(x: Fixed) -> Fixed:
        return x.step(step.operation, *others, attributes=step.attributes)  # type: ignore[arg-type]

    doubts = tuple(move(doubt) if doubt.shape else doubt for doubt in guard.doubts)
    if step.operation == "cumsum":  # A running sum mixes the cells, so each needs all conditions of its row.
        require(not guard.all_conditions, "the plan takes a running sum of conditions", "add the columns with +")
    moved = [condition._replace(holds=move(condition.holds)) for condition in guard.all_conditions]
    return Guard(moved.pop() if guard.support else None, tuple(moved), doubts)
