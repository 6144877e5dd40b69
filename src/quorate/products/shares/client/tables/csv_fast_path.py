"""The fast way through the usual CSV file: no quotation marks, equal rows, plain numbers. It makes no object for a
cell. It answers None for all else, and `csv_files.py` then takes the careful way."""

from __future__ import annotations

from typing import Any, NamedTuple

import numpy as np

FLOAT_DIGITS = 15
"""A float holds a number with so many digits without loss."""


class CellGrid(NamedTuple):
    """Where each cell starts and ends in `data`, by row and column."""

    data: Any
    starts: Any
    ends: Any

    def numbers(self, column: int, *, points: bool) -> Any:
        """The column as floats, if each cell is digits with maybe a minus and, with `points`, a decimal point."""
        starts, ends = self.starts[:, column].copy(), self.ends[:, column].copy()
        if (longest := (ends - starts).max()) > FLOAT_DIGITS:
            return None
        whole, (digits, dots, places) = np.zeros(len(ends)), np.zeros((3, len(ends)), np.uint8)
        for at in range(longest):
            letter = self.data.take(np.minimum(starts + at, ends))
            digit = letter - ord("0")
            is_digit = digit < 10
            whole *= is_digit * np.uint8(9) + 1
            whole += digit * is_digit
            digits += is_digit
            places += is_digit * dots
            dots += letter == ord(".")
        minus = self.data.take(starts) == ord("-")
        if not np.all((digits + dots + minus == ends - starts) & (digits > 0) & (dots <= points)):
            return None
        return np.where(minus, -whole, whole) / (10 ** np.arange(FLOAT_DIGITS)).take(places)


def grid_of(lines: str, separator: str, width: int) -> CellGrid | None:
    """Each line must have `width` cells, and something in the first one."""
    if '"' in lines:
        return None
    data = np.frombuffer(f"{lines}\n".encode(), np.uint8)
    breaks = data == ord("\n")
    ends = np.flatnonzero(breaks | (data == ord(separator)))
    if len(ends) != width * np.count_nonzero(breaks) or not breaks[ends[width - 1 :: width]].all():
        return None
    starts = np.zeros_like(ends)
    np.add(ends[:-1], 1, out=starts[1:])
    if np.any((starts[::width] == ends[::width]) | (data[starts[::width]] == ord(" "))):
        return None
    return CellGrid(data, starts.reshape(-1, width), ends.reshape(-1, width))
