"""Tables of secret numbers, from CSV, workbooks, Parquet, numpy and pandas. Names never leave this machine.

A `source` has the cells. `csv_source` finds them by `encoding`, `dialect`, `grid`, `header` and `body`, and reads them
with `text_numbers`. `data_table` leaves out gaps and `totals`, and `fixed_point` makes whole numbers of the rest.
"""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Unpack

from quorate.products.shares.client.tables.data_table import DataTable, Stated, aligned
from quorate.products.shares.client.tables.file_kinds import source_of
from quorate.products.shares.client.tables.fixed_point import Column, column_of
from quorate.products.shares.client.tables.limits import FILE_BYTES_MAX
from quorate.products.shares.client.tables.options import TEXT_OPTIONS, LayoutKeywords, options_of
from quorate.products.shares.client.tables.source import ArraySource, folded

__all__ = ["FILE_BYTES_MAX", "Column", "DataTable", "aligned", "column_of", "folded", "table"]


def table(
    source: Any,
    columns: Sequence[str] | None = None,
    *,
    places: int | Mapping[str, int] | None = None,
    ranges: Stated | None = None,
    categories: Stated | None = None,
    decimal: str | None = "",
    **reading: Unpack[LayoutKeywords],
) -> DataTable:
    """A table from the path of a CSV, xlsx or Parquet file, a DataFrame, a dict of columns, or an array.

    `columns` chooses columns and checks them at once; for an array it names them. `places` says how many decimal places
    to keep, for all columns or by name (default: all, up to about 12 digits). `ranges` has (lowest, highest) by name
    (default: the next power of two). `categories` lists the texts of a column.

    `decimal`, `separator`, `header_row`, `encoding`, `sheet` and `quotes` replace the guesses about a file, which the
    table's `reading` tells. `missing` is "drop", "drop-text" or "zero", and `totals` is "keep" or "drop".

    Operators see the number of rows and the ranges. Any two of them together could read the whole table.
    Raises BadTable with the row and the column.
    """
    options = options_of({**reading, "decimal": decimal})
    columns = [columns] if isinstance(columns, str) else columns
    if isinstance(source, str | os.PathLike):
        found = DataTable(source_of(Path(source), options), Path(source).name, columns, options)
    else:
        options.refuse("a table in memory", *TEXT_OPTIONS)
        found = DataTable(ArraySource(source, columns), "the table", columns, options)
    found.state(places, ranges or {}, categories or {})
    if columns is not None:
        found.use(found)
        list(found.values())
    return found
