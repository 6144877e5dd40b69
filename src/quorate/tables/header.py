"""Finds the rows that name the columns, below any titles and preamble."""

from __future__ import annotations

import re
from collections import Counter
from itertools import pairwise
from typing import Any, NamedTuple

import numpy as np

from quorate.errors import BadTable
from quorate.tables.doubts import Choice, UnclearTable
from quorate.tables.grid import Grid
from quorate.tables.spelling import Kind

SAMPLE_ROWS = 60
SAMPLE_CELLS = 20_000
HEADER_ROWS_MAX = 8
YEAR = re.compile(r"(1[6-9]|2[01])\d\d(\.0|[^\d.,].*)?")
DATE = re.compile(r"\d{4}-\d\d-\d\d")
UNIT = re.compile(
    r"[\[(].*[\])]|in .*|[%‰€$£]|°.|[kcm]?[gm]|[kMG]Wh?|EUR|USD|CHF|GBP|years|number|percent|Anzahl|#\w.*"
)


class Header(NamedTuple):
    """The rows that name the columns.

    `rows` are grid indexes, and the data begins at index `end`. `numeric` lists the columns with mostly numbers.
    """

    rows: list[int]
    end: int
    numeric: list[int]
    doubt: BadTable | None = None
    """The error to raise if the header has numbers and so may be data, unless the user confirms the header."""


