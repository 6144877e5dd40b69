"""Finds a label whose rows are the sum of all other rows, such as a nation's yearly rows among its provinces'."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Any, NamedTuple

import numpy as np

from quorate.tables.row_sums import BEYOND_CHANCE, SAMPLE_ROWS, RowSums
from quorate.tables.total_labels import is_ledger_side

if TYPE_CHECKING:
    from quorate.tables.text_column import TextColumn

TIMES_MAX = 4  # with subtotals among them, the other rows may add up to this multiple of the total
CLOSE = 0.01  # the relative difference within which a total matches its parts in one period
UNMATCHED_MAX = 0.2
"""How far a total may differ from the sum of its parts, relatively, because some years may lack their total."""
ROUGHLY = 0.1  # the relative difference that `_adds_up_roughly` allows in one period
GOLDEN_RATIO = (1 + 5**0.5) / 2


class Group(NamedTuple):
    """Rows that are the total of the others. `is_nested` means that the others also contain subtotals."""

    rows: Any
    is_nested: bool


def summing_group(sums: RowSums, keys: Sequence[TextColumn], left: Any, has_number: Any) -> Group | None:
    """Find a group of rows that is the sum of the other rows, among those in the mask `left`.

    `keys` are the columns that may hold labels.
    """
    rows = np.flatnonzero(left & has_number)
    if len(rows) < 6:
        return None
    for values, unit, inside in _candidates(sums, rows, keys, has_number):
        own = values[inside].sum()
        others = values[~inside].sum()
        if own <= 0 or others < own / 2:
            continue
        # In bookkeeping, two groups such as debits and credits have equal sums, and neither is a total.
        if abs(others - own) <= UNMATCHED_MAX * own and is_ledger_side(keys, rows[inside], rows):
            continue
        # Count in units of the greatest common divisor, because 100 + 200 = 300 is as likely as 1 + 2 = 3.
        step = unit * max(1, np.gcd.reduce(np.rint(np.minimum(abs(values) / unit, 2.0**62)).astype(np.int64)))
        times = max(1, round(others / own))
        has_parts = np.count_nonzero(values[~inside]) >= 1.5 * times * np.count_nonzero(values[inside])
        is_close = has_parts and times <= TIMES_MAX and abs(others - times * own) <= UNMATCHED_MAX * own
        weighted = np.where(inside, values, values / times) / step
        if is_close and any(_adds_up(weighted, inside, one) for one in _periods(inside, rows, keys)):
            return Group(rows[inside], times > 1)
        if has_parts and own > 10**5 * step and _is_one_level(values / step, inside, rows, keys):
            return Group(rows[inside], True)
    return None


def share_proved(sums: RowSums, keys: Sequence[TextColumn], totals: Any, parts: Any) -> float:
    """Return the fraction of the `totals` that equal the sum of the `parts` with the same other labels.

    Both arguments are row indexes. Sums with a missing value are skipped. Return 0 if chance could explain the matches.
    """
    if not 0 < len(totals) < len(parts):
        return 0
    groups = np.zeros(sums.height, np.int64)
    for key in keys:
        names, codes = key.distinct()
        if min(np.isin(codes[one], codes[other]).mean() for one, other in ((totals, parts), (parts, totals))) > 0.5:
            groups = np.unique(groups * len(names) + codes, return_inverse=True)[1]

    def summed(columns: Sequence[Any], rows: Any) -> Any:
        return np.array([np.bincount(groups[rows], column[rows], groups.max() + 1) for column in columns])

    stated = summed(sums.columns, totals)
    added = summed(sums.columns, parts)
    counts = summed([column != 0 for column in sums.columns], parts)
    is_known = (counts > 1) & (stated != 0) & (summed(sums.gaps, np.r_[totals, parts]) == 0)
    fits = is_known & sums.agree(stated, added, counts)
    sizes = np.unique((abs(stated) / (sums.units + 2 * abs(stated - added)))[fits])  # a repeated sum counts once
    whole = np.rint(np.minimum(sizes, 2.0**62)).astype(np.int64)
    step = max(1, np.gcd.reduce(whole if len(whole) > 1 else np.r_[whole, 10**9]))  # round numbers are weak evidence
    if np.log10(np.maximum(1, sizes / step / 5)).sum() < BEYOND_CHANCE:
        return 0
    return float(fits.sum() / is_known[fits.any(axis=1)].sum())  # ignore columns without any match, such as rates


def blank_category(sums: RowSums, keys: Sequence[TextColumn], rows: Any) -> list[int]:
    """Return the `rows` with an empty category, if in each period they are roughly the sum of the other rows."""
    for key in keys:
        blanks = key.blanks()
        if not blanks.any() or not 3 <= np.count_nonzero(inside := blanks[rows]) <= len(rows) / 3:
            continue
        for values in sums.values(rows):
            is_half = abs(values.sum() - 2 * values[inside].sum()) < UNMATCHED_MAX * values[inside].sum()
            if is_half and any(_adds_up_roughly(values, inside, one) for one in _periods(inside, rows, keys)):
                return list(map(int, rows[inside]))
    return []


def _adds_up_roughly(values: Any, inside: Any, periods: Any) -> bool:
    own = np.bincount(periods, values * inside)
    others = np.bincount(periods, values * ~inside)
    fits = abs(own - others) < ROUGHLY * own
    return bool(len(set(own[fits])) >= 3 and fits.sum() >= 0.8 * np.count_nonzero(own))


def _is_one_level(values: Any, inside: Any, rows: Any, keys: Sequence[TextColumn]) -> bool:
    """Return whether the rows whose codes have the same length, such as 01 and 02, add up exactly to the group."""
    own = values[inside].sum()
    for key in keys if round(own) % 100 else ():
        lengths = np.diff(key.offsets)[rows[~inside]]
        fits = abs(np.bincount(lengths, values[~inside]) - own) < 0.5
        if (fits & (np.bincount(lengths) >= 2 * np.count_nonzero(inside))).any():
            return True
    return False


def _candidates(sums: RowSums, rows: Any, keys: Sequence[TextColumn], has_number: Any) -> Iterator[tuple[Any, ...]]:
    """Yield a column, its unit, and a mask of the rows that share a label or a heading with its largest value."""
    columns = sums.columns if len(rows) == sums.height else sums.values(rows)
    tops = [values.argmax() for values in columns]
    # Sample the rows to save time. The steps are irregular, because a fixed step could always hit the same label.
    sample = np.union1d((np.arange(2 * SAMPLE_ROWS) * GOLDEN_RATIO % 1 * len(rows)).astype(int), tops)
    labels = [key.take(rows[sample]).distinct()[1] for key in keys]
    sections = None if has_number.all() else np.cumsum(~has_number)[rows]
    for values, unit, top in zip(columns, sums.units[:, 0], tops, strict=True):
        some = values[sample]
        at = np.searchsorted(sample, top)
        for key, codes in zip(keys, labels, strict=True):
            own = some[codes == codes[at]]
            if 2 * TIMES_MAX * own.sum() > some.sum() and own.mean() > 1.2 * some.mean():
                yield values, unit, key.equals(rows[top])[rows]
        if sections is not None:
            yield values, unit, sections == sections[top]


def _periods(inside: Any, rows: Any, keys: Sequence[TextColumn]) -> Iterator[Any]:
    """Yield ways to number the rows so that a total and its parts have the same number."""
    yield np.zeros(len(rows), int)
    yield np.cumsum(inside)
    yield np.cumsum(inside) - inside
    yield np.arange(len(rows)) % np.count_nonzero(inside)
    for key in keys:
        yield key.distinct()[1][rows]


def _adds_up(values: Any, inside: Any, periods: Any) -> bool:
    own = np.bincount(periods, values * inside)
    others = np.bincount(periods, values * ~inside)
    errors = abs(own - others)
    fits = errors < CLOSE * own
    sizes, first = np.unique(own[fits], return_index=True)  # a repeated sum counts once
    # Count the matching digits without the first, which matches anyway because the group was chosen by size.
    digits = np.log10(np.maximum(1, sizes / (1 + 2 * errors[fits][first]) / 5)).sum()
    needed = BEYOND_CHANCE + 1 if len(sizes) == 1 or errors.max() > 0.5 else 2
    return bool(fits.sum() >= 0.8 * np.count_nonzero(own) and digits >= needed)
