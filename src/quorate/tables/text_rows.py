"""Reads a table as rows of text, for a caller that uses every row and must not get another value than was typed."""

from __future__ import annotations

from collections.abc import Collection
from pathlib import Path
from typing import NamedTuple

import numpy as np

from quorate.errors import BadTable, TooLarge
from quorate.tables.csv_source import CsvSource
from quorate.tables.doubts import Choice, UnclearTable
from quorate.tables.file_kinds import source_of
from quorate.tables.options import ReadingOptions
from quorate.tables.selection import mark_rows, offer_skipping
from quorate.tables.source import rows_in_words
from quorate.tables.spelling import STORED


class TextRows(NamedTuple):
    """The cells of each row by its number in a spreadsheet. `form` says how the file was read."""

    columns: list[str]
    rows: dict[int, list[str]]
    form: str


def read_text_rows(path: Path, options: ReadingOptions, rows_max: int, offered: Collection[str]) -> TextRows:
    """Read the rows that are not empty. Raises BadTable if it is unclear which rows are data, and TooLarge.

    An error suggests only the `offered` options.
    """
    try:
        source = source_of(path, options)
    except UnclearTable as error:
        choices = [choice for choice in error.choices if set(choice.options) <= set(offered)]
        if len(choices) == len(error.choices):
            raise
        raise UnclearTable(error.message, field=error.field, choices=choices, repair="correct the row") from None
    if not isinstance(source, CsvSource):
        raise BadTable("a Parquet file does not have its cells as text", field=path.name, fix="save it as CSV")
    _require_no_lost_rows(source, path.name, options)
    numbers = np.asarray(source.rows)
    is_wanted = ~mark_rows(options.skip_rows, numbers)
    if options.rows:
        is_wanted &= mark_rows(options.rows, numbers)
    wanted = np.flatnonzero(is_wanted)
    if len(wanted) > rows_max:
        fix = "select fewer with --rows, and run the command several times"
        raise TooLarge(f"the table has {len(wanted):,} rows", field=path.name, limit=f"{rows_max:,} rows", fix=fix)
    columns = [list(source.cells(index).take(wanted)) for index in range(len(source.names))]
    rows = {}
    for number, *cells in zip(numbers[wanted].tolist(), *columns, strict=True):
        if any(cell.strip() for cell in cells):
            rows[number] = [cell.strip() if source.is_padded else cell.removesuffix(STORED) for cell in cells]
    return TextRows([name.lstrip("# ") for name in source.names], rows, source.form)


def _require_no_lost_rows(source: CsvSource, name: str, options: ReadingOptions) -> None:
    """Raise UnclearTable if the reader has guessed that a row below the first header is no data.

    Those guesses are made for tables of numbers. Here, a wrong one would drop a run.
    """
    first, *others = source.header_rows or [0]
    stated = mark_rows(options.skip_rows, np.array(source.note_rows, int))
    guessed = [number for number, is_stated in zip(source.note_rows, stated, strict=True) if not is_stated]
    if not (doubtful := sorted({*others, *guessed})):
        return
    as_data = {"rows": f"{first + 1}-"} | ({"header_row": str(first)} if first else {})
    choices = [Choice(as_data, "read every row below the header"), offer_skipping(options, doubtful, "leave that out")]
    message = f"{rows_in_words(doubtful)} may be data, or else notes or a part of the header"
    raise UnclearTable(message, field=name, choices=choices)
