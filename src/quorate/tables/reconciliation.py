"""Compares the remaining rows with the top-level totals that were dropped. A larger sum shows double counting."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

import numpy as np

from quorate.tables.row_sums import SAMPLE_ROWS, RowSums

if TYPE_CHECKING:
    from quorate.tables.text_column import TextColumn
    from quorate.tables.total_labels import Labels

CHANCE_MAX = 1e-4
CHANCE_AMONG_SUBTOTALS = 0.1
"""The laxer limit on a chance match that applies once some subtotals were found, because more are then likely."""
UNLISTED_MAX = 0.2
"""Without missing values, a total may exceed its parts by this fraction, for an unlisted category such as Unknown."""
TOLERANCE = 0.005
"""Statistics offices perturb or revise single cells, so parts may exceed their total by more than rounding explains."""


def highest_totals(sums: RowSums, labelled: Sequence[Labels], is_total: Any) -> Any:
    """Return the rows of the largest labelled total and of its level, such as `Total, All ages` in each year."""
    worded = [(labels, labels.categories) for labels in labelled if labels.categories]
    named = [(labels.sums | labels.phrases | categories.wholes) & is_total for labels, categories in worded]
    rows = np.flatnonzero(np.any(named, axis=0))
    if not len(rows):
        return rows
    sizes = abs(sums.values(rows))
    ranks = (sizes / np.maximum(sizes.max(axis=1, keepdims=True), sums.units)).mean(axis=0)
    top = rows[(np.sum(named, axis=0)[rows] + ranks).argmax()]
    for (labels, categories), is_named in zip(worded, named, strict=True):
        if is_named[top]:
            # Total East and Total West are on the same level, but a plain Total is on a higher level than Subtotal.
            is_same = categories.codes == categories.codes[top]
            rows = rows[(is_same if labels.sums[top] else is_named)[rows]]
    return rows


def overlapping(sums: RowSums, totals: Any, left: Any, keys: Sequence[TextColumn]) -> list[int]:
    """Return the largest row in the mask `left`, as a list, if those rows together exceed the `totals`."""
    rows = np.flatnonzero(left)
    if not len(totals) or len(rows) < 3 or not _excess(sums, totals, rows)[0]:
        return []
    if len(totals) > 1 and _are_subtotals(sums, totals, rows, keys):
        return []
    for side in (rows[rows < totals[-1]], rows[rows > totals[0]]):
        if 0 < len(side) < len(rows) and _excess(sums, totals, side)[1]:
            return []
    for key in keys:  # some years may have no total
        codes = key.distinct()[1]
        covered = rows[np.isin(codes[rows], codes[totals])]
        if np.isin(codes[totals], codes[rows]).all() and not key.blanks()[totals].any():
            rows = covered
    return _excess(sums, totals, rows)[0]


def _are_subtotals(sums: RowSums, totals: Any, rows: Any, keys: Sequence[TextColumn]) -> bool:
    """Return whether each total has a distinct label and sums its neighbours, and few rows belong to no total."""
    if len(totals) > SAMPLE_ROWS or not all(len(key.take(totals).distinct()[0]) == len(totals) for key in keys):
        return False
    is_most = sums.values(rows).sum() < 1.5 * sums.values(totals).sum()
    return bool(is_most and sums.sums_neighbours(totals, rows).all())


def _excess(sums: RowSums, totals: Any, rows: Any) -> tuple[list[int], bool]:
    """Return the largest row if most columns of amounts exceed their totals, and whether some equal them instead."""
    stated = sums.values(totals)
    parts = sums.values(rows)
    whole = stated.sum(axis=1)
    added = parts.sum(axis=1)
    is_amount = (stated.max(axis=1) >= parts.max(axis=1)) & (added > 0.9 * abs(parts).sum(axis=1))
    is_amount &= stated.mean(axis=1) > 1.2 * parts.mean(axis=1)
    is_amount &= [not (np.diff(column[:100]) == 1).all() for column in sums.columns]  # exclude serial numbers
    slack = TOLERANCE * whole + sums.units[:, 0] * len(rows) ** 0.5
    is_more = is_amount & (added > whole + slack)
    equal = np.count_nonzero(is_amount & (abs(added - whole) <= slack))
    if is_more.sum() > equal and 2 * is_more.sum() >= is_amount.sum():
        return [int(rows[parts[is_more][-1].argmax()])], False
    return [], bool(equal)


def missed_totals(sums: RowSums, is_total: Any, highest: Any, rows: Any) -> list[int]:
    """Return some of the remaining `rows` that still seem to be sums of others."""
    if not _may_be_partial(sums, np.flatnonzero(is_total), highest, rows):
        return sums.containing(rows, CHANCE_MAX)
    return sums.containing(rows, CHANCE_AMONG_SUBTOTALS) or _above_subtotals(sums, is_total, rows)


def _may_be_partial(sums: RowSums, totals: Any, highest: Any, rows: Any) -> bool:
    """Return whether totals were found, but the remaining `rows` do not add up to them."""
    if not len(totals):
        return False
    whole = sums.values(rows).sum(axis=1, keepdims=True)
    stated = np.column_stack([sums.values(one).sum(axis=1) for one in (totals, highest, totals[:1], totals[-1:])])
    return not sums.agree(stated, whole, len(rows)).any()


def _above_subtotals(sums: RowSums, is_total: Any, rows: Any) -> list[int]:
    """Find a first or last row that exceeds each subtotal, and all other `rows` together.

    Such a row is assumed to be a total whose parts are not all listed.
    """
    if not len(rows) or not is_total[rows[0] : rows[-1]].any():
        return []
    for row in {0, sums.height - 1} & {rows[0], rows[-1]}:
        own = sums.values(row)
        largest = sums.values(is_total).max(axis=1)
        parts = sums.values(rows[rows != row])
        floor = np.maximum(largest, parts.sum(axis=1))
        is_above = (own > floor) & (np.any(sums.gaps) | (own < (1 + UNLISTED_MAX) * floor))
        is_amount = is_above | (largest > parts.max(axis=1))  # rates do not count
        if 2 * is_above.sum() > is_amount.sum():
            return [row]
    return []
