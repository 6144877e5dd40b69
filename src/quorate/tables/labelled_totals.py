"""Decides from their numbers whether rows with a label such as Total, All ages or World are totals.

Rows that are not totals are called parts. The evidence for a total has three levels: a "doubtful" total is plausible, a
"sure" total is confirmed by its numbers, and a "stated" total is sure and also unambiguously labelled. `Labels` in
`total_labels.py` explains the masks for the kinds of label, such as `hinted`, `phrases` and `sweeping`.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

import numpy as np

from quorate.tables.group_sums import share_proved
from quorate.tables.row_sums import BEYOND_CHANCE, GROUP_ROWS_MAX, RowSums
from quorate.tables.total_labels import Categories, Labels

if TYPE_CHECKING:
    from quorate.tables.text_column import TextColumn

TRIED_MAX = 3  # the most labels that are tested
SHORT_LIST_MAX = 60
"""In a column with more categories than this, a label such as All Saints or Total Care is probably a proper name."""


def labelled_totals(
    sums: RowSums, labelled: Sequence[Labels], keys: Sequence[TextColumn], has_number: Any
) -> tuple[Any, Any, Any, Any, Any]:
    """Return five row masks: stated, sure and doubtful totals, rows labelled Total, and nested subtotals."""
    stated, sure, doubtful, named, nested = np.zeros((5, sums.height), bool)
    for labels in labelled:
        if labels.hinted.any():
            plain, proved, likely = _by_labels(sums, labels, ~sure & has_number)
            stated |= plain
            sure |= proved
            doubtful |= likely
            named |= labels.sums & has_number
        if (labels.phrases & has_number & ~(sure | doubtful)).any():
            doubtful[_named_subtotals(sums, labels, has_number)] = True
        if labels.categories:
            doubtful |= _total_categories(sums, labels.categories, has_number)
            nested |= labels.categories.regions[labels.categories.codes]
    parts = has_number & ~(sure | doubtful)
    marks = [claims_a_sum(labels) & (sure | doubtful) for labels in labelled]
    for labels, marked in zip(labelled, marks, strict=True):
        own = labels.sums & doubtful
        if (own & ~sure).any():
            crossing = np.any([one for one in marks if one is not marked and (one & ~own).any()], axis=0)
            is_clear = np.count_nonzero(own) > 1 or not (own & (labels.wholes | ~_is_outside(parts))).any()
            sure[own] |= is_clear and _fits_known_cells(sums, own & ~crossing, parts | ~(has_number | labels.hinted))
        if labels.categories and (marked & ~sure).any():
            sure |= marked & _proved_categories(sums, keys, labels.categories.codes, marked, 0.5)
        plain = labels.sums & ~labels.sweeping & (sure | doubtful)
        if (plain & ~stated).any() and parts.any():
            stated[plain] |= _closes_blocks(sums, np.flatnonzero(plain), parts)
        for row in np.flatnonzero(labels.phrases & ~labels.sweeping & doubtful & ~stated)[-1:]:  # e.g. Total, All Funds
            above = np.flatnonzero(parts[:row])
            stated[row] = len(above) > 1 and sums.digits(row, above) >= 2 * BEYOND_CHANCE
        if labels.categories and (plain & ~stated).any():
            stated |= plain & _proved_categories(sums, keys, labels.categories.codes, plain, 0.9)
        # e.g. only Total East is confirmed, but not Total West
        if (labels.phrases & ~labels.sums & ~parts & has_number).any():
            nested |= labels.phrases & parts & _is_large(sums, parts)
    return stated, sure | stated, doubtful, named, nested


def set_apart(labelled: Sequence[Labels], keys: Sequence[TextColumn], has_number: Any) -> list[int]:
    """Return the rows above or below the data that only their labels mark as totals, as in a table of rates.

    Examples are the row for a whole nation, or the only row without a code.
    """
    for labels in labelled:
        nameless = labels.nameless & has_number
        named = has_number & ~nameless
        if 0 < np.count_nonzero(nameless) <= min(3, np.count_nonzero(named) / 8) and _is_outside(named)[nameless].all():
            # If several complete data rows also lack the label, it is optional. Headings have fewer text cells.
            is_record = np.sum([~key.blanks() for key in keys], axis=0) > 2
            if np.count_nonzero(labels.nameless & is_record & ~_is_outside(named)) <= 3:
                return list(map(int, np.flatnonzero(nameless)))
        if (found := labels.categories) and (own := found.nation[found.codes] & has_number).any():
            is_regular = np.count_nonzero(own) == np.median(np.bincount(found.codes, has_number))
            if is_regular and not own[has_number].all():
                return list(map(int, np.flatnonzero(own)))
    return []


def claims_a_sum(labels: Labels) -> Any:
    return labels.sums | labels.phrases | (labels.categories.wholes if labels.categories else False)


def _closes_blocks(sums: RowSums, rows: Any, parts: Any) -> Any:
    """Return whether each of the `rows` is the sum of the parts since the previous such row."""
    values = sums.values(rows)
    added, counts = sums.between(parts, np.r_[0, rows[:-1]], rows)
    fitting = sums.agree(values, added, counts).sum(axis=0)
    is_empty = ~values.any(axis=0) & (abs(added) < sums.units / 2).all(axis=0)
    fits = 2 * fitting > np.count_nonzero(values, axis=0)
    return np.count_nonzero(fits & (counts > 1)) > 1 and (fits | is_empty).all()


def _proved_categories(sums: RowSums, keys: Sequence[TextColumn], codes: Any, marked: Any, share_min: float) -> Any:
    """Return a mask of the rows of each `marked` label that equals the sum of its parts where no value is missing.

    Such a label is assumed to be a total in its other rows too.
    """
    names = np.unique(codes[marked])
    parts = np.flatnonzero(~np.isin(codes, names))
    shares = {name: share_proved(sums, keys, np.flatnonzero(codes == name), parts) for name in names[:TRIED_MAX]}
    return np.isin(codes, [name for name, share in shares.items() if share >= share_min])


def _by_labels(sums: RowSums, labels: Labels, left: Any) -> tuple[Any, Any, Any]:
    """Return masks of the stated, the sure and the doubtful totals among the rows in the mask `left`."""
    stated, sure, doubtful = np.zeros((3, sums.height), bool)
    # A firm named Total or All Saints is a part, so also try narrower sets of labels than the widest.
    last = labels.hinted & (np.arange(sums.height) == np.flatnonzero(labels.hinted)[-1])
    for marked in (labels.hinted, labels.phrases | labels.summaries, labels.sums | labels.summaries, last):
        rows = np.flatnonzero(marked & left)
        parts = left & ~marked
        if not len(rows) or not parts.any():
            continue
        share = _share_adding_up(sums, rows, parts, labels.summaries[rows])
        is_named = (labels.phrases | labels.sums | labels.summaries)[rows]
        if 2 * np.count_nonzero(share) >= len(rows) and (marked is not last or labels.hinted.sum() < 4):
            # A single row such as All Saints may add up by chance, but several such rows are unlikely to.
            is_clear = labels.sums[rows] | (labels.phrases[rows] & _is_outside(parts)[rows])
            all_fit = len(rows) > 1 and share.min() > 0 and not labels.summaries[rows].all()
            sure[rows] = (share >= 0.5) & is_named & (is_clear | all_fit)
            stated[rows] = (share >= 0.5) & _is_plainly_named(sums, labels, rows, parts, share.min() > 0)
            doubtful[rows] = (share >= 0.3) | ((share > 0) & is_named)
            break
    parts = left & ~labels.hinted
    if not parts.any():
        return stated, sure, doubtful | (left & labels.sums)
    if np.count_nonzero(sure) == 1 and (sure & labels.wholes).any() and np.count_nonzero(parts) < 6:
        sure &= sums.digits(int(sure.argmax()), np.flatnonzero(parts)) >= 1  # small numbers add up by chance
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
        if len(rows) and (marked & labels.homonyms)[rows].all() and _is_ordinary(sums, labels, rows, parts):
            continue
        is_plain = marked is labels.sums or is_rare or (len(rows) > 2 and _recurs_like_a_total(labels, rows))
        if len(rows) and (np.count_nonzero(sure & marked) > 1 or _could_be_totals(sums, rows, parts, is_plain)):
            doubtful[rows] = True
    return stated, sure | (doubtful & is_outside & labels.grand), doubtful


def _recurs_like_a_total(labels: Labels, rows: Any) -> bool:
    """Return whether a label recurs like a total, as All India among states, unlike All Terrain Vehicle in orders."""
    if not (labels.repeats and labels.categories and labels.sweeping[rows].mean() > 0.9):
        return labels.repeats
    counts = np.bincount(labels.categories.codes)
    return bool(len(counts) <= SHORT_LIST_MAX or counts[labels.categories.codes[rows]].max() <= 4 * np.median(counts))


def _is_plainly_named(sums: RowSums, labels: Labels, rows: Any, parts: Any, all_fit: bool) -> Any:
    """Return for each row whether its label clearly names a total.

    A firm named Total Care may add up by chance, so such a phrase must match in many digits, or in several rows.
    """
    is_phrase = labels.phrases[rows]
    closely = (sums.digits(row, np.flatnonzero(parts)) >= BEYOND_CHANCE for row in rows[is_phrase])
    is_unlikely = all_fit if is_phrase.sum() > 1 else any(closely)
    return (labels.sums[rows] | (is_phrase & is_unlikely)) & ~labels.sweeping[rows]


def _named_subtotals(sums: RowSums, labels: Labels, has_number: Any) -> Any:
    """Return the rows of subtotals such as Total East, at any level.

    If a third of them add up, the others count too, because some of their parts may be missing.
    """
    rows = np.flatnonzero(labels.phrases & has_number)
    parts = np.flatnonzero(has_number & ~labels.phrases)
    if not 0 < len(rows) <= len(parts):
        return []
    for span in ((np.r_[0, rows[:-1]], rows), (rows, np.r_[rows[1:], sums.height])):
        added, counts = sums.between(~labels.phrases, *span)
        if len(rows) > 1 and ((sums.values(rows) >= added) & (added > 0) & (counts > 1)).all(axis=1).any():
            return rows
    if 3 * sums.sums_neighbours(rows[:GROUP_ROWS_MAX], parts).mean() < 1:
        return []
    places = np.searchsorted(parts, rows)
    above, below = (abs(sums.values(parts.take(places - step, mode="clip"))) for step in (1, 0))
    return rows[(abs(sums.values(rows)) >= np.minimum(above, below)).mean(axis=0) >= 0.5]


def _fits_known_cells(sums: RowSums, totals: Any, parts: Any) -> bool:
    """Return whether the totals together equal the sum of the parts, allowing for rounding and missing values."""
    if not 0 < 2 * np.count_nonzero(totals) <= np.count_nonzero(parts):
        return False
    stated = sums.values(totals)
    known = sums.values(parts)
    whole = stated.sum(axis=1)
    added = known.sum(axis=1)
    largest = known.max(axis=1)
    hidden = np.minimum(largest * [np.count_nonzero(gaps & parts) for gaps in sums.gaps], added)
    slack = np.minimum(sums.units[:, 0] * known.shape[1] / 2, 0.02 * whole)
    is_amount = (stated.max(axis=1) > largest) & (np.count_nonzero(known, axis=1) > 1)
    fits = is_amount & (added - slack <= whole) & (whole <= added + hidden + slack)
    return bool(2 * fits.sum() > is_amount.sum())


def _is_large(sums: RowSums, parts: Any) -> Any:
    """Return a mask of the rows that are above the mean of the parts in most columns."""
    return np.mean([column * np.count_nonzero(parts) > column[parts].sum() for column in sums.columns], axis=0) > 0.5


def _is_ordinary(sums: RowSums, labels: Labels, rows: Any, parts: Any) -> bool:
    """Return whether rows with a total-like label seem to be data, such as the village Alle (German for "all").

    The rows must be well inside a long list, and not be the largest in any column. A label that recurs each year could
    be a mean of rates, so it must also be far smaller than other rows in some column of counts.
    """
    codes = labels.categories.codes if labels.categories and len(rows) > 1 else np.arange(sums.height)
    is_deep = min(len(set(codes[parts & side])) for side in (codes < codes[rows[0]], codes > codes[rows[0]])) > 10
    own = sums.values(rows).max(axis=1)
    largest = sums.values(parts).max(axis=1)
    is_small = len(rows) == 1 or ((own > 0) & (20 * own < largest) & (sums.units[:, 0] == 1)).any()
    return bool(is_deep and is_small and (own <= largest).all())


def _is_outside(parts: Any) -> Any:
    """Return a mask of the rows above the first part or below the last."""
    return ~np.logical_or.accumulate(parts) | ~np.logical_or.accumulate(parts[::-1])[::-1]


def _is_rough_total(sums: RowSums, row: int, parts: Any) -> bool:
    """Return whether the row is the sum of the first parts, or close to the sum of many parts in several columns."""
    value = sums.values(row)
    whole = sums.values(parts).sum(axis=1)
    close = np.count_nonzero(abs(value - whole) < 0.02 * abs(value))
    return bool(len(parts) >= 10 and close >= 3) or sums.breakdown_end(row, parts) is not None


def _share_adding_up(sums: RowSums, rows: Any, parts: Any, is_summary: Any) -> Any:
    """Return for each row the fraction of its numbers that equal a sum of parts, or for a summary their mean.

    The best of four spans counts: all parts, those above the row, and those up to the previous or the next such row.
    """
    values = sums.values(rows)
    top = np.zeros_like(rows)
    bottom = np.full_like(rows, sums.height)
    best = np.zeros(len(rows))
    for span in ((top, bottom), (top, rows), (np.r_[0, rows[:-1]], rows), (rows, np.r_[rows[1:], sums.height])):
        added, counts = sums.between(parts, *span)
        agreeing = sums.agree(values, added, counts)
        if counts.max() < 2 and np.count_nonzero(parts) > 1:
            continue
        is_mean = sums.agree(values, added / np.maximum(counts, 1), np.minimum(counts, 1))
        # A value that all rows share, such as a year, counts as a match only if another column is a sum.
        agreeing |= is_mean & (agreeing.any(axis=0) | (is_summary & (len(rows) < 4)))
        share = agreeing.sum(axis=0) / np.maximum(np.count_nonzero(values, axis=0), 1)
        is_long = ((abs(values) >= 1000 * sums.units) & agreeing & ~is_mean).any(axis=0)
        best = np.maximum(best, np.where(is_long, np.maximum(share, 0.5), share))
    return best


def _could_be_totals(sums: RowSums, rows: Any, parts: Any, is_plain: bool) -> bool:
    """Return whether the rows could be totals although they do not add up.

    That happens if parts are withheld or overlap, or if the numbers are rates.
    """
    values = sums.values(rows)
    others = sums.values(parts)
    together = values.sum(axis=1)
    whole = others.sum(axis=1)
    if not is_plain:
        return 2 * len(rows) <= others.shape[1] and bool((abs(together - whole) < 0.01 * abs(whole)).any())
    if len(rows) > 5 * others.shape[1]:  # an extract that has only the rows for "Sex: Total"
        return False
    if len(rows) > 1 or (abs(together) > abs(others).max(axis=1)).any():
        return True
    is_central = (others.min(axis=1) <= together) & (together <= others.max(axis=1))
    may_be_rate = (sums.units[:, 0] < 1) | (others.min(axis=1) < 0) | (others.shape[1] > 5)
    return bool((is_central & (may_be_rate | _is_outside(parts)[rows[0]])).any())


def _total_categories(sums: RowSums, categories: Categories, has_number: Any) -> Any:
    """Return a mask of the rows whose category seems to be a total.

    The rows need not add up: a total is the largest category or, for rates, is within the range of the others.
    """
    codes = categories.codes
    counts = np.bincount(codes, has_number)
    is_part = (counts > 0) & ~(categories.likely | categories.possible | categories.certain)
    found = categories.certain.copy()
    if is_part.any():
        means = np.array([np.bincount(codes, column) for column in sums.columns]) / np.maximum(counts, 1)
        parts = means[:, is_part]
        low = parts.min(axis=1, keepdims=True)
        high = parts.max(axis=1, keepdims=True)
        is_above = (low >= 0) & (means > high) & (means > 1.5 * parts.mean(axis=1, keepdims=True))
        is_largest = is_above.any(axis=0)
        # In a long list, a column that is constant per label may hold account numbers, whose largest is no total.
        pairs = zip(sums.columns, means, strict=True)
        is_code = np.array([((column == own[codes]) & (column > 0)).mean() > 0.7 for column, own in pairs])
        is_code &= SHORT_LIST_MAX < len(counts) <= sums.height / 3 and not is_code.all()
        is_central = ((low < means) & (means < high)).any(axis=0) & (counts > 1) & (len(counts) <= SHORT_LIST_MAX)
        is_regular = (2 * counts >= np.median(counts[is_part])) & (counts <= 2 * counts[is_part].max())
        holds_most = ((low >= 0) & (means > high) & (2 * means > parts.sum(axis=1, keepdims=True))).mean(axis=0) > 0.1
        found |= is_regular & categories.likely & (is_central | (is_above[~is_code].any(axis=0) & (counts > 1)))
        found |= is_regular & (categories.likely | categories.possible) & is_largest & holds_most
    return found[codes] & has_number
