"""Decides which rows are totals of others. A row is *sure* if it is labelled so and adds up; with only one of the two
signs it is *doubtful*, and the user decides."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING, Any, NamedTuple

import numpy as np

from quorate.products.shares.client.tables.group_sums import summing_group
from quorate.products.shares.client.tables.row_sums import BEYOND_CHANCE, SAMPLE_ROWS, RowSums

if TYPE_CHECKING:
    from quorate.products.shares.client.tables.text_column import TextColumn
    from quorate.products.shares.client.tables.total_labels import Labels

LEVELS_MAX = 5
CERTAIN_DIGITS = 15
"""A row that agrees with the sum of all others in so many digits needs no label."""


class Totals(NamedTuple):
    """Indexes of rows. `namesakes` have the label of a total, but numbers that are too small for one."""

    sure: Sequence[int] = ()
    doubtful: Sequence[int] = ()
    namesakes: Sequence[int] = ()
    nested: Sequence[int] = ()
    """These contain other rows, and leaving them out would not make all count once."""


def totals_of(
    columns: Sequence[Any], labelled: Iterable[Labels], keys: Sequence[TextColumn] = (), parents: Iterable[int] = ()
) -> Totals:
    """`keys` are the columns that may group the rows. `parents` are the rows above one that says "of which"."""
    if not columns or len(columns[0]) < 2:
        return Totals()
    sums = RowSums(columns)
    sure, doubtful, named = np.zeros((3, sums.height), bool)
    has_number = np.any([~np.isnan(column) for column in columns], axis=0)
    for labels in labelled:
        proved, likely = _by_labels(sums, labels, ~sure & has_number)
        sure |= proved
        doubtful |= likely
        named |= labels.sums & has_number
    if sure.any():
        doubtful[_afterthoughts(sums, sure, has_number)] = True
    unnamed = _unnamed(sums, ~(sure | doubtful))
    if unnamed:
        # If the remaining rows are just the parts of one total, those that were set aside are not.
        parts = np.setdiff1d(np.flatnonzero(~(sure | doubtful)), unnamed, assume_unique=True)
        tops = (unnamed[0], unnamed[-1], *np.flatnonzero(sure)[:1], *np.flatnonzero(sure)[-1:])
        sure[unnamed] = any(sums.digits(top, parts) >= CERTAIN_DIGITS for top in tops)
    grouped, nested = _grouped(sums, keys, ~(sure | doubtful), has_number)
    doubtful[grouped] = True
    doubtful[_unnamed(sums, ~(sure | doubtful)) if grouped else unnamed] = True
    doubtful[_second_breakdowns(sums, sure | doubtful)] = True
    if len(last := np.flatnonzero(named & (sure | doubtful))) == 1:
        subtotals, unexplained = _reconciled(sums, int(last[0]), np.flatnonzero(has_number & ~(sure | doubtful)))
        doubtful[subtotals] = True
        nested += unexplained
    left = has_number & ~(sure | doubtful)
    rows = np.flatnonzero(left)
    if np.array_equal(left, has_number):
        doubtful[sums.near_total(rows)] = True
    nested += [row for row in parents if left[row] and _holds_next(sums, row, rows)]
    nested = [row for row in nested if left[row]] or sums.containing(rows)
    masks = (sure, doubtful & ~sure, named & ~sure & ~doubtful)
    return Totals(*(np.flatnonzero(one).tolist() for one in masks))._replace(nested=sorted(set(nested)))


def _reconciled(sums: RowSums, total: int, rows: Any) -> tuple[list[int], list[int]]:
    """If the rows give a multiple of their total, as in a pivot table: the subtotals that explain it, or else the
    largest row."""
    if len(rows) < 4:
        return [], []
    value, parts = sums.values([total]), sums.values(rows)
    is_amount = (parts.min(axis=1) >= 0) & (parts.max(axis=1) < value[:, 0])
    for times in range(2, LEVELS_MAX):
        if not is_amount.any() or not sums.agree(value, parts.sum(axis=1)[:, None] / times, len(rows))[is_amount].all():
            continue
        found = sums.subtotals(rows, digits_min=0)
        if found and sums.digits(total, np.setdiff1d(rows, found)):
            return found, []
        return [], [int(rows[parts[is_amount][0].argmax()])]
    return [], []


def _holds_next(sums: RowSums, row: int, rows: Any) -> bool:
    """An amount is at least its part. A rate or an index need not be."""
    return bool(row < rows[-1] and (sums.values(row) >= sums.values(rows[rows > row][0])).mean() > 0.8)


def _grouped(sums: RowSums, keys: Sequence[TextColumn], left: Any, has_number: Any) -> tuple[list[int], list[int]]:
    """The rows of each label that is the sum of the others, and those of one that the others hold several times."""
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
    """Below each of several totals, a few rows may split it in another way than the rest: town and country."""
    totals = np.flatnonzero(is_total)
    if not 1 < len(totals) <= SAMPLE_ROWS:
        return []
    found = []
    for total, end in zip(totals, [*totals[1:], sums.height], strict=True):
        group = sums.leading_group(np.arange(total + 1, end))
        if group and sums.digits(total, group) > BEYOND_CHANCE:
            found += group
    return found


def _unnamed(sums: RowSums, left: Any) -> list[int]:
    """The totals that only arithmetic shows, level by level."""
    unnamed: list[int] = []
    for _ in range(LEVELS_MAX):
        rows = np.flatnonzero(left)
        found = sums.grand_total(rows) or (sums.subtotals(rows) if len(rows) > 3 else []) or sums.leading_group(rows)
        if not found:
            break
        left[found] = False
        unnamed += found
    return unnamed


def _afterthoughts(sums: RowSums, sure: Any, has_number: Any) -> Any:
    """A few last rows that are not in the total, such as a share or a tax."""
    rows, total = np.flatnonzero(has_number & ~sure), int(np.flatnonzero(sure)[-1])
    above, below = rows[rows < total], rows[rows > total]
    if not len(above):
        rest = below[sums.breakdown_end(total, below) or len(below) :]
        return rest if len(rest) == 1 and sums.values(rest).any() else []
    return below if len(below) <= max(3, len(above) // 2) and sums.digits(total, above) else []


def _by_labels(sums: RowSums, labels: Labels, left: Any) -> tuple[Any, Any]:
    """Masks of the sure and the doubtful rows, among those that are `left`."""
    sure, doubtful = np.zeros((2, sums.height), bool)
    # A firm named Total or All Saints is one of the parts, so the widest choice of labels is not the only one tried.
    last = labels.hinted & (np.arange(sums.height) == np.flatnonzero(labels.hinted)[-1])
    for marked in (labels.hinted, labels.phrases | labels.summaries, labels.sums | labels.summaries, last):
        rows, parts = np.flatnonzero(marked & left), left & ~marked
        if not len(rows) or not parts.any():
            continue
        share = _share_adding_up(sums, rows, parts, labels.summaries[rows])
        is_named = (labels.phrases | labels.sums | labels.summaries)[rows]
        if 2 * np.count_nonzero(share) >= len(rows) and (marked is not last or labels.hinted.sum() < 4):
            # All Saints or a grade Average may fit by chance, but hardly as one of several such rows that all fit.
            is_clear = labels.sums[rows] | (labels.phrases[rows] & _is_outside(parts)[rows])
            all_fit = len(rows) > 1 and share.min() > 0 and not labels.summaries[rows].all()
            sure[rows] = (share >= 0.5) & is_named & (is_clear | all_fit)
            doubtful[rows] = (share >= 0.3) | ((share > 0) & is_named)
            break
    parts = left & ~labels.hinted
    if not parts.any():
        return sure, doubtful | (left & labels.sums)
    if np.count_nonzero(sure) == 1 and (sure & labels.wholes).any() and np.count_nonzero(parts) < 6:
        sure &= sums.digits(int(sure.argmax()), np.flatnonzero(parts)) >= 1  # None 3, Some 4, All 7
    is_outside = _is_outside(parts)
    outer = np.flatnonzero(labels.hinted & left & ~sure)
    if 0 < len(outer) <= 3 < np.count_nonzero(parts) and is_outside[outer].all():
        is_large = abs(sums.values(outer)).max(axis=1) > 0.9 * abs(sums.values(parts)).sum(axis=1)
        doubtful[outer] |= is_large.mean() >= 0.5
    if np.count_nonzero(labels.summaries & ~is_outside) == 0:
        doubtful |= labels.summaries & left
    for row in np.flatnonzero(labels.sums & left & is_outside & ~sure)[:2]:
        sure[row] = _is_rough_total(sums, row, np.flatnonzero(parts))
    is_rare = np.count_nonzero(labels.phrases & ~is_outside) == 0
    for marked in (labels.sums, labels.phrases & ~labels.sums):
        rows = np.flatnonzero(marked & left & ~sure)
        if len(rows) == 1 and (marked & labels.wholes)[rows[0]] and _is_ordinary(sums, rows[0], parts):
            continue
        is_plain = marked is labels.sums or is_rare or (len(rows) > 2 and labels.repeats)
        if len(rows) and (np.count_nonzero(sure & marked) > 1 or _could_be_totals(sums, rows, parts, is_plain)):
            doubtful[rows] = True
    return sure | (doubtful & is_outside & labels.grand), doubtful


def _is_ordinary(sums: RowSums, row: int, parts: Any) -> bool:
    """Deep in a list, and in no column the largest: the village Alle."""
    is_deep = min(np.count_nonzero(parts[:row]), np.count_nonzero(parts[row:])) > 10
    return bool(is_deep and (sums.values(row) <= sums.values(parts).max(axis=1)).all())


def _is_outside(parts: Any) -> Any:
    """The rows above the first part, and below the last."""
    return ~np.logical_or.accumulate(parts) | ~np.logical_or.accumulate(parts[::-1])[::-1]


def _is_rough_total(sums: RowSums, row: int, parts: Any) -> bool:
    """It is the sum of a first breakdown, or close to the sum of many parts in several columns."""
    value, whole = sums.values(row), sums.values(parts).sum(axis=1)
    close = np.count_nonzero(abs(value - whole) < 0.02 * abs(value))
    return bool(len(parts) >= 10 and close >= 3) or sums.breakdown_end(row, parts) is not None


def _share_adding_up(sums: RowSums, rows: Any, parts: Any, is_summary: Any) -> Any:
    """For each row, the share of its numbers that are the sum of the parts: of all, of those above it, or of those up
    to the next such row on either side. For a summary, their mean counts too."""
    values = sums.values(rows)
    top, bottom = np.zeros_like(rows), np.full_like(rows, sums.height)
    best = np.zeros(len(rows))
    for span in ((top, bottom), (top, rows), (np.r_[0, rows[:-1]], rows), (rows, np.r_[rows[1:], sums.height])):
        added, counts = sums.between(parts, *span)
        agreeing = sums.agree(values, added, counts)
        if counts.max() < 2 and np.count_nonzero(parts) > 1:
            continue
        is_mean = sums.agree(values, added / np.maximum(counts, 1), np.minimum(counts, 1))
        # A year that all rows share proves nothing, but beside a sum it does not speak against one.
        agreeing |= is_mean & (agreeing.any(axis=0) | (is_summary & (len(rows) < 4)))
        share = agreeing.sum(axis=0) / np.maximum(np.count_nonzero(values, axis=0), 1)
        is_long = ((abs(values) >= 1000 * sums.units) & agreeing & ~is_mean).any(axis=0)
        best = np.maximum(best, np.where(is_long, np.maximum(share, 0.5), share))
    return best


def _could_be_totals(sums: RowSums, rows: Any, parts: Any, is_plain: bool) -> bool:
    """Totals fail to add up if parts are withheld or overlap, or if the numbers are rates."""
    values, others = sums.values(rows), sums.values(parts)
    together, whole = values.sum(axis=1), others.sum(axis=1)
    if not is_plain:
        return 2 * len(rows) <= others.shape[1] and bool((abs(together - whole) < 0.01 * abs(whole)).any())
    if len(rows) > 5 * others.shape[1]:  # an extract that has only the rows for "Sex: Total"
        return False
    if len(rows) > 1 or (abs(together) > abs(others).max(axis=1)).any():
        return True
    is_central = (others.min(axis=1) <= together) & (together <= others.max(axis=1))
    may_be_rate = (sums.units[:, 0] < 1) | (others.min(axis=1) < 0) | (others.shape[1] > 5)
    return bool((is_central & (may_be_rate | _is_outside(parts)[rows[0]])).any())
