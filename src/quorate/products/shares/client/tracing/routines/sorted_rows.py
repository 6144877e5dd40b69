"""The routines on rows that need a sort: the joins, quantiles and ranks. Also the masks of groups.

A filtered table keeps all its rows, and a secret column `keep` of 0 and 1, so that its size stays hidden. `masks` has
one such column for each group.
"""

from __future__ import annotations

from collections.abc import Sequence
from math import prod
from typing import NamedTuple

import numpy as np

from quorate.mpc.plans.gate_rules import require
from quorate.products.shares.client.tracing.routines.fixed import Fixed, concatenate

GROUPS_MAX = 1024


def _fill(like: Fixed, rows: int, integer: int = 0) -> Fixed:
    return like.constant(integer, like.point).broadcast(rows, *like.shape[1:])


def mask_groups(columns: Sequence[Fixed]) -> Fixed:
    """Return a mask for each combination of the integers in the columns' ranges. The last column varies fastest."""
    sizes = [x.gate.high - x.gate.low + 1 for x in columns]
    require(prod(sizes) <= GROUPS_MAX, f"there would be {prod(sizes):,} groups, which is too many", f"{GROUPS_MAX:,}")
    rows = columns[0].shape[0]
    ones = columns[0].constant(1).broadcast(rows, 1)
    masks = ones
    for x, size in zip(columns, sizes, strict=True):
        offset = (x - x.gate.low).as_column()
        if size > 2:
            is_below = offset.less(x.constant(np.arange(1, size)))
            own = concatenate([is_below, ones], 1) * concatenate([ones, 1 - is_below], 1)
        else:
            own = concatenate([1 - offset, offset][:size], 1)
        count = masks.shape[1]
        masks = (masks.reshape(rows, count, 1) * own.reshape(rows, 1, size)).reshape(rows, count * size)
    return masks


def join(left_keys: Fixed, right_keys: Fixed, columns: Sequence[Fixed]) -> list[Fixed]:
    """Look up each left key among the right keys, without revealing the matches or their number.

    Return whether any key occurs twice on one side, whether each left row has a match, and the right `columns` in the
    order of the left rows. Rows without a match get the lowest number of each column's range.
    """
    lefts, rights = left_keys.shape[0], right_keys.shape[0]
    gaps = lefts + rights - 1
    keys = concatenate([right_keys, left_keys])
    positions = keys.step("rank")  # The sort is stable, so a left row directly follows its match.
    ordered = keys.permute(positions)
    is_left = concatenate([_fill(keys, rights), _fill(keys, lefts, 1)]).permute(positions)
    is_repeated = (ordered.rows(1, gaps) - ordered.rows(0, gaps)).less(1)
    is_match = is_repeated * (is_left.rows(1, gaps) * (1 - is_left.rows(0, gaps)))

    def move_to_left(x: Fixed) -> Fixed:
        padded = concatenate([_fill(x, 1, x.gate.low), x])
        return padded.permute(positions, is_inverse=True).rows(rights, lefts)

    found = [keys.constant(0).less((is_repeated - is_match).sum()), move_to_left(is_match)]
    for x in columns:
        previous = concatenate([x, _fill(x, lefts, x.gate.low)]).permute(positions).rows(0, gaps)
        found.append(move_to_left(is_match.select(previous, x.gate.low)))
    return found


class KeyRuns:
    """Rows in a stable sort by their keys. A *run* has the rows of one key, and `is_first` marks where it begins."""

    def __init__(self, keys: Fixed) -> None:
        self._rows = keys.shape[0]
        self.positions = keys.step("rank")
        ordered = keys.permute(self.positions)
        self.is_first = 1 - self.match_earlier(ordered, 1)
        self._firsts_to_front = (1 - self.is_first).step("rank")

    def delay(self, x: Fixed, distance: int) -> Fixed:
        """Return for each row the value of the row that many places before it, or 0."""
        return concatenate([_fill(x, distance), x.rows(0, self._rows - distance)])

    def match_earlier(self, ascending: Fixed, distance: int) -> Fixed:
        """Return whether each row has the same value as the row that many places before it."""
        count = self._rows - distance
        is_equal = (ascending.rows(distance, count) - ascending.rows(0, count)).less(1)
        return concatenate([_fill(is_equal, distance), is_equal])

    def spread_first(self, x: Fixed) -> Fixed:
        """Give each sorted row the value of the first row of its run. The result's proved range is too wide."""
        firsts = x.permute(self._firsts_to_front)
        changes = (firsts - self.delay(firsts, 1)).permute(self._firsts_to_front, is_inverse=True)
        return (changes * self.is_first).cumsum()

    def count_keys(self, masks: Fixed) -> Fixed:
        """Count the different keys among the unsorted rows of each mask. The first axis runs over the rows."""
        later = masks.permute(self.positions).reverse().cumsum().reverse()
        is_first = self.is_first.reshape(self._rows, *[1] * (len(masks.shape) - 1))
        from_run = (later * is_first).permute(self._firsts_to_front).reverse()
        return self.delay(from_run, 1).less(from_run).sum()


