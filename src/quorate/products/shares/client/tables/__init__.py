"""Tables of secret numbers, from CSV, Parquet, numpy and pandas. Names and categories never leave this machine."""

from __future__ import annotations

import difflib
import os
import unicodedata
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

from quorate.client.drafting.input_sources import content_of
from quorate.errors import BadTable, InvalidField, MissingExtra
from quorate.model.units import MIB
from quorate.products.shares.client.tables.csv_files import Sheet
from quorate.products.shares.client.tables.fixed_point import (
    Column,
    array_of,
    categories_of,
    column_of,
    require_present,
)

__all__ = ["Column", "DataTable", "column_of", "folded", "table"]

FILE_BYTES_MAX = 256 * MIB
Stated = Mapping[str, Sequence[Any]]
PARQUET_MAGIC = b"PAR1"


class _Arrays:
    """Columns that are in memory already. Their rows count from 0, as in numpy."""

    def __init__(self, named: Sequence[tuple[Any, Any]]) -> None:
        self.names = [str(name) for name, _ in named]
        self._arrays = [array_of(cells) for _, cells in named]
        self.rows = range(self._arrays[0].size if named else 0)
        for name, array in zip(self.names, self._arrays, strict=True):
            if array.shape != (len(self.rows),):
                raise BadTable(f"has the shape {array.shape}", field=f"column {name}", fix="give lists of equal length")

    def cells(self, index: int) -> Any:
        return self._arrays[index]

    numbers = cells


class DataTable(Mapping[str, Column]):
    """Columns by name; `table` makes it. A column is read when it is first used, so the others may hold anything."""

    def __init__(self, source: Sheet | _Arrays, name: str, columns: Sequence[str] | None = None) -> None:
        self.name = name
        self.rows = len(source.rows)
        self._source = source
        self._names = [title for title in source.names if title]
        self._read: dict[str, Column] = {}
        self._places: int | None = None
        if not self.rows:
            raise BadTable("has no rows", field=name, fix="give at least one")
        if columns is not None:
            self._names = [self.title(column) for column in columns]

    def __iter__(self) -> Iterator[str]:
        return iter(self._names)

    def __len__(self) -> int:
        return len(self._names)

    def __contains__(self, name: object) -> bool:
        return name in self._names

    def __getitem__(self, name: str | list[str]) -> Column:
        if isinstance(name, list):
            fix = "pass the whole table, and choose the columns in your function; or use qs.table(..., columns=[...])"
            raise BadTable("gives one column at a time outside a program", field=self.name, fix=fix)
        title = self.title(name)
        return self._read.get(title) or self._read_column(title, self._places)

    def __repr__(self) -> str:
        return f"{self.name}: {self.visible}"

    @property
    def visible(self) -> str:
        """What operators see of the columns that were read so far, except for the names."""
        return "; ".join((f"{self.rows:,} row{'s' if self.rows > 1 else ''}", *map(str, self._read.values())))

    def titles(self, name: str) -> list[str]:
        """The columns that `name` can mean. Upper and lower case matter only if both occur."""
        return [name] if name in self else [title for title in self if folded(title) == folded(name)]

    def title(self, name: str) -> str:
        """The column's name as the header spells it."""
        found = self.titles(name)
        if not found:
            near = difflib.get_close_matches(str(name), self._names, 1)
            fix = f"did you mean {near[0]}?" if near else f"choose among {', '.join(self)[:200]}"
            raise BadTable(f"has no column {name!r}", field=self.name, fix=fix)
        if len(found) > 1 or self._source.names.count(found[0]) > 1:
            raise BadTable(f"has two columns named {name!r}", field=self.name, fix="rename one")
        return found[0]

    def texts(self, name: str) -> list[str]:
        """The cells of a column as plain text. None may be missing."""
        cells = self._source.cells(self._source.names.index(self.title(name)))
        for at, cell in enumerate(cells):
            require_present(cell, self.place(name, at))
        return [str(cell).strip() for cell in cells]

    def place(self, name: str, at: int) -> str:
        return f"row {self._source.rows[at]} of {self.name}, column {name}"

    def state(self, places: int | Mapping[str, int] | None, ranges: Stated, categories: Stated) -> None:
        """Reads the columns for which something is stated."""
        self._places, each = (self._places, places) if isinstance(places, Mapping) else (places, {})
        digits, ends = self._titled(each, "places"), self._titled(ranges, "ranges")
        listed = self._titled(categories, "categories")
        for title in {**digits, **ends, **listed}:
            if title in listed and (title in digits or title in ends):
                raise InvalidField(f"{title} has categories", field="range", fix="state no range or places for it")
            self._read_column(title, digits.get(title, self._places), ends.get(title), listed.get(title))

    def _titled(self, stated: object, option: str) -> dict[str, Any]:
        if not isinstance(stated, Mapping):
            raise InvalidField("names no column", field=option, fix=f"{option}={{'name': ...}}")
        return {self.title(name): value for name, value in stated.items()}

    def _read_column(self, title: str, places: int | None, within: Any = None, listed: Any = None) -> Column:
        index, where = self._source.names.index(title), lambda at: self.place(title, at)
        if listed is None:
            self._read[title] = column_of(self._source.numbers(index), title, places, within, where)
        else:
            self._read[title] = categories_of(self._source.cells(index), title, listed, where)
        return self._read[title]


