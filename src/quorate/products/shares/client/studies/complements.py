"""Hides a second group where a hidden one would follow from a total less the groups that are shown.

A sum over rows is seen as a product of factors: groups, conditions and other values. Another sum is a *total* of it if
that has the same other values, and only some of its keys and conditions. It may have further keys, because its groups
can be added up. The number of rows is a public total.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from typing import Any, NamedTuple

import numpy as np

from quorate.products.shares.client.studies.layouts import find_summed_rows
from quorate.products.shares.client.studies.operations import SUMS
from quorate.products.shares.client.studies.people import People
from quorate.products.shares.client.studies.survey import Survey
from quorate.products.shares.client.tracing.routines.fixed import Fixed, concatenate
from quorate.products.shares.client.tracing.routines.sorted_rows import mask_groups

PASSES = 3
"""A plan has no loops, so the rule for several margins cannot be repeated until nothing changes."""
_KEEP_FACTORS = frozenset({"reshape", "transpose", "broadcast", "negate"})


class Factors(NamedTuple):
    """The numbers of a product's values: the `keys` of its groups, its conditions, and all others."""

    keys: tuple[int, ...] = ()
    conditions: frozenset[int] = frozenset()
    others: tuple[int, ...] = ()

    def multiply(self, other: Factors) -> Factors:
        keys = tuple(dict.fromkeys((*self.keys, *other.keys)))
        return Factors(keys, self.conditions | other.conditions, tuple(sorted((*self.others, *other.others))))

    def keep_keys(self, keys: Sequence[int]) -> Factors:
        return self._replace(keys=tuple(key for key in self.keys if key in keys))

    def is_total_of(self, grouped: Factors) -> bool:
        is_coarser = set(self.keys) < set(grouped.keys) and self.conditions <= grouped.conditions
        return is_coarser and self.others == grouped.others


class GroupedSum(NamedTuple):
    """A sum for each group over the rows of `tables`, and its totals."""

    tables: tuple[int, ...]
    factors: Factors
    totals: list[Factors]


def find_grouped_sums(survey: Survey) -> dict[int, GroupedSum]:
    """Return the sums by group that have a total, by the number of their value."""
    sums = dict(_list_sums(survey))
    found = {}
    for at, (tables, factors) in sums.items():
        others = (other.keep_keys(factors.keys) for rows, other in sums.values() if rows == tables)
        candidates = dict.fromkeys([Factors(), *others])
        if totals := [other for other in candidates if other.is_total_of(factors)]:
            found[at] = GroupedSum(tables, factors, totals)
    return found


def _list_sums(survey: Survey) -> Iterator[tuple[int, tuple[tuple[int, ...], Factors]]]:
    """Yield the sums over rows that have one number, or one for each group."""
    products: dict[int, Factors] = {}

    def factorize(at: int) -> Factors:
        _, gate, layout = survey.values[at]
        if not gate.secret or gate.low == gate.high:
            return Factors()
        if at in products:
            return products[at]
        is_condition = gate.low == 0 and gate.high == 1 and layout.row_axes and gate.size == max(gate.shape)
        return Factors(conditions=frozenset({at})) if is_condition else Factors(others=(at,))

    for step, (at, *_) in survey.steps:
        name, (_, gate, layout) = step.operation, survey.values[at]
        if name == "groups":
            products[at] = Factors(tuple(dict.fromkeys(step.operands)))
        elif name in _KEEP_FACTORS | SUMS | {"multiply"}:
            first, *others = map(factorize, step.operands)
            product = first.multiply(*others) if others else first
            if name not in SUMS:
                products[at] = product
            elif tables := find_summed_rows(step, [survey.values[one].layout for one in step.operands]):
                keys = (survey.values[key].gate for key in product.keys)
                if not layout.row_axes and gate.size == math.prod(key.high - key.low + 1 for key in keys):
                    yield at, (tables, product)


def hide_second_groups(
    grouped: GroupedSum, values: Sequence[Fixed], doubts: Fixed, people: People, min_rows: int
) -> Fixed:
    """Return for each group whether it must be hidden too. `doubts` is positive for those that are hidden already."""

    def mask_rows(factors: Factors) -> Fixed:
        key = values[grouped.factors.keys[0]]
        masks = mask_groups([values[at] for at in factors.keys] or [key * 0])
        return math.prod((values[at].as_column() for at in sorted(factors.conditions)), start=masks)

    masks = mask_rows(grouped.factors)
    counts = people.count(grouped.tables, masks)
    has_rows = counts.constant(0).less(counts)
    was_shown = is_shown = doubts.less(1)
    keys = grouped.factors.keys
    # Hiding a group for one margin of a table can leave it as the only hidden one of another.
    for total in grouped.totals * (PASSES if grouped.totals[1:] else 1):
        places = _arrange([values[at] for at in keys], [*map(keys.index, total.keys)])
        remainders = people.count(grouped.tables, mask_rows(total) * (1 - masks @ is_shown.as_column()))
        # The next values have one number for each cell of the total.
        hidden_count = _take(has_rows * (1 - is_shown), places).sum()
        second_count = _take(was_shown * (1 - is_shown), places).sum()
        leaves_few_rows = remainders.less(min_rows) * (1 - hidden_count.less(1))
        leaves_one_second_group = hidden_count.less(2) * (1 - second_count.less(1))
        is_exposed = leaves_one_second_group.select(1, leaves_few_rows)
        sizes = _take(is_shown.select(counts, masks.shape[0] + 1), places)
        is_chosen = (_mark_smallest(sizes) * is_exposed).reshape(places.size)
        is_shown *= 1 - _take(is_chosen, np.argsort(places.ravel()))
    return was_shown * (1 - is_shown)


def _arrange(keys: Sequence[Fixed], margin: Sequence[int]) -> Any:
    """Return the numbers of the groups as a matrix, with a column for each combination of the keys in `margin`."""
    sizes = [key.gate.high - key.gate.low + 1 for key in keys]
    others = [at for at in range(len(keys)) if at not in margin]
    places = np.arange(math.prod(sizes)).reshape(sizes).transpose(*others, *margin)
    return places.reshape(math.prod(sizes[at] for at in others), -1)


def _take(x: Fixed, places: Any) -> Fixed:
    return x.step("take", x.constant(places), attributes=[0])


def _mark_smallest(x: Fixed) -> Fixed:
    """Mark the smallest element of each column, and of equal ones the first."""
    count = x.shape[0]
    least = distinct = x * count + x.constant(np.arange(count).reshape(count, 1))
    while (half := least.shape[0] // 2) > 0:
        smaller = least.rows(0, half).step("minimum", least.rows(half, half))
        least = concatenate([smaller, least.rows(2 * half, 1)]) if least.shape[0] % 2 else smaller
    return distinct.less(least + 1)
