"""Decides which rows are totals of others. A row is *sure* if it is labelled so and adds up; with only one of the two
signs it is *doubtful*, and the user decides."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING, Any, NamedTuple

import numpy as np

from quorate.products.shares.client.tables.row_sums import RowSums

if TYPE_CHECKING:
    from quorate.products.shares.client.tables.total_labels import Labels

LEVELS_MAX = 5


class Totals(NamedTuple):
    """Indexes of rows. `namesakes` have the label of a total, but numbers that are too small for one."""

    sure: Sequence[int] = ()
    doubtful: Sequence[int] = ()
    namesakes: Sequence[int] = ()


def totals_of(columns: Sequence[Any], labelled: Iterable[Labels]) -> Totals:
    if not columns or len(columns[0]) < 2:
        return Totals()
    sums = RowSums(columns)
    sure, doubtful, named = np.zeros((3, sums.height), bool)
    for labels in labelled:
        has_number = np.any([~np.isnan(column) for column in columns], axis=0)
        proved, likely = _by_labels(sums, labels, ~sure & has_number)
        sure |= proved
        doubtful |= likely
        named |= labels.sums & has_number
    for _ in range(LEVELS_MAX):
        rows = np.flatnonzero(~(sure | doubtful))
        found = sums.grand_total(rows) or (sums.subtotals(rows) if len(rows) > 3 else [])
        if not found:
            break
        doubtful[found] = True
    return Totals(*(np.flatnonzero(one).tolist() for one in (sure, doubtful & ~sure, named & ~sure & ~doubtful)))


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
            sure[rows] = (share >= 0.5) & is_named
            doubtful[rows] = (share >= 0.3) | ((share > 0) & is_named)
            break
    parts = left & ~labels.hinted
    if not parts.any():
        return sure, doubtful | (left & labels.sums)
    is_outside = ~np.logical_or.accumulate(parts) | ~np.logical_or.accumulate(parts[::-1])[::-1]
    if np.count_nonzero(labels.summaries & ~is_outside) == 0:
        doubtful |= labels.summaries & left
    is_rare = np.count_nonzero(labels.phrases & ~is_outside) == 0
    for marked in (labels.sums, labels.phrases & ~labels.sums):
        rows = np.flatnonzero(marked & left & ~sure)
        is_plain = marked is labels.sums or is_rare
        if len(rows) and (np.count_nonzero(sure & marked) > 1 or _could_be_totals(sums, rows, parts, is_plain)):
            doubtful[rows] = True
    return sure, doubtful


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
    if len(rows) > 1 or (abs(together) > abs(others).max(axis=1)).any():
        return True
    is_central = (others.min(axis=1) <= together) & (together <= others.max(axis=1))
    may_be_rate = (sums.units[:, 0] < 1) | (others.min(axis=1) < 0) | (others.shape[1] > 5)
    return bool((is_central & may_be_rate).any())
