"""The arithmetic for detecting totals: which rows equal the sum of others, and how unlikely that is by chance.

Evidence is measured in digits: a match of N digits has a probability of about 10 ** -N of being a coincidence.
"""

from __future__ import annotations

import math
from bisect import bisect_right
from collections.abc import Sequence
from functools import cached_property
from typing import Any

import numpy as np

SAMPLE_ROWS = 500
HUGE = 1e30  # values of at least this magnitude count as 0
GROUP_ROWS_MAX = 60
EASY_FIT = 0.02  # a sum that matches by chance with at least this probability is no evidence
BEYOND_CHANCE = 3
"""The number of digits that must match before an unlabelled row counts as a total."""


class RowSums:
    """Compares rows with sums of other rows. Missing values count as 0. Result arrays are indexed by column first."""

    def __init__(self, columns: Sequence[Any]) -> None:
        self.columns = [
            one if -HUGE < one.min() <= one.max() < HUGE else np.where(abs(one) < HUGE, one, 0) for one in columns
        ]
        self.gaps = [np.isnan(column) for column in columns]
        self.height = len(columns[0])

    @cached_property
    def units(self) -> Any:
        """The value of the last decimal place of each column, such as 0.01."""
        sample = self.values(slice(None, None, -(-self.height // SAMPLE_ROWS)))
        units = np.full(len(sample), 1e-9)
        for places in range(8, -1, -1):
            units[(abs(sample.round(places) - sample) <= 1e-12 * abs(sample)).all(axis=1)] = 10.0**-places
        return np.minimum(units, np.where(sample.any(axis=1), abs(sample).max(axis=1), 1))[:, None]

    def values(self, rows: Any) -> Any:
        return np.array([column[rows] for column in self.columns])

    def between(self, counted: Any, starts: Any, ends: Any) -> tuple[Any, Any]:
        """Return the sums of the `counted` rows from each start up to its end, and how many rows these are."""

        def summed(column: Any) -> Any:
            running = np.concatenate([[0], np.cumsum(column * counted)])
            return running[ends] - running[starts]

        return np.array([summed(column) for column in self.columns]), summed(counted)

    def agree(self, values: Any, sums: Any, counts: Any) -> Any:
        """Return where `values` equal `sums`, allowing for the rounding of each of the `counts` parts."""
        slack = np.minimum(self.units * np.sqrt(counts), abs(values) * 0.011) + abs(values) * 1e-11
        return (abs(values - sums) <= slack) & (values != 0) & (counts > 0)

    def digits(self, row: int, parts: Any) -> float:
        """Return how many digits of the row agree with the sum of `parts`, or 0 if most columns disagree."""
        value = self.values([row])
        addends = self.values(parts)
        sums = addends.sum(axis=1, keepdims=True)
        agreeing = self.agree(value, sums, addends.shape[1])[:, 0]
        found = {}
        for at in np.flatnonzero(agreeing & (np.count_nonzero(addends, axis=1) > 1)):
            whole = np.rint(np.minimum(abs(addends[at]) / self.units[at], 2.0**62)).astype(np.int64)
            step = max(1, np.gcd.reduce(whole))  # divide out common factors: 100 + 200 = 300 is as likely as 1 + 2 = 3
            error = abs(value[at, 0] - sums[at, 0]) / self.units[at, 0]
            size = min(abs(value[at, 0]) / self.units[at, 0], whole.sum(dtype=float) - whole.max()) / step
            found[round(size)] = np.log10(max(1, 2 * size / (1 + 4 * error)))  # proportional columns count once
        # A sum exceeds each part. A column in which the row does not, such as a rate, is no evidence against it.
        is_above = (abs(value) > abs(addends).max(axis=1, keepdims=True))[:, 0]
        is_outer = row in (0, self.height - 1)
        is_withheld = (value > sums)[:, 0] & ~agreeing & [gaps[parts].any() for gaps in self.gaps]
        against = np.count_nonzero((is_above if is_outer and len(found) > 1 else value)[~is_withheld])
        return float(sum(found.values())) if 3 * agreeing.sum() >= against else 0

    def grand_total(self, rows: Any) -> list[int]:
        """Return the row among `rows` that is the sum of all the others, as a list that is empty if there is none."""
        if len(rows) < 3:
            return []
        for column, unit in zip(self.columns, self.units[:, 0], strict=True):
            values = column if len(rows) == self.height else column[rows]
            whole = values.sum()
            for at in sorted({0, len(rows) - 1, int(values.argmax()), int(values.argmin())}, reverse=True):
                error = abs(2 * values[at] - whole)
                if not whole or error > unit * len(rows) ** 0.5 + abs(whole) * 1e-11:
                    continue
                digits = self.digits(rows[at], np.delete(rows, at))
                is_outer = at in (0, len(rows) - 1)
                is_plain = error < unit / 2 and (digits > 0 or values[at] >= 100 * unit)
                is_plain = is_plain and np.count_nonzero(values) > 3 and (values.min() >= 0 or digits > 1)
                if digits >= BEYOND_CHANCE or (is_outer and (is_plain or digits >= (1.5 if len(rows) > 3 else 2))):
                    return [int(rows[at])]
        return []

    def near_total(self, rows: Any) -> list[int]:
        """Find a first or last row that is nearly the sum of the others.

        The row must be within 0.1% of the sum of many rows in a single column, or within 1% in many columns, as happens
        if a small part is not listed.
        """
        if 2 < len(rows) <= SAMPLE_ROWS:
            for row in (rows[0], rows[-1]):
                value = self.values(row)
                parts = self.values(rows[rows != row])
                is_near = abs(value - parts.sum(axis=1)) + self.units[:, 0] < value / 100
                if len(set(value[is_near & (parts.max(axis=1) < 0.9 * value)])) >= max(4, len(value) / 4):
                    return [int(row)]
        for column, unit in zip(self.columns if len(rows) > 7 else (), self.units[:, 0], strict=False):
            values = column if len(rows) == self.height else column[rows]
            at = 0 if values[0] > values[-1] else -1
            is_close = abs(2 * values[at] - values.sum()) + unit / 2 < values[at] / 1000
            if is_close and values.min() >= 0 and np.delete(values, at).max() < 0.9 * values[at]:
                return [int(rows[at])]
        return []

    def outer_means(self, rows: Any) -> list[int]:
        """Return the first or last of the `rows`, if it is closer to the mean of the others than chance explains."""
        if len(rows) < 4:
            return []
        digits: dict[int, list[float]] = {0: [], -1: []}
        for column, gaps, unit in zip(self.columns, self.gaps, self.units[:, 0], strict=True):
            values = column if len(rows) == self.height and not gaps.any() else column[rows[~gaps[rows]]]
            for at in digits if len(values) > 3 else ():
                value = column[rows[at]]
                is_mean = value and abs(value - (values.sum() - value) / (len(values) - 1)) <= 0.6 * unit
                if is_mean and np.count_nonzero(values == value) == 1:  # a repeated mean is imputed data
                    distances = np.rint(np.minimum(abs(values - value) / unit, 2.0**62)).astype(np.int64)
                    digits[at].append(np.log10(1 + np.median(distances) / max(1, np.gcd.reduce(distances))))
        likely = [at for at, found in digits.items() if 3 * len(found) >= np.count_nonzero(self.values(rows[at]))]
        return [int(rows[at]) for at in likely if sum(set(digits[at])) >= BEYOND_CHANCE]

    def containing(self, rows: Any, chance_max: float) -> list[int]:
        """Return some of the `rows` that are sums of others, for a hierarchy that is too irregular to find them all."""
        rows = rows[:SAMPLE_ROWS]
        if len(rows) < 4:
            return []
        for row in rows[np.argsort(-self.values(rows).sum(axis=0))[:5]]:
            others = rows[rows != row]
            end = self.breakdown_end(row, others)
            if end and self.digits(row, others[:end]) > 4 * BEYOND_CHANCE:
                return [int(row)]
        for values in np.rint(self.values(rows) / self.units):
            for order in (1, -1) if values.min() >= 0 and values.sum() < 2**53 else ():
                if heads := _find_exact_sums(values[::order], chance_max / len(self.columns)):
                    return list(map(int, rows[::order][heads]))
        return []

    def breakdown_end(self, row: int, parts: Any) -> int | None:
        """Return how many of the first `parts` add up to the row in many digits, or None.

        Further breakdowns of the row may follow them.
        """
        value = self.values([row])
        running = np.cumsum(self.values(parts[:SAMPLE_ROWS]), axis=1)
        counts = np.arange(1, running.shape[1] + 1)
        agreeing = self.agree(value, running, counts) & (counts > 1) & (abs(value) >= 100 * self.units)
        digits = (agreeing * np.log10(1 + abs(value) / self.units / counts**1.5)).sum(axis=0)
        return int(digits.argmax()) + 1 if digits.max() > 2 * BEYOND_CHANCE else None

    def leading_group(self, rows: Any) -> list[int]:
        """Find a few first or last rows that together are the sum of all others, as regions are of their towns."""
        count = min(len(rows) // 4, GROUP_ROWS_MAX)
        if count < 2:
            return []
        whole = np.array([[(column if len(rows) == self.height else column[rows]).sum()] for column in self.columns])
        for outer in (rows[:count], rows[::-1][:count]):
            running = np.cumsum(self.values(outer), axis=1)
            chances = abs(running) / self.units / len(rows) ** 0.5 / np.arange(1, count + 1)
            agreeing = self.agree(running, whole - running, len(rows))
            digits = (agreeing * np.log10(1 + chances)).sum(axis=0)
            digits[0] = 0  # `grand_total` handles a single row
            if digits.max() > BEYOND_CHANCE:
                return [int(row) for row in outer[: digits.argmax() + 1]]
        return []

    def subtotals(self, rows: Any, digits_min: float = BEYOND_CHANCE) -> list[int]:
        """Return the `rows` that each equal the sum of adjacent rows, consistently below or consistently above them."""
        for ordered in (rows, rows[::-1]):
            if found := self._find_subtotals(ordered[:SAMPLE_ROWS], digits_min):
                return found if len(rows) <= SAMPLE_ROWS else self._find_subtotals(ordered, digits_min)
        return []

    def sums_neighbours(self, rows: Any, parts: Any) -> Any:
        """Return for each row whether it is the sum of some of the `parts` right above it, or right below it."""
        found = np.zeros(len(rows), bool)
        for at, row in enumerate(rows):
            value = self.values([row])
            place = np.searchsorted(parts, row)
            for near in (parts[place:][:SAMPLE_ROWS], parts[:place][::-1][:SAMPLE_ROWS]):
                fits = self.agree(value, np.cumsum(self.values(near), axis=1), np.arange(len(near)))
                found[at] |= (
                    2 * (fits & (abs(value) >= 100 * self.units)).sum(axis=0) >= max(1, np.count_nonzero(value))
                ).any()
        return found

    def _find_subtotals(self, rows: Any, digits_min: float) -> list[int]:
        values = self.values(rows)
        running = np.cumsum(values, axis=1)
        usable = np.flatnonzero((values >= 0).all(axis=1) & values.any(axis=1))
        index = np.arange(len(rows))
        blocks: dict[int, int] = {}
        for lead in usable[:: max(1, len(usable) // 4)]:
            ends = np.searchsorted(running[lead], running[lead] + values[lead] - self.units[lead] / 2)
            ends = np.clip(ends, index, len(rows) - 1)
            agreeing = self.agree(values, running[:, ends] - running, ends - index)
            fits = agreeing[lead] & (2 * agreeing.sum(axis=0) >= np.count_nonzero(values, axis=0))
            blocks |= dict(zip(index[fits].tolist(), ends[fits].tolist(), strict=True))
        chain = {}
        covered = 0
        free = 0
        for at, end in sorted(blocks.items()):
            if at >= free and (end > at + 1 or blocks.get(at + 1, 0) <= end):
                # A longer block offers more possible ends for a chance match, so it is weaker evidence.
                chain[at] = self.digits(rows[at], rows[at + 1 : end + 1]) - np.log10(end - at) if end > at + 1 else 0
                covered += end - at + 1
                free = end + 1
        strong = [at for at, digits in chain.items() if digits > 2 * BEYOND_CHANCE + np.log10(len(rows))]
        is_unlikely = not digits_min or sum(chain.values()) >= max(digits_min, len(chain))
        is_pattern = covered >= 0.8 * len(rows) and is_unlikely
        return [int(rows[at]) for at in (chain if is_pattern else strong)]


def _find_exact_sums(values: Any, chance_max: float) -> list[int]:
    """Return the indexes of the integers that equal the sum of several integers directly before them.

    Return them only if the probability of that many chance matches is below `chance_max`. Each sum that is found
    replaces its parts, so that sums of the next level are found too.
    """
    kept = np.flatnonzero((np.diff(values, prepend=0) != 0) & (values > 0))  # skip repeats, such as a one-part sum
    numbers = values[kept].astype(np.int64).tolist()
    if 2 * len(set(numbers)) <= len(numbers):  # a few recurring values, such as prices, add up by chance
        return []
    before = np.cumsum(values[kept]) - values[kept]
    starts = before - values[kept]
    if not (before[np.searchsorted(before, starts)] == starts).any():  # a fast exit for most columns
        return []
    running = [0]
    expected = 0.0
    heads: dict[int, int] = {}
    for at, number in zip(kept.tolist(), numbers, strict=True):
        start = bisect_right(running, running[-1] - number) - 1
        if 0 <= start < len(running) - 2:
            # A chance match needs the farthest part to fit to its last digit, which is likely for round numbers.
            part = running[start + 1] - running[start]
            chance = math.gcd(number, part) / part
            expected += chance if chance < EASY_FIT else 0
            if running[-1] - running[start] == number:
                heads |= {number: at} if chance < EASY_FIT else {}
                del running[start + 1 :]
        running.append(running[-1] + number)
    expected = max(expected, 10.0**-BEYOND_CHANCE)  # a floor, as values like n/60 look more precise than they are
    chance = float(np.prod(expected / np.arange(1, len(heads) + 1)))  # bounds the Poisson tail probability
    return list(heads.values()) if chance < chance_max and len(heads) > len(numbers) // 100 else []
