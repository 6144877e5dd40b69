"""Defines `Source`, the interface to a table's cells, and implements it for columns that are already in memory."""

from __future__ import annotations

import unicodedata
from abc import ABC, abstractmethod
from collections.abc import Sequence
from functools import cached_property
from typing import TYPE_CHECKING, Any

import numpy as np

from quorate.errors import BadTable
from quorate.tables.numbers import Numbers, array_of, numbers_in
from quorate.tables.total_labels import Labels, labels_of
from quorate.tables.totals import Totals, totals_of

if TYPE_CHECKING:
    from quorate.tables.text_column import TextColumn

LABEL_COLUMNS_MAX = 24


class Source(ABC):
    names: list[str]
    rows: Any
    """The row number that the user sees for each data row."""
    numbering = range(0)
    """The numbers of all rows of the file, if the file also has rows that are not data."""
    is_selected: Any = None
    """A mask of the rows that the user has selected, or None if there is no selection."""
    pandas_index: Any = None
    """The index of the rows, if the source is a DataFrame or a Series."""
    aliases: Sequence[Sequence[str]] = ()  # for each column, its name followed by its other names
    form = ""
    """A description of how the file was read."""
    skipped: Sequence[str] = ()  # phrases that say which rows were left out
    elsewhere = ""
    """Text to append to an error's fix if the file contains other tables."""
    is_plain = True
    seeks_totals = True
    header_doubt: BadTable | None = None
    """The error to raise if the header may be data, unless the user refers to a column by a name from that header."""

    def __init__(self) -> None:
        self._numbers: dict[int, Numbers] = {}
        self._nulls: dict[int, Any] = {}
        self._totals_by_use: dict[tuple[int, ...], Totals] = {}

    @abstractmethod
    def cells(self, index: int) -> Any: ...

    def numbers(self, index: int) -> Numbers:
        if index not in self._numbers:
            self._numbers[index] = self._read_numbers(index)
        return self._numbers[index]

    def _read_numbers(self, index: int) -> Numbers:
        return numbers_in(self.cells(index))

    def nulls(self, index: int) -> Any:
        """Return a mask of the cells that pandas would see as missing."""
        if index not in self._nulls:
            self._nulls[index] = self._find_nulls(index)
        return self._nulls[index]

    def _find_nulls(self, index: int) -> Any:
        return np.array([_is_null(cell) for cell in self.cells(index)], bool)

    @abstractmethod
    def is_boolean(self, index: int) -> bool:
        """Return whether pandas would read the column with a boolean dtype."""

    def is_nullable(self, index: int) -> bool:
        """Return whether pandas would read a missing cell of the column as `pd.NA`, and not as NaN."""
        return False

    def find_categories(self, index: int) -> tuple[list[Any], Any] | None:
        """Return the categories that a column's type lists and each cell's index among them, or None."""
        return None

    def totals(self, used: Sequence[int]) -> Totals:
        if used and tuple(used) not in self._totals_by_use:
            columns = [self.numbers(index).floats.astype(float) for index in used]
            self._totals_by_use[tuple(used)] = totals_of(columns, *self._labels_and_keys)
        return self._totals_by_use.get(tuple(used), Totals())

    @cached_property
    def _labels_and_keys(self) -> tuple[list[Labels], list[TextColumn]]:
        columns = self._label_columns()
        return list(labels_of(columns)), list(columns.values())

    def _label_columns(self) -> dict[int, TextColumn]:
        from quorate.tables.text_column import column_with  # pyarrow is slow to import

        arrays = {at: self.cells(at) for at in range(len(self.names)) if self.cells(at).dtype.kind in "OU"}
        texts = [at for at, cells in arrays.items() if any(isinstance(cell, str) for cell in cells)]
        return {at: column_with(list(map(str, arrays[at]))) for at in texts[:LABEL_COLUMNS_MAX]}

    @property
    def hidden(self) -> Any:
        """A mask of the rows that the file hides."""
        return np.False_

    def find_formulas(self, used: Sequence[int]) -> Any:
        """Return two masks: the rows whose formulas surely aggregate other rows, and those that possibly do."""
        return np.zeros((2, len(self.rows)), bool)

    def find_currencies(self, index: int) -> dict[str, Any]:
        """Return a mask of the rows for each currency that the formats of a column show."""
        return {}

    def find_sheet_doubt(self, name: str, *, is_found: bool) -> BadTable | None:
        """Return an error that asks which sheet is meant, if another sheet has this column."""
        return None

    def show_row(self, at: int) -> str:
        """Return a row's labels and its numbers from the columns that were parsed so far, for a message."""
        cells = {index: numbers.floats[at] for index, numbers in self._numbers.items()}
        labels = (key[at].strip() for key in self._labels_and_keys[1])
        return " | ".join(filter(None, (*labels, *(f"{cell:.15g}" for cell in cells.values()))))

    def advice(self, name: str) -> str:
        """Suggest an option with which the missing column `name` might be found, or return ''."""
        return ""


