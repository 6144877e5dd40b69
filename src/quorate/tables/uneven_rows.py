"""Stops at rows with more or fewer cells than the header, and offers only options that leave cells in their columns."""

from __future__ import annotations

from typing import Any

import numpy as np

from quorate.tables.body import BY_NUMBER, show_row
from quorate.tables.doubts import Choice, UnclearTable
from quorate.tables.grid import Grid
from quorate.tables.header import SAMPLE_ROWS, Header
from quorate.tables.options import ReadingOptions
from quorate.tables.selection import offer_skipping_few
from quorate.tables.spelling import Kind

REPAIR = "save the table with one tab or comma between all cells, including empty ones"
_IGNORE_REMARKS = Choice({"uneven": "keep"}, "ignore the text after the last column")
_DROP_LAST = Choice({"missing": "drop"}, "treat the last cells as missing")


class UnevenRows:
    """Compares the lengths of these rows with that of the header, or without a header with their usual length."""

    def __init__(self, grid: Grid, header: Header, rows: Any, separator: str) -> None:
        self._grid = grid
        self._numeric = header.numeric
        self._rows = rows
        self._has_spaces = separator == " "
        self._widths = grid.widths[rows]
        named = header.rows or [rows[np.argsort(self._widths)[len(rows) // 2]]]
        self._width = int(grid.widths[named].max())
        self._names = grid.row(named[0])
        self._needed = max((at for at, cell in enumerate(self._names, 1) if cell), default=0)
        self._short = rows[self._widths < self._needed]
        self._long = self._find_long() if self._widths.max() > self._width else rows[:0]
        self.rows = np.union1d(self._short, self._long)

    def require_none(self, name: str, options: ReadingOptions) -> None:
        """Raise UnclearTable for rows whose numbers may stand in the wrong columns."""
        if len(self._long):
            raise self._refuse_long(name, options)
        if not len(self._short) or (self._widths.max() == self._widths.min() > 1 and len(self._rows) > 2):
            return
        # Some programs never write the empty cells at the end of a row.
        last = self._grid.columns[self._needed - 1].take(self._rows[self._widths >= self._needed])
        is_habit = len(self._short) > 2 and not last.blanks().any()
        shifted = None if is_habit else next(filter(self._fits_next_column, self._short), None)
        if shifted is None and options.missing:
            return
        if shifted is None:
            shifted = next(filter(self._may_lack_inner_cell, self._short), None)
        at = self._short[0] if shifted is None else shifted
        field = f"row {at + 1} of {name}"
        choices = offer_skipping_few(options, self._short + 1, "that are too short")
        if shifted is None:
            said = f"{self._describe_length(at)}, so column {self._names[self._needed - 1]} is missing"
            raise UnclearTable(said, field=field, choices=[_DROP_LAST, *choices])
        said = f"{self._describe_length(at)}, and nothing shows which cell is missing: {show_row(self._grid, at)}"
        raise UnclearTable(said, field=field, choices=choices if self._can_trust_others() else [], repair=REPAIR)

    def _find_long(self) -> Any:
        is_long = np.zeros(len(self._rows), bool)
        # Where the last column may be empty, one separator too many pushes out an empty cell.
        last = self._grid.columns[self._width - 1].take(self._rows).blanks()
        if last.any():
            is_long = (self._widths > max(self._width, np.median(self._widths))) & ~last
        for column in self._grid.columns[self._width :]:
            is_long |= ~column.take(self._rows).blanks()
        return self._rows[is_long]

    def _refuse_long(self, name: str, options: ReadingOptions) -> UnclearTable:
        at = self._long[0]
        # The option applies to every row, so one row that it may shift rules it out. Between spaces, any may.
        are_remarks = not self._has_spaces and not len(self._short) and all(map(self._ends_with_remark, self._long))
        said = self._describe_length(at) + ("" if are_remarks else ", so its cells may be in the wrong columns")
        said += f": {show_row(self._grid, at)}"
        if not options.separator and 5 * np.count_nonzero(self._widths != self._width) > len(self._rows):
            said += " (--separator may be needed)"
        choices = [_IGNORE_REMARKS] if are_remarks else []
        if self._widths.min() == self._widths.max():  # nothing shows which columns lack their names
            choices.append(BY_NUMBER)
        elif are_remarks or self._can_trust_others():
            choices += offer_skipping_few(options, self._long + 1, "that are too long")
        return UnclearTable(
            said, field=f"row {at + 1} of {name}", choices=choices, repair="" if are_remarks else REPAIR
        )

    def _can_trust_others(self) -> bool:
        """Return whether the rows of the header's length have their cells in place, so that the rest can be skipped.

        Between spaces, a further word and an empty cell cancel out, and the header may have the wrong length itself.
        """
        if not self._has_spaces:
            return True
        if 2 * len(self.rows) >= len(self._rows) or (len(self._long) and len(self._short)):
            return False
        has_numbers = all(Kind.NUMBER in self._grid.kinds(at) for at in self.rows[:SAMPLE_ROWS])  # or it is a header
        return has_numbers and all(map(self._has_usual_kinds, np.setdiff1d(self._rows, self.rows)[:SAMPLE_ROWS]))

    def _describe_length(self, at: int) -> str:
        return f"the row has {self._grid.widths[at]} cells and the header has {self._width}"

    def _ends_with_remark(self, at: int) -> bool:
        """Return whether text follows a last column of numbers. A shift would have pushed out a number instead."""
        kinds = self._grid.kinds(at)
        rest = set(kinds[self._width :]) - {Kind.EMPTY}
        has_examples = len(self._long) < len(self._rows) / 2  # the other rows show what the last column holds
        return has_examples and self._width - 1 in self._numeric and rest == {Kind.TEXT} and self._has_usual_kinds(at)

    def _fits_next_column(self, at: int) -> bool:
        """Return whether the last number of a short row would also fit the next column."""
        numbers = [column for column, kind in enumerate(self._grid.kinds(at)) if kind is Kind.NUMBER]
        return bool(numbers) and numbers[-1] + 1 in self._numeric

    def _may_lack_inner_cell(self, at: int) -> bool:
        """Return whether a short row may lack another cell than its last. Between spaces, that leaves no trace."""
        has_number = Kind.NUMBER in self._grid.kinds(at)
        is_unusual = not self._has_usual_kinds(at)
        return (has_number or is_unusual) if self._has_spaces else (has_number and is_unusual)

    def _has_usual_kinds(self, at: int) -> bool:
        kinds = enumerate(self._grid.kinds(at)[: self._width])
        return all(kind is not (Kind.TEXT if column in self._numeric else Kind.NUMBER) for column, kind in kinds)