def table(
    source: Any,
    columns: Sequence[str] | None = None,
    *,
    places: int | Mapping[str, int] | None = None,
    ranges: Stated | None = None,
    categories: Stated | None = None,
    decimal: str = "",
) -> DataTable:
    """A table from the path of a CSV or Parquet file, a DataFrame, a dict of columns, or an array.

    `columns` chooses columns and checks them at once; for an array it names them. `places` says how many decimal places
    to keep, for all columns or by name (default: as many as there are, up to 9). `ranges` has (lowest, highest) by name
    (default: the next power of two). `categories` lists the texts of a column. `decimal` is the decimal mark of a CSV
    file, if the file does not show it.

    Operators see the number of rows and the ranges. Any two of them together could read the whole table.
    Raises BadTable with the row and the column.
    """
    if decimal not in ("", ".", ","):
        raise InvalidField(repr(decimal), field="decimal", fix="give . or ,")
    columns = [columns] if isinstance(columns, str) else columns
    if isinstance(source, str | os.PathLike):
        data, name = content_of(Path(source), "table", FILE_BYTES_MAX), Path(source).name
        is_parquet = data.startswith(PARQUET_MAGIC) and b"\0" in data
        found = DataTable(
            _Arrays(_parquet_columns(data, name)) if is_parquet else Sheet(data, name, decimal), name, columns
        )
    else:
        found = DataTable(_Arrays(_named(source, columns)), "the table", columns)
    found.state(places, ranges or {}, categories or {})
    if columns is not None:
        list(found.values())
    return found


def _named(source: Any, columns: Sequence[str] | None) -> list[tuple[Any, Any]]:
    source = source.to_frame() if hasattr(source, "to_frame") else source
    if hasattr(source, "items"):
        return list(source.items())
    array = array_of(source)
    if array.dtype.names:
        return [(name, array[name]) for name in array.dtype.names]
    array = array[:, None] if array.ndim == 1 else array
    if array.ndim != 2 or (columns is not None and len(columns) != array.shape[1]):
        fix = "give rows of equal length, and one name for each column"
        raise BadTable(f"has the shape {array.shape}", field="the table", fix=fix)
    return list(zip(range(array.shape[1]) if columns is None else columns, array.T, strict=True))


def folded(name: object) -> str:
    return unicodedata.normalize("NFKC", str(name)).casefold()


def _parquet_columns(data: bytes, name: str) -> list[tuple[str, Any]]:
    try:
        import pyarrow
        import pyarrow.parquet
    except ImportError:
        raise MissingExtra("pyarrow", "parquet") from None
    try:
        found = pyarrow.parquet.ParquetFile(pyarrow.BufferReader(data)).read(use_threads=False)
    except (pyarrow.ArrowException, OSError) as fault:
        raise BadTable(f"is a damaged Parquet file: {str(fault)[:100]}", field=name, fix="write it again") from None
    # As an array, a column would show NaN in place of a missing cell.
    return [
        (title, cells.to_pylist() if cells.null_count else cells)
        for title, cells in zip(found.column_names, found.columns, strict=True)
    ]
