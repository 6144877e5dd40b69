"""Selects the data rows below a header, without empty rows, repeated headers, comments or footnotes.

A row that may be data is kept. If it has no number, it counts as a missing value, which the user must decide on.
"""

from __future__ import annotations

import re
from typing import Any, NamedTuple

import numpy as np

from quorate.tables.dialect import Dialect
from quorate.tables.doubts import Choice, UnclearTable
from quorate.tables.grid import Grid
from quorate.tables.header import SAMPLE_ROWS, Header, has_years, header_of, offer_header
from quorate.tables.options import ReadingOptions, RowRange
from quorate.tables.selection import mark_rows, offer_skipping
from quorate.tables.spelling import Kind, kind_of
from quorate.tables.text_column import column_with

FOOTER_ROWS_MAX = 1000
NOTE_WORD = re.compile(
    r"[※注]|資料|出典|(sources?|(foot)?notes?|quellen?|stand|fuente|fonte|notas?|bron|källa|kilde|lähde|źródło|zdroj"
    r"|источник|copyright|generated|exported|printed|created|last update|end of)\b",
    re.IGNORECASE,
)
NOTE = re.compile(
    r"[*#©†¹²³(\[]|[-_=`]{3}|\w\)|\d \w|[^:]*[^\d:]:|.* = |(\S+ ){5}|\d+ (rows|records)|" + NOTE_WORD.pattern,
    re.IGNORECASE,
)
# options that an error offers
BY_NUMBER = Choice({"header_row": "0", "missing": "drop-text"}, "read all rows, and number the columns 1, 2, ...")


class Body(NamedTuple):
    """The data rows below a header. `rows` are grid indexes, and `skipped` maps a reason to the rows left out for
    it."""

    rows: Any
    skipped: dict[str, Any]


def find_header(grid: Grid, name: str, options: ReadingOptions) -> Header:
    """Find the header among the rows that are not skipped. Rows that the `rows` option selects are never part of it."""
    numbers = np.arange(1, grid.height + 1)
    is_skipped = mark_rows(options.skip_rows, numbers)
    header = header_of(grid, name, options.header_row, is_skipped)
    named = np.flatnonzero(mark_rows(options.rows, numbers) & ~is_skipped & ~grid.is_blank)
    if not (len(named) and header.rows) or named[0] >= header.end:
        return header
    if rows := [at for at in header.rows if at < named[0]]:
        return header._replace(rows=rows, end=rows[-1] + 1)
    below = [one._replace(first=max(one.first, header.end + 1)) for one in options.rows]
    listed = ",".join(str(one) for one in below if one.last is None or one.last >= one.first)
    choices = [Choice({"rows": listed}, "start below the header")] if listed else []
    message = f"the row is named as data, but the header is in row {header.rows[0] + 1}"
    choices.append(offer_header(0, "read it as data, and number the columns 1, 2, ..."))
    raise UnclearTable(message, field=f"row {named[0] + 1} of {name}", choices=choices)