def look_up(left_keys: Fixed, right_keys: Fixed, columns: Sequence[Fixed], limits: Sequence[int]) -> list[Fixed]:
    """Return the same as `join`, for left keys that may repeat. `join` stays, because released outlines have it.

    The left rows come from one or more tables. `limits` has two numbers for each: its rows, and the most rows that one
    key may have in it. Any further row of that key gets no match. Of right rows with one key, only the first is used.
    The first result says whether either has happened.
    """
    lefts, rights = left_keys.shape[0], right_keys.shape[0]
    require(sum(limits[::2]) == lefts and min(limits) > 0, "the limits of a join do not fit its rows")
    runs = KeyRuns(concatenate([right_keys, left_keys]))

    def mark(first: int, count: int) -> Fixed:
        sizes = first, count, lefts + rights - first - count
        parts = [_fill(left_keys, size, at % 2) for at, size in enumerate(sizes) if size]
        return concatenate(parts).permute(runs.positions)

    def move_to_left(x: Fixed) -> Fixed:
        return x.permute(runs.positions, is_inverse=True).rows(rights, lefts)

    is_right = mark(0, rights)
    is_excess = is_right * (1 - runs.is_first)
    first = rights
    for rows, limit in zip(limits[::2], limits[1::2], strict=True):
        if limit < rows:  # The sort is stable, so the rows of one table are adjacent within a run.
            is_own = mark(first, rows)
            is_late = runs.match_earlier(runs.is_first.cumsum(), limit) * (is_own * runs.delay(is_own, limit))
            is_excess = is_late.select(1, is_excess)
        first += rows
    is_match = move_to_left((1 - runs.spread_first(is_right).less(1)) * (1 - is_excess))
    found = [left_keys.constant(0).less(is_excess.sum()), is_match]
    for x in columns:
        ordered = concatenate([x - x.gate.low, _fill(x, lefts)]).permute(runs.positions)
        offsets = move_to_left(runs.spread_first(ordered)).clamp(0, x.gate.high - x.gate.low)
        found.append(offsets * is_match + x.gate.low)
    return found


def find_quantiles(x: Fixed, masks: Fixed, denominator: int, numerators: Sequence[int]) -> Fixed:
    """Return `denominator` times each quantile in each group, interpolated linearly. The axes are level and group.

    A quantile is the smallest value plus the gaps between sorted neighbours that lie below it. A gap counts in full, in
    part or not at all, depending on how many rows of the group precede it. So no row is ever picked by its position.
    """
    rows, groups = masks.shape
    levels = len(numerators)
    positions = x.step("rank")
    ordered = concatenate([_fill(x, 1, x.gate.low), x.permute(positions)])
    gaps = (ordered.rows(1, rows) - ordered.rows(0, rows)).reshape(1, rows)
    members = masks.permute(positions)
    preceding = (members.cumsum() - members).reshape(rows, 1, groups)
    wanted = x.constant(np.reshape(numerators, (levels, 1))) * (masks.sum() - 1) + denominator
    weights = (wanted - preceding * denominator).clamp(0, denominator).reshape(rows, levels * groups)
    found = (gaps @ weights).reshape(levels, groups) + x.gate.low * denominator
    return found.clamp(x.gate.low * denominator, x.gate.high * denominator)


class LaterSums(NamedTuple):
    """For each row, three sums over the rows with larger keys. They differ in the rows with the same key: `strict` has
    none of them, `inclusive` all, and `partial` the row itself and those before it."""

    strict: Fixed
    partial: Fixed
    inclusive: Fixed


class LaterRows:
    """Adds up values over the rows whose key is larger than each row's own, such as those that are still at risk.

    Each row is sorted three times, in descending order. The middle copy has the value, and the outer two read a running
    sum before and after all equal keys. With `strata`, only the rows of the same stratum count: a fourth copy, which is
    sorted after all keys of its stratum, takes the value out of the running sum again.
    """

    def __init__(self, keys: Fixed, strata: Fixed | None = None) -> None:
        self._rows = keys.shape[0]
        self._is_stratified = strata is not None
        copies = [keys] * 3
        if strata is not None:
            floors = strata * (keys.gate.high - keys.gate.low + 1)
            copies = [floors + (keys - keys.gate.low)] * 3 + [floors]
        self._positions = (-concatenate(copies)).step("rank")

    def _sort(self, copies: Sequence[Fixed], fourth: Fixed) -> Fixed:
        return concatenate([*copies, fourth] if self._is_stratified else copies).permute(self._positions)

    def _select_copy(self, sums: Fixed, copy: int) -> Fixed:
        return sums.rows(copy * self._rows, self._rows)

    def sum(self, x: Fixed) -> LaterSums:
        zeros = _fill(x, self._rows)
        sums = self._sort([zeros, x, zeros], -x).cumsum().permute(self._positions, is_inverse=True)
        return LaterSums(*(self._select_copy(sums, copy) for copy in range(3)))

    def spread(self, strict: Fixed, inclusive: Fixed) -> Fixed:
        """Return for each row the sum of these weights over the rows whose strict or inclusive sum contains it."""
        zeros = _fill(strict, self._rows)
        ordered = self._sort([strict, zeros, inclusive], zeros)
        sums = ordered.reverse().cumsum().reverse().permute(self._positions, is_inverse=True)
        own = self._select_copy(sums, 1)
        return own - self._select_copy(sums, 3) if self._is_stratified else own


def rank_rows(x: Fixed, keep: Fixed) -> Fixed:
    """Return the ranks among the kept rows, from 1. Equal values share the mean of their ranks."""
    smaller = LaterRows(-x).sum(keep)
    return (smaller.strict + smaller.inclusive + 1).with_point(1)
