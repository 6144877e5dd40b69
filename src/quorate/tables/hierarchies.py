"""Finds parent rows in a hierarchy, which is shown by codes, indentation, "of which" labels or level names."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Any

import numpy as np

from quorate.tables.row_sums import BEYOND_CHANCE, RowSums
from quorate.tables.total_labels import above_of_which, area_levels

if TYPE_CHECKING:
    from quorate.tables.text_column import TextColumn

ROWS_MAX = 5000
NAMES_MAX = 4000
CODE = r"^\s*([A-Z]{0,4}[\d.\-]{0,12}\d[A-Z]??|[A-Z]{1,4})(?:XX+|xx+)?\.?(?:$|[ :])"
INDENT = " \t\xa0\u3000.–·>-"
CLOSE = 0.01  # the relative difference below which a parent nearly equals the sum of its children


def parent_rows(sums: RowSums, keys: Sequence[TextColumn], rows: Any) -> list[int]:
    """Return some of the `rows` whose amounts include those of other `rows`."""
    rows = rows[:ROWS_MAX]
    if len(rows) < 2:
        return []
    values = sums.values(rows) / sums.units
    for key in keys:
        top = key.take(np.arange(min(rows[-1] + 1, ROWS_MAX)))
        above = above_of_which(top) if top.data.max(initial=0) > ord("9") else []
        places = np.flatnonzero(np.isin(rows[:-1], above))
        # An amount is at least as large as its "of which" part. A rate or an index need not be.
        if len(places := places[(values[:, places] >= values[:, places + 1]).mean(axis=0) > 0.6]):
            return list(map(int, rows[places]))
        names, codes = key.take(rows).distinct()
        if len(rows) > 5 and len(names) <= NAMES_MAX and (found := _parent_names(names, codes, values)).any():
            return list(map(int, rows[found[codes]]))
    return []


def _parent_names(names: TextColumn, codes: Any, values: Any) -> Any:
    counts = np.bincount(codes)
    amounts = np.array([np.bincount(codes, column) for column in values])
    for parents in _outlines(names):
        for own in amounts:
            if (found := _confirm_parents(parents, own, counts)).any():
                return found
    if (found := _lettered_twins(names, amounts)).any():
        return found
    # Each administrative level covers the same territory, so the highest level has far fewer rows.
    levels = area_levels(names)
    is_top = (levels == levels.max()) & (levels > 0)
    return is_top & (2 * counts[is_top].sum() < counts[(levels > 0) & ~is_top].sum())


def _lettered_twins(names: TextColumn, amounts: Any) -> Any:
    """Mask the codes A, B, ... whose large amounts equal those of exactly one two-digit code, their only child."""
    is_section = names.matches("^[A-Z]$")
    divisions = amounts[:, names.matches(r"^\d\d$")]
    for at in np.flatnonzero(is_section):
        is_same = (abs(divisions - amounts[:, [at]]) < 0.5) & (divisions > 10**5) & (np.rint(divisions) % 100 > 0)
        is_section[at] = np.count_nonzero(is_same.mean(axis=0) >= 0.5) == 1
    return is_section


def _outlines(names: TextColumn) -> Iterator[Any]:
    """Yield ways to give each name the index of its parent, or `len(names)` if it has none."""
    if names.matches(CODE).mean() >= 0.5 and not names.matches(r"^\d+\.\d+$").all():
        codes = [found[1] if (found := re.match(CODE, name)) else "" for name in names]
        yield _by_prefix(codes)
        last_digits = [code[-1:] for code in codes]
        if last_digits.count("0") and 2 * last_digits.count("8") < last_digits.count("1"):  # unless serial numbers
            yield _by_prefix([code.rstrip("0.") for code in codes])  # 4100 is the parent of 4101
        elif any(code.endswith("00") for code in codes):
            yield _by_prefix([re.sub("000?$", "", code) for code in codes])
    if names.matches(rf"^[{INDENT}]+[^\d.]").any():
        yield _by_indent([len(name) - len(name.lstrip(INDENT)) for name in names])


def _by_prefix(codes: list[str]) -> Any:
    index = {code: at for at, code in enumerate(codes)}
    prefixes = ((code[:end] for end in range(len(code) - 1, 0, -1)) for code in codes)
    return np.array([next((index[one] for one in some if one in index), len(codes)) for some in prefixes])


def _by_indent(depths: list[int]) -> Any:
    parents = np.full(len(depths), len(depths))
    path: list[int] = []
    for at, depth in enumerate(depths):
        while path and depths[path[-1]] >= depth:
            path.pop()
        parents[at] = path[-1] if path else len(depths)
        path.append(at)
    return parents


def _confirm_parents(parents: Any, own: Any, counts: Any) -> Any:
    """Return a mask of the names whose amounts confirm that they include their children.

    A shared prefix alone is no proof, because serial numbers share prefixes too.
    """
    children = np.bincount(parents)[:-1]
    added = np.bincount(parents, own)[:-1]
    is_split = (children > 1) & (np.bincount(parents, counts)[:-1] > counts) & (own > 0)
    is_exact = is_split & (own >= 10**BEYOND_CHANCE) & (abs(own - added) < 0.5)
    if len(set(own[is_exact])) >= max(2, is_split.sum() / 20):
        return is_exact
    is_close = is_split & (abs(own - added) + 0.5 < CLOSE * own)
    if len(set(own[is_close])) >= max(2, is_split.sum() / 3):
        return is_close
    # If some parts are unlisted, the sum falls short. Then require that children directly follow their parent.
    is_above = is_split & (added > 0) & (own >= added) & (np.roll(parents, -1) == np.arange(len(own)))
    is_rule = is_above.sum() >= max(2, 0.8 * is_split.sum())
    return is_above & is_rule