def body_of(grid: Grid, header: Header, name: str, options: ReadingOptions) -> Body:
    is_data = ~grid.is_blank
    is_data[: header.end] = False
    skipped = {}

    def skip(what: str, rows: Any) -> None:
        skipped[what] = np.array([at for at in rows if is_data[at]], int)
        is_data[skipped[what]] = False

    skip("repeated header", sorted(at for row in header.rows for at in _copies(grid, row)))
    is_wanted = mark_wanted(grid, options)
    if header.rows and (second := _second_header(grid, header, is_data & (is_wanted | bool(options.rows)))):
        # Selected rows below a second header would be read with the column names of the first header.
        is_settled = options.rows and (is_wanted[second] or not is_wanted[second:].any())
        if options.header_row is None and not is_settled:
            first = "read the named rows by the first header" if options.rows else "read the first table"
            choices = [offer_header(header.rows[0] + 1, first), offer_header(second + 1, "read the second table")]
            if not options.rows:
                choices = [offer_skipping(options, [second + 1], "read both as one"), *choices, BY_NUMBER]
            message = f"a second table begins in this row: {show_row(grid, second)}"
            raise UnclearTable(message, field=f"row {second + 1} of {name}", choices=choices)
        skip("other tables", () if options.rows else range(second, grid.height))
    skip("notes", () if options.rows else sorted({*_footer(grid, header, np.flatnonzero(is_data)), *_comments(grid)}))
    if header.rows and not options.rows and (changed := _changed_header(grid, header.rows[-1], is_data & is_wanted)):
        choices = [
            offer_skipping(options, [changed + 1], "read all rows by the first header"),
            offer_skipping(options, RowRange(changed + 1, None), "read the rows above it"),
            offer_header(changed + 1, "read the rows below it"),
        ]
        message = f"the header is repeated with different column names: {show_row(grid, changed)}"
        raise UnclearTable(message, field=f"row {changed + 1} of {name}", choices=choices)
    rows = np.flatnonzero(is_data)
    if len(grid.columns) == 1 and len(rows):  # in a one-column table, an empty row is a missing value
        is_data[rows[0] : rows[-1]] |= grid.is_blank[rows[0] : rows[-1]]
    return Body(np.flatnonzero(is_data), skipped)


def mark_wanted(grid: Grid, options: ReadingOptions) -> Any:
    """Return a mask of the grid rows that the options `rows` and `skip_rows` keep."""
    numbers = np.arange(1, grid.height + 1)
    return mark_rows(options.rows or [RowRange(1, None)], numbers) & ~mark_rows(options.skip_rows, numbers)


def show_row(grid: Grid, at: int) -> str:
    return repr(" | ".join(filter(None, grid.row(at)))[:80])


def split_quoted_rows(grid: Grid, header: Header, separator: str, options: ReadingOptions) -> tuple[Grid, list[int]]:
    """Split the rows that a spreadsheet saved as one quoted cell, and return the new grid and their indexes.

    Without the split, such rows would be mistaken for missing values or notes.
    """
    split = {}
    width = grid.widths[header.rows or slice(None)].max()
    is_lone = (grid.widths == 1) & mark_wanted(grid, options)
    lone = np.flatnonzero(is_lone[header.end :]) + header.end if width > 1 and separator != " " else []
    for at, cell in zip(lone, grid.columns[0].take(lone) if len(lone) else (), strict=True):
        cells = re.split(f"{re.escape(separator)}(?! )", cell)
        is_row = len(cells) >= width and not (NOTE_WORD if width > 2 else NOTE).match(cell)
        if is_row and Kind.NUMBER in map(kind_of, cells) and kind_of(cell) is not Kind.NUMBER:
            split[int(at)] = next(Dialect(separator, True).rows(cell), [])
    if not split:
        return grid, []
    columns = [list(column) for column in grid.columns]
    widths = grid.widths.copy()
    for at, cells in split.items():
        widths[at] = len(cells)
        for column, cell in zip(columns, cells, strict=False):
            column[at] = cell
    return Grid(list(map(column_with, columns)), widths), list(split)


def _changed_header(grid: Grid, top: int, is_data: Any) -> int | None:
    """Find a row that repeats most of the header's names, or has other years, as happens in concatenated exports."""
    names = grid.row(top)
    words = [column[top] for column in grid.columns if any(map(str.isalpha, column[top]))]
    has_name = np.any([column.among(words) for column in grid.columns[:2]], axis=0)
    for at in np.flatnonzero((has_name & is_data)[:-1])[:SAMPLE_ROWS].tolist():
        row = grid.row(at)
        if row[1:] == names[1:]:  # the first cell may name a section
            continue
        cells = set(filter(None, row))
        figures = [one for one, cell in enumerate(row) if re.fullmatch(r"[\W\d]+", cell)]
        if has_years(grid, at, figures) if figures else 2 * len(cells & set(names)) > max(2, len(cells)):
            return int(at)
    return None


