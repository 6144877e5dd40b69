"""Defines `Numbers`, the form in which every table source returns a column before it is rounded."""

from __future__ import annotations

import math
from collections.abc import Callable
from dataclasses import dataclass, replace
from decimal import Decimal
from fractions import Fraction
from typing import Any, NamedTuple

import numpy as np

from quorate.errors import BadTable
from quorate.tables.doubts import Choice, UnclearTable
from quorate.tables.spelling import is_gap


class Doubt(NamedTuple):
    """A problem that makes a column unusable. `at` is the index of an example cell, and `said` is the error message."""

    at: int
    said: str
    fix: str = ""
    choices: tuple[Choice, ...] = ()
    odd: Any = ()
    """The indexes of the cells that cause the problem."""

    def refusal(self, field: str) -> BadTable:
        """Return the error for this problem. `field` describes the position of its cell."""
        if self.choices:
            return UnclearTable(self.said, field=field, choices=self.choices)
        return BadTable(self.said, field=field, fix=self.fix)


@dataclass(frozen=True)
class Numbers:
    """The numbers of one column.

    `floats` has NaN for each non-numeric cell, and the mask `gaps` marks the missing values among them. `exact` returns
    the exact value at an index, for cases in which a float is not precise enough.
    """

    floats: Any
    gaps: Any
    exact: Callable[[int], Fraction]
    remarks: tuple[str, ...] = ()
    doubt: Doubt | None = None

    def take(self, rows: Any) -> Numbers:
        if len(rows) == len(self.floats):
            return self
        return Numbers(self.floats[rows], self.gaps[rows], lambda at: self.exact(rows[at]), self.remarks)

    def merge(self, rows: Any, own: Numbers) -> Numbers:
        """Return these numbers with `own` in place of those at the ascending indexes `rows`."""
        floats = self.floats.copy()
        gaps = self.gaps.copy()
        floats[rows] = own.floats
        gaps[rows] = own.gaps

        def read_exactly(at: int) -> Fraction:
            place = int(np.searchsorted(rows, at))
            return own.exact(place) if place < len(rows) and rows[place] == at else self.exact(at)

        return replace(own, floats=floats, gaps=gaps, exact=read_exactly)

    def with_zeros(self) -> Numbers:
        floats = np.where(self.gaps, 0, self.floats)
        return replace(self, floats=floats, exact=lambda at: Fraction() if self.gaps[at] else self.exact(at))


def array_of(values: Any) -> Any:
    """Convert values to an array, without losing a mask or coercing a mixed list as `np.asarray` alone would."""
    if hasattr(values, "filled") or (hasattr(values, "isna") and values.ndim == 1 and values.hasnans):
        values = values.tolist()
    return np.asarray(values, dtype=None if hasattr(values, "__array__") else object)


def numbers_in(flat: Any) -> Numbers:
    """Read a flat array as numbers. The exact value of a float is the decimal that Python prints for it."""
    if flat.dtype.kind in "biuf":
        floats = np.ma.filled(flat if flat.dtype.kind == "f" else flat.astype(float), np.nan)
        gaps = np.isnan(floats)
        floats = np.where(np.isinf(floats), np.nan, floats)
    else:
        floats = np.array([_float_of(cell) for cell in flat], float)
        gaps = np.isnan(floats)
        gaps[gaps] = [is_gap(str(cell)) for cell in flat[gaps]]
    return Numbers(floats, gaps, lambda at: _fraction_of(flat[at]))


def _fraction_of(cell: Any) -> Fraction:
    return Fraction(int(cell)) if isinstance(cell, int | np.integer | np.bool_) else Fraction(str(cell))


def _float_of(cell: Any) -> float:
    if isinstance(cell, int | Fraction):
        return float(max(-1e300, min(cell, 1e300)))
    if isinstance(cell, np.integer | np.bool_) and not isinstance(cell, np.timedelta64):
        return float(cell)
    return float(str(cell)) if isinstance(cell, float | np.floating | Decimal) and math.isfinite(cell) else math.nan
