"""Finds the rows that may be totals of other rows.

A row is dropped automatically only if its formula is a total, or if it has a clear label and adds up. With weaker
evidence, the user decides. During the search, a *sure* row is one that later steps may treat as a total.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, NamedTuple

import numpy as np

from quorate.tables.group_sums import blank_category, share_proved, summing_group
from quorate.tables.hierarchies import parent_rows
from quorate.tables.labelled_totals import claims_a_sum, labelled_totals, set_apart
from quorate.tables.reconciliation import highest_totals, missed_totals, overlapping
from quorate.tables.row_sums import BEYOND_CHANCE, SAMPLE_ROWS, RowSums
from quorate.tables.sum_trees import tree_of
from quorate.tables.total_labels import Labels, derived, dimensions, is_ledger_side

if TYPE_CHECKING:
    from quorate.tables.text_column import TextColumn

LEVELS_MAX = 5  # the most levels of nested totals that one search looks for
CERTAIN_DIGITS = 15
"""An unlabelled row is sure if it matches the sum of all other rows in this many digits."""


class Totals(NamedTuple):
    """The indexes of the rows that are or may be totals, by kind. `namesakes` only have the label of a total."""

    sure: Sequence[int] = ()
    """Totals that a formula, or a clear label with a matching sum, identifies. They are dropped automatically."""
    doubtful: Sequence[int] = ()
    namesakes: Sequence[int] = ()
    nested: Sequence[int] = ()
    """Rows that include other rows, in a hierarchy where dropping them would not remove all double counting."""
    trailing: Sequence[int] = ()
    """Rows that follow the last total and are not included in it. They count as data."""
    breakdown: Sequence[int] = ()
    """Rows that directly follow the first total and add up to it, if further rows follow them."""
    ratios: Sequence[int] = ()
    """Rows with a label such as Percent change, in a table that has nested rows."""


def totals_of(
    columns: Sequence[Any], labelled: Sequence[Labels], keys: Sequence[TextColumn], formulas: Any = (False, False)
) -> Totals:
    """Find the totals. `keys` are label columns, and `formulas` holds masks of sure and doubtful total formulas."""
    if not columns or len(columns[0]) < 2:
        return Totals(*(np.flatnonzero(mask).tolist() for mask in formulas))
    sums = RowSums(columns)
    keys = [one for key in keys for one in dimensions(key)]
    has_number = ~np.all(sums.gaps, axis=0)
    stated, sure, doubtful, named, nested = labelled_totals(sums, labelled, keys, has_number)
    stated |= formulas[0]
    sure |= formulas[0]
    doubtful |= formulas[1]
    calculated, trailing = _below_total(sums, sure, has_number, keys)
    doubtful[calculated] = True
    nested[_mark_unlabelled(sums, keys, sure, doubtful, has_number)] = True
    left = has_number & ~(sure | doubtful)
    highest = highest_totals(sums, labelled, sure | doubtful)
    # Parts may exceed the totals without double counting if totals have missing values or cover only some rows.
    is_explained = np.any(formulas[0]) or _adds_up_between_gaps(sums, labelled, keys, highest, sure | doubtful)
    if not is_explained and (largest := overlapping(sums, highest, left, keys)):
        subtotals = _find_subtotals(sums, highest, np.flatnonzero(left))
        doubtful[subtotals] = True
        left[subtotals] = False
        nested[largest] |= not subtotals
    rows = np.flatnonzero(left)
    if np.array_equal(left, has_number):
        doubtful[sums.near_total(rows) or blank_category(sums, keys, rows) or set_apart(labelled, keys, left)] = True
    doubtful[sums.outer_means(rows)] = True
    if not (nested & left).any():
        nested[missed_totals(sums, sure | doubtful, highest, rows) or parent_rows(sums, keys, rows)] = True
    masks = (stated, (sure | doubtful) & ~stated, named & ~sure & ~doubtful, nested & left, trailing & left)
    breakdown = _find_breakdown(sums, sure | doubtful | nested, has_number)
    ratios = np.any([derived(key) for key in keys], axis=0) & left if (nested & left).any() else []
    return Totals._make([*(np.flatnonzero(one).tolist() for one in masks), breakdown, np.flatnonzero(ratios).tolist()])


def _find_breakdown(sums: RowSums, is_total: Any, has_number: Any) -> list[int]:
    """Return the rows directly below the first total that add up to it, but only if further rows follow."""
    if not is_total.any():
        return []
    total = int(is_total.argmax())
    below = np.flatnonzero(has_number[total + 1 :]) + total + 1
    end = sums.breakdown_end(total, below) if len(below) > 2 else None
    return list(map(int, below[:end])) if end and end < len(below) else []


def _mark_unlabelled(sums: RowSums, keys: Sequence[TextColumn], sure: Any, doubtful: Any, has_number: Any) -> list[int]:
    """Mark the totals that are found by arithmetic alone in `sure` and `doubtful`, and return the nested rows."""
    if len(lone := np.flatnonzero(doubtful & ~sure)) == 1 and not (sure | doubtful).all():
        # an exact sum makes a row sure even if its label is ambiguous
        sure[lone] = sums.digits(int(lone[0]), np.flatnonzero(~(sure | doubtful))) >= CERTAIN_DIGITS
    tree = tree_of(sums, np.flatnonzero(~(sure | doubtful)))
    if tree.guessed:
        return sorted(tree.heads)
    left = ~(sure | doubtful)
    left[list(tree.heads)] = False
    unnamed = sorted(tree.heads) + _find_unlabelled(sums, keys, left)
    if unnamed:
        # If the remaining rows add up exactly to one total, the unlabelled rows that were excluded are surely totals.
        parts = np.setdiff1d(np.flatnonzero(~(sure | doubtful)), unnamed, assume_unique=True)
        tops = (unnamed[0], unnamed[-1], *np.flatnonzero(sure)[:1], *np.flatnonzero(sure)[-1:])
        sure[unnamed] = any(sums.digits(top, parts) >= CERTAIN_DIGITS for top in tops)
    grouped, nested = _grouped(sums, keys, ~(sure | doubtful), has_number)
    doubtful[grouped] = True
    doubtful[_find_unlabelled(sums, keys, ~(sure | doubtful)) if grouped else unnamed] = True
    doubtful[_second_breakdowns(sums, sure | doubtful)] = True
    return nested


def _adds_up_between_gaps(
    sums: RowSums, labelled: Sequence[Labels], keys: Sequence[TextColumn], highest: Any, is_total: Any
) -> bool:
    if not len(highest) or not np.any(sums.gaps):
        return False
    is_withheld = np.any([claims_a_sum(labels) for labels in labelled], axis=0) & np.all(sums.gaps, axis=0)
    return share_proved(sums, keys, highest, np.flatnonzero(~(is_total | is_withheld))) == 1


def _find_subtotals(sums: RowSums, totals: Any, rows: Any) -> list[int]:
    """Return the subtotals whose removal makes the rows add up to their single total, as in a pivot table."""
    found = sums.subtotals(rows, digits_min=0) if len(totals) == 1 else []
    return found if found and sums.digits(totals[0], np.setdiff1d(rows, found)) else []


def _grouped(sums: RowSums, keys: Sequence[TextColumn], left: Any, has_number: Any) -> tuple[list[int], list[int]]:
    """Return the rows of labels that sum the others, and those of a label that the others exceed by a multiple."""
    rows: list[int] = []
    for _ in range(LEVELS_MAX):
        group = summing_group(sums, keys, left, has_number)
        if not group:
            break
        if group.is_nested:
            return rows, group.rows.tolist()
        left[group.rows] = False
        rows += group.rows.tolist()
    return rows, []


def _second_breakdowns(sums: RowSums, is_total: Any) -> list[int]:
    """Return the few rows below each of several totals that split it in a second way, such as town and country."""
    totals = np.flatnonzero(is_total)
    if not 1 < len(totals) <= SAMPLE_ROWS:
        return []
    found = []
    for total, end in zip(totals, [*totals[1:], sums.height], strict=True):
        group = sums.leading_group(np.arange(total + 1, end))
        if group and sums.digits(total, group) > BEYOND_CHANCE:
            found += group
    return found


def _find_unlabelled(sums: RowSums, keys: Sequence[TextColumn], left: Any) -> list[int]:
    """Find unlabelled totals by arithmetic alone, level by level."""
    unnamed: list[int] = []
    for _ in range(LEVELS_MAX):
        rows = np.flatnonzero(left)
        found = sums.grand_total(rows) or (sums.subtotals(rows) if len(rows) > 3 else []) or sums.leading_group(rows)
        if not found or (len(found) > 1 and is_ledger_side(keys, found, rows)):
            break
        left[found] = False
        unnamed += found
    return unnamed


def _below_total(sums: RowSums, sure: Any, has_number: Any, keys: Sequence[TextColumn]) -> tuple[Any, Any]:
    """Return two masks of the trailing rows outside the total: those derived from it, such as a tax, and the rest."""
    calculated, below = np.zeros((2, sums.height), bool)
    if sure.any() and len(rows := _outside_total(sums, sure, has_number)):
        below[rows] = True
        calculated[rows] = sums.digits(np.flatnonzero(sure)[-1], rows) > 0  # a second breakdown
        for key in keys[:2]:
            is_derived = derived(key)
            if not (is_derived & has_number & ~sure & ~below).any():  # otherwise Tax is an ordinary item
                calculated |= is_derived & below
    return calculated, below & ~calculated


def _outside_total(sums: RowSums, sure: Any, has_number: Any) -> Any:
    rows = np.flatnonzero(has_number & ~sure)
    total = int(np.flatnonzero(sure)[-1])
    above = rows[rows < total]
    below = rows[rows > total]
    if not len(above):
        rest = below[sums.breakdown_end(total, below) or len(below) :]
        return rest if len(rest) == 1 and sums.values(rest).any() else []
    return below if len(below) <= max(3, len(above) // 2) and sums.digits(total, above) else []