def _copies(grid: Grid, row: int) -> Any:
    same = np.ones(grid.height, bool)
    for column in grid.columns:
        same &= column.equals(row)
        if np.count_nonzero(same) == 1:
            break
    # In a one-column table, a data cell may equal a header that is not plain text.
    return np.flatnonzero(same) if len(grid.columns) > 1 or grid.kinds(row) == [Kind.TEXT] else []


def _comments(grid: Grid) -> list[int]:
    first = grid.columns[0]
    if not (first.data == ord("#")).any():
        return []
    return [at for at in np.flatnonzero(first.matches("^#+( |$)")).tolist() if Kind.NUMBER not in grid.kinds(at)]


def _second_header(grid: Grid, header: Header, is_data: Any) -> int | None:
    """Return the index of a row of names that closely follows an empty row and has numbers below it, or None."""
    columns = [column for column in header.numeric if column]
    first = int(np.argmax(is_data))
    starts = np.flatnonzero(grid.is_blank[first:-1] & ~grid.is_blank[first + 1 :]) + first + 1
    for start in starts[:FOOTER_ROWS_MAX].tolist():
        at = next((at for at in range(start, min(start + 4, grid.height - 1)) if any(grid.row(at)[1:])), None)
        if at is None or not is_data[at] or Kind.NUMBER not in grid.kinds(at + 1)[1:]:
            continue
        row = grid.row(at)
        kinds = grid.kinds(at)
        numbers = [column for column, kind in enumerate(kinds) if kind is Kind.NUMBER]
        if not numbers and any(kinds[one] is Kind.TEXT and grid.kinds(at + 1)[one] is Kind.NUMBER for one in columns):
            return at
        if not numbers and Kind.TEXT in (kinds[one] for one in columns) and not NOTE.match(row[0]):
            return at
        if has_years(grid, at, numbers):
            return at
    return None


def _footer(grid: Grid, header: Header, rows: Any) -> list[int]:
    """Return the footer rows: among the last rows without numbers, all from the first note onwards."""
    tail = rows[1:][-FOOTER_ROWS_MAX:].tolist()
    start = grid.height
    columns = [column for column in header.numeric if column] or header.numeric
    for at in reversed(tail):
        cells = list(filter(None, grid.row(at)))
        kinds = grid.kinds(at)
        is_short = grid.widths[at] < grid.widths[rows[0]]
        is_note = bool(NOTE.match(cells[0]))
        if any(kinds[column] is Kind.NUMBER for column in columns):
            # A note such as "Source: Census, 2021" is split at its comma, so it seems to have a number.
            if not (NOTE_WORD.match(cells[0]) and ":" in cells[0] and _is_cut_sentence(grid, at, rows[0])):
                break
        elif not is_short and len(cells) > 2 and not _is_cut_sentence(grid, at, rows[0]):
            break
        if not header.numeric and not is_short:
            break
        is_thin = is_short or len(cells) == 1 or ":" in cells[0] or _is_cut_sentence(grid, at, rows[0])
        is_apart = grid.is_blank[at - 1] and not grid.is_blank[rows[0] + 1] and len(grid.columns) > 1
        is_prose = (is_short or 0 in header.numeric) and len(cells) == 1 < len(grid.columns) and " " in cells[0]
        if kinds[0] is Kind.NUMBER or kinds == [Kind.GAP]:
            continue
        if is_thin and (is_note or is_prose or (is_apart and (is_short or " " in cells[0] or start < grid.height))):
            start = at
    return [at for at in tail if at >= start]


def _is_cut_sentence(grid: Grid, at: int, usual: int) -> bool:
    return any(column[at].startswith(" ") and not column[usual].startswith(" ") for column in grid.columns[1:2]) or (
        grid.widths[at] != grid.widths[usual]
    )