class ArraySource(Source):
    """A DataFrame, a dict of columns or an array. Rows count from 0, as in numpy."""

    seeks_totals = False

    def __init__(self, source: Any, columns: Sequence[str] | None) -> None:
        super().__init__()
        named = _list_columns(source, columns)
        self.pandas_index = source.index if hasattr(source, "iloc") else None
        self.names = [str(name) for name, _ in named]
        self._types = [getattr(cells, "dtype", None) for _, cells in named]
        self._arrays = [array_of(cells) for _, cells in named]
        self._categoricals = {
            at: getattr(cells, "array", cells)
            for at, (_, cells) in enumerate(named)
            if getattr(getattr(cells, "dtype", None), "name", "") == "category"
        }
        self.rows = range(self._arrays[0].size if named else 0)
        for name, array in zip(self.names, self._arrays, strict=True):
            if array.shape != (len(self.rows),):
                raise BadTable(
                    f"the column has the shape {array.shape}, instead of one value for each row",
                    field=f"column {name}",
                    fix="pass lists of equal length",
                )

    def cells(self, index: int) -> Any:
        return self._arrays[index]

    def is_boolean(self, index: int) -> bool:
        dtype = self._types[index]
        return getattr(self._arrays[index].dtype if dtype is None else dtype, "kind", "") == "b"

    def is_nullable(self, index: int) -> bool:
        return str(getattr(self._types[index], "na_value", None)) == "<NA>"

    def find_categories(self, index: int) -> tuple[list[Any], Any] | None:
        found = self._categoricals.get(index)
        return None if found is None else (found.categories.tolist(), found.codes)


def _is_null(cell: Any) -> bool:
    if isinstance(cell, str | int):
        return False
    return cell is None or cell is np.ma.masked or str(cell) in ("nan", "NaN", "<NA>", "NaT")


def folded(name: object) -> str:
    """Normalize the case, spacing and Unicode form of a name, for comparison."""
    return " ".join(unicodedata.normalize("NFKC", str(name)).casefold().split())


def rows_in_words(numbers: Sequence[int]) -> str:
    listed = ", ".join(map(str, numbers[:5]))
    if len(numbers) > 5:
        return f"rows {listed} and {len(numbers) - 5:,} more"
    return f"rows {listed}" if len(numbers) > 1 else f"row {listed}"


def _list_columns(source: Any, columns: Sequence[str] | None) -> list[tuple[Any, Any]]:
    source = source.to_frame() if hasattr(source, "to_frame") else source
    if hasattr(source, "items"):
        return list(source.items())
    array = array_of(source)
    if array.dtype.names:
        return [(name, array[name]) for name in array.dtype.names]
    array = array[:, None] if array.ndim == 1 else array
    if array.ndim != 2 or (columns is not None and len(columns) != array.shape[1]):
        fix = "pass rows of equal length, and one name for each column"
        raise BadTable(
            f"the array has the shape {array.shape}, which does not match rows and named columns",
            field="the table",
            fix=fix,
        )
    return list(zip(range(array.shape[1]) if columns is None else columns, array.T, strict=True))