def header_of(grid: Grid, name: str, stated: int | None, is_skipped: Any = False) -> Header:
    filled = np.flatnonzero(~(grid.is_blank | is_skipped))
    if not len(filled):
        raise BadTable("the table is empty", field=name, fix="pass a table with at least one row of data")
    if stated and (stated > grid.height or grid.is_blank[stated - 1]):
        raise BadTable(f"the specified header row {stated} is empty", field=name, fix="pass another --header-row")
    filled = filled[np.searchsorted(filled, (stated or 1) - 1) :]
    count = max(HEADER_ROWS_MAX, min(SAMPLE_ROWS, SAMPLE_CELLS // len(grid.columns)))
    sample = sorted({*filled[:count].tolist(), *filled[:: max(1, 2 * len(filled) // count)].tolist()})
    if not sample:
        raise BadTable("the selection leaves no row of data", field=name, fix="skip fewer rows")
    numeric = _numeric_columns(grid, sample)
    if stated == 0:
        return Header([], 0, numeric)
    top, doubt = (stated - 1, None) if stated else _first_row(grid, filled[:2000].tolist(), sample, numeric, name)
    if doubt and Kind.TEXT not in grid.kinds(top):
        raise doubt
    rows = [top]
    for at in filled[np.searchsorted(filled, top) + 1 : -1][: 0 if doubt else HEADER_ROWS_MAX].tolist():
        continues = _continues(grid, rows[-1], at, numeric, bool(stated))
        if continues is None and not stated:
            choices = [offer_header(top + 1, "read them as data"), offer_header(at + 1, "name the columns by them")]
            raise UnclearTable(
                "the numbers in this row may be years, so it could be either a header or data",
                field=f"row {at + 1} of {name}",
                choices=choices,
            )
        if not continues:
            break
        rows.append(at)
    return Header(rows, rows[-1] + 1, numeric, doubt)


def offer_header(number: int, meaning: str) -> Choice:
    """Return the choice that makes this row the header."""
    return Choice({"header_row": str(number)}, meaning)


def has_years(grid: Grid, at: int, columns: list[int]) -> bool:
    """Return whether these cells are years, recent or close to one another, above cells that are not."""
    row = grid.row(at)
    below = grid.row(at + 1)
    if len(columns) < 2 or not all(YEAR.fullmatch(row[one]) and not YEAR.fullmatch(below[one]) for one in columns):
        return False
    years = sorted({int(row[one][:4]) for one in columns})
    return 1900 <= years[0] <= years[-1] < 2100 or (len(years) > 2 and np.diff(years).max() <= 50)


def names_of(grid: Grid, header: Header) -> list[list[str]]:
    """Return for each column its name, followed by its aliases. An empty column has the name ''."""
    rows = [grid.row(at) for at in header.rows]
    if not rows:
        return [[str(number), f"column {number}"] for number in range(1, len(grid.columns) + 1)]
    above = [grid.row(at) for at in np.flatnonzero(~grid.is_blank[: header.rows[0]])[-3:]]
    above = [["", *row[1:]] for row in above if sum(map(bool, row[1:])) > 1]
    own = [list(filter(None, cells)) for cells in zip(*above, *rows, strict=True)]
    if _has_duplicates([" ".join(filter(None, cells)) for cells in zip(*rows, strict=True)]):
        rows = above[-1:] + rows
    for row in rows[:-1]:  # a merged cell has its text in the first of its columns
        for at in range(1, len(row)):
            row[at] = row[at] or (row[at - 1] if rows[-1][at] else "")
    joined = [" ".join(filter(None, cells)) for cells in zip(*rows, strict=True)]
    return [
        [whole, *parts, " ".join(parts), whole.lstrip("# "), f"column {number}"]
        for number, (whole, parts) in enumerate(zip(joined, own, strict=True), 1)
    ]


def _has_duplicates(row: list[str]) -> bool:
    return any(cell and count > 1 for cell, count in Counter(row).items())


def _count_filled(grid: Grid, at: int) -> int:
    return len(grid.columns) - grid.kinds(at).count(Kind.EMPTY)


def _data_rows(grid: Grid, sample: list[int]) -> list[int]:
    """Return the sampled rows that have numbers, except those with few cells, which belong to a preamble."""
    rows = [at for at in sample if Kind.NUMBER in grid.kinds(at)] or sample
    widest = sorted(_count_filled(grid, at) for at in rows)[-2 if len(rows) > 3 else -1]
    return [at for at in rows if 3 * _count_filled(grid, at) > 2 * widest]


def _numeric_columns(grid: Grid, sample: list[int]) -> list[int]:
    columns = zip(*map(grid.kinds, _data_rows(grid, sample)), strict=True)
    return [at for at, kinds in enumerate(columns) if kinds.count(Kind.NUMBER) >= max(1, kinds.count(Kind.TEXT))]


def _first_row(
    grid: Grid, rows: list[int], sample: list[int], numeric: list[int], name: str
) -> tuple[int, BadTable | None]:
    data = _data_rows(grid, sample)
    usual = sorted(_count_filled(grid, at) for at in data)[(len(data) - 1) // 2]
    pairs = pairwise(rows)
    top = next((at for at, below in pairs if not _is_title(grid, at, below, usual, numeric)), rows[0])
    if not _is_data(grid, top, data, numeric):
        return top, None
    # This row looks like data, so the header may be a row above it that was skipped for its empty cells.
    for at in reversed(rows[: rows.index(top)]):
        if any(grid.row(at)[1:]) and not _is_data(grid, at, data, numeric):
            return at, None
    message = (
        "the header row contains numbers, so it may be data"
        if Kind.TEXT in grid.kinds(top)
        else "the header row contains only numbers, so it may be data"
    )
    later = (at for at in sample if top < at < data[-1] and set(grid.kinds(at)) == {Kind.TEXT})
    number = next(later, top) + 1
    choices = [offer_header(number, "name the columns by that row"), offer_header(0, "number them 1, 2, ...")]
    return top, UnclearTable(message, field=f"row {top + 1} of {name}", choices=choices)


def _is_title(grid: Grid, at: int, below: int, usual: int, numeric: list[int]) -> bool:
    row = grid.row(at)
    count = _count_filled(grid, at)
    if 2 * count <= usual and not (not row[0] and numeric and row[numeric[-1]]):
        return True
    if row[0].endswith(":") and count <= 2 < usual:
        return True
    if grid.row(below)[0].startswith("# ") and row[0].startswith("#"):
        return True
    if count <= 2 < usual and row[0] and _count_filled(grid, below) <= 2 and not grid.row(below)[-1] and not row[-1]:
        return True
    kinds = grid.kinds(below)
    cells = [grid.columns[column][below].strip() for column in numeric]
    has_words = any(kinds[column] is Kind.TEXT for column in numeric) and Kind.NUMBER not in kinds
    if not (has_words or (len(cells) > 1 and _are_years(cells))):
        return False
    if _count_filled(grid, below) < min(count, usual) and not row[0].startswith("#"):
        return False
    if len(row) == 1:
        return Kind.NUMBER not in grid.kinds(at) and (below > at + 1 or " " in row[0])
    is_sentence = grid.columns[1][at].startswith(" ") and not grid.columns[1][below].startswith(" ")
    is_short = bool(row[0]) and count < _count_filled(grid, below) and bool(grid.row(below)[0]) and not any(row[count:])
    return is_sentence or is_short or below > at + 1 or row[0].startswith("#")


def _are_years(cells: list[str]) -> bool:
    return bool(cells) and all(YEAR.fullmatch(cell) for cell in cells)


def _is_data(grid: Grid, at: int, data: list[int], numeric: list[int]) -> bool:
    row = grid.row(at)
    kinds = grid.kinds(at)
    columns = [column for column in numeric if kinds[column] is Kind.NUMBER]
    if not columns or any(kinds[column] is Kind.TEXT for column in numeric):
        return False
    cells = [row[column] for column in columns]
    others = [grid.row(other) for other in data if other > at][:5]
    if not row[0] and all(other[0] for other in others):
        return False
    if _are_years(cells):
        return bool(others) and all(_are_years([other[column] for column in columns]) for other in others)
    counts_up = len(cells) > 2 and cells[0] in "01" and cells == [str(int(cells[0]) + n) for n in range(len(cells))]
    return not (counts_up and kinds[0] is Kind.TEXT)


def _are_column_numbers(row: list[str]) -> bool:
    """Return whether the row numbers the columns 1, 2, 3 and so on. Label columns may be unnumbered."""
    cells = [cell.strip("()") for cell in row if cell]
    is_long = len(cells) == len(row) > 2 or (len(cells) > 3 and not row[0])
    return is_long and cells == [str(number + 1) for number in range(len(cells))]


def _continues(grid: Grid, above: int, at: int, numeric: list[int], is_stated: bool) -> bool | None:
    """Return whether a row continues the header with names or units, or None if the user must decide.

    A row that merely has words instead of numbers is data.
    """
    row = grid.row(at)
    upper = grid.row(above)
    kinds = grid.kinds(at)
    if row == upper:
        return False
    if all(re.fullmatch(r":?[-=]{3,}:?|", cell) for cell in row):
        return True
    has_labels = 0 not in numeric or len(row) > max(3, len(numeric))
    if has_labels and _are_column_numbers(row):
        return True
    cells = [row[column] for column in numeric if row[column]]
    numbers = [row[column] for column in numeric if kinds[column] is Kind.NUMBER]
    words = [row[column] for column in numeric if kinds[column] is Kind.TEXT or row[column] in ("%", "€", "$", "£")]
    has_no_label = not row[0] and (0 not in numeric or not (numbers or any(row[:2])))
    names = [upper[column] for column in numeric if column]
    is_open = _has_duplicates(names) or not all(names)
    if (has_no_label or is_open) and has_years(grid, at, [one for one in numeric if kinds[one] is Kind.NUMBER]):
        has_own_label = bool(upper[0]) and row[0] not in ("", upper[0])
        return True if is_open and not (has_own_label and all(names)) else None
    if numbers:
        is_scale = all(re.fullmatch(r"(1[ .,']?|')000\D*", cell) for cell in numbers)
        return is_scale and bool(words) and (not row[0] or len(set(words)) > 1)
    if not words or 2 * len(words) < len(cells) or any(word[0] in "<>" for word in words if not is_open):
        return False
    are_names = not is_stated and len(set(words)) > max(3, 0.8 * len(numeric))  # e.g. a translated header
    if not is_stated and row[0].isalpha():  # in a time series, data rows begin with a date, so this row is no data
        below = (one for one in range(at + 1, min(at + 3, grid.height)) if Kind.NUMBER in grid.kinds(one))
        are_names |= bool(DATE.match(grid.row(next(below, at))[0]))
    return has_no_label or is_open or are_names or any(UNIT.fullmatch(word) for word in words)
