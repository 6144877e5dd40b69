"""Splits CSV into a grid of strings with pyarrow. Every row is kept, so that row numbers match a spreadsheet's."""

from __future__ import annotations

import csv
import re
import time
import weakref
from collections import Counter
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import cache, lru_cache
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.csv

from quorate.errors import BadTable
from quorate.model.units import MIB
from quorate.tables.dialect import Dialect
from quorate.tables.doubts import Choice, UnclearTable
from quorate.tables.limits import ROW_BYTES_MAX, require_within
from quorate.tables.spelling import Kind, kind_of
from quorate.tables.text_column import TextColumn, arrow_of, column_with

STRAY_QUOTE = "treat all quotation marks as text with --quotes text"
PLAIN_COLUMNS_MAX = 64
RESERVED_BYTES_MAX = 64 * MIB
"""pyarrow reserves the whole input's size for each string column. Above this total, columns are copied to free it."""
ODD_ROWS_AT_ONCE = 10_000
RELEASE_MS_MAX = 2000


class Grid:
    """The cells of a file as text columns. Short rows are padded, and `widths` holds each row's original cell count."""

    def __init__(self, columns: list[TextColumn], widths: Any) -> None:
        self.columns = columns
        self.widths = widths
        self.height = len(widths)
        blank = np.flatnonzero(columns[0].blanks())
        for column in columns[1:]:
            if len(blank):
                blank = blank[column.take(blank).blanks()]
        self.is_blank = np.zeros(self.height, bool)
        self.is_blank[blank] = True
        self._cells = lru_cache(8)(lambda at: [column[at] for column in columns])
        self._kind_of = cache(kind_of)
        self._kinds: dict[int, list[Kind]] = {}

    def row(self, at: int) -> list[str]:
        return [" ".join(cell.split()) for cell in self._cells(at)]

    def kinds(self, at: int) -> list[Kind]:
        if at not in self._kinds:
            self._kinds[at] = list(map(self._kind_of, self._cells(at)))
        return self._kinds[at]


def grid_of(data: bytes, name: str, dialect: Dialect, sample: str) -> Grid:
    separator = dialect.separator.encode()
    if separator == b" ":
        data = _single_spaced(data)
    elif dialect.has_padded_quotes(sample):
        data = re.sub(re.escape(separator) + rb' +(?=")', lambda _: separator, data)
    counts = Counter(map(len, reversed(dialect.first_rows(sample))))
    width = max(counts, key=counts.__getitem__, default=1)
    lines = sum(np.count_nonzero(np.frombuffer(data, np.uint8)[at : at + MIB] == 10) for at in range(0, len(data), MIB))
    require_within(name, rows=int(lines) - 1, columns=max(counts, default=1), cells=int(lines) * width)
    try:
        columns, odd = _split(data, dialect, width)
        return _with_odd_rows(columns, odd, dialect, name)
    except (pa.ArrowInvalid, csv.Error):
        raise BadTable(
            "a row is too long, or is never terminated", field=name, limit=f"{ROW_BYTES_MAX:,} bytes", fix=STRAY_QUOTE
        ) from None


def _single_spaced(data: bytes) -> bytes:
    data = data.replace(b"\r\n", b"\n").translate(bytes.maketrans(b"\t\v\f\r", b"   \n"))
    while b"  " in data:
        data = data.replace(b"  ", b" ")
    return data.replace(b" \n", b"\n").replace(b"\n ", b"\n").strip(b" ")


def _split(data: bytes, dialect: Dialect, width: int) -> tuple[list[Any], dict[int, str]]:
    """Return the columns of the rows with `width` cells, and the text of all other rows by their index."""
    dialect = Dialect(dialect.separator, dialect.has_quotes and b'"' in data)
    # Parse two halves in parallel if no cell can span lines. pyarrow's own threads would not number uneven rows.
    middle = 0 if dialect.has_quotes or width > PLAIN_COLUMNS_MAX else data.rfind(b"\n", 0, len(data) // 2) + 1
    halves = filter(None, (memoryview(data)[:middle], memoryview(data)[middle:]))
    is_small = width <= PLAIN_COLUMNS_MAX and width * len(data) <= RESERVED_BYTES_MAX
    empty = column_with([]).array
    columns: list[Any] = [[empty] for _ in range(width)]
    odd: dict[int, str] = {}
    with ThreadPoolExecutor(2) as threads:
        for batches, others in threads.map(lambda half: _batches(half, dialect, width, is_small), halves):
            above = sum(map(len, columns[0])) + len(odd)
            odd.update((above + at, text) for at, text in others.items())
            for at, parts in enumerate(columns):
                parts += [batch[at] for batch in batches]
            batches.clear()
    for at, parts in enumerate(columns):
        columns[at] = pa.concat_arrays(parts, _pool(is_small))
    return columns, odd


def _pool(is_small: bool) -> Any:
    """Choose a memory pool. pyarrow's own is faster, but numpy can reuse the memory that the system's pool frees."""
    return pa.default_memory_pool() if is_small else pa.system_memory_pool()


def _batches(data: memoryview, dialect: Dialect, width: int, is_small: bool) -> tuple[list[list[Any]], dict[int, str]]:
    odd: dict[int, str] = {}

    def set_aside(row: Any) -> str:
        odd[row.number - 1] = row.text
        return "skip"

    view = data[:]
    borrowed = (weakref.ref(view), weakref.ref(set_aside))
    try:
        batches = _read_batches(view, dialect, width, is_small, set_aside)
    except pa.ArrowInvalid:  # raise later, because the traceback would keep `view` and `set_aside` alive
        batches = None
    del view, set_aside
    # Wait until pyarrow's threads release both objects. Releasing them while Python exits would abort the process.
    for _ in range(RELEASE_MS_MAX):
        if all(reference() is None for reference in borrowed):
            break
        time.sleep(0.001)
    if batches is None:
        raise csv.Error("pyarrow cannot split the rows")
    return batches, odd


def _read_batches(
    data: memoryview, dialect: Dialect, width: int, is_small: bool, set_aside: Callable[[Any], str]
) -> list[list[Any]]:
    names = list(map(str, range(width)))
    pool = _pool(is_small)
    kind = pa.string() if width <= PLAIN_COLUMNS_MAX else pa.dictionary(pa.int32(), pa.string())
    batches = pyarrow.csv.open_csv(
        pa.BufferReader(data),
        pyarrow.csv.ReadOptions(column_names=names, use_threads=False, block_size=ROW_BYTES_MAX),
        pyarrow.csv.ParseOptions(
            delimiter=dialect.separator,
            quote_char=dialect.has_quotes and '"',
            newlines_in_values=dialect.has_quotes,
            ignore_empty_lines=False,
            invalid_row_handler=set_aside,
        ),
        pyarrow.csv.ConvertOptions(column_types=dict.fromkeys(names, kind), check_utf8=False),
        pool,
    )
    if is_small:
        return [batch.columns for batch in batches]
    return [[pa.concat_arrays([part.cast(pa.string())], pool) for part in batch.columns] for batch in batches]


def _with_odd_rows(columns: list[Any], odd: dict[int, str], dialect: Dialect, name: str) -> Grid:
    widths = np.full(len(columns[0]) + len(odd), len(columns), np.int32)
    if not odd:
        return Grid([TextColumn(column) for column in columns], widths)
    indexes = list(odd)
    parts = [[column] for column in columns]
    for start in range(0, len(odd), ODD_ROWS_AT_ONCE):
        batch = indexes[start : start + ODD_ROWS_AT_ONCE]
        rows = [next(dialect.rows(odd[at]), []) for at in batch]
        widths[batch] = lengths = list(map(len, rows))
        require_within(name, columns=max(lengths), cells=max(lengths) * len(widths))
        if max(lengths) > len(parts):
            empty = column_with([""] * (len(columns[0]) + start)).array
            parts += [[empty] for _ in range(max(lengths) - len(parts))]
        for at, part in enumerate(parts):
            part.append(column_with([row[at] if at < len(row) else "" for row in rows]).array)
    came_from = np.concatenate([np.delete(np.arange(len(widths)), indexes), indexes])
    order = arrow_of(np.argsort(came_from, kind="stable"))
    return Grid([TextColumn(pa.concat_arrays(part).take(order)) for part in parts], widths)


def require_no_merged_rows(grid: Grid, separator: str, name: str) -> None:
    """Raise UnclearTable if a stray quotation mark, such as a ditto mark, seems to join rows into one cell."""
    broken = [column.matches("\n") for column in grid.columns if (column.data == ord("\n")).any()]
    if not broken:
        return
    usual = int(np.median(grid.widths))
    for at in np.flatnonzero(np.any(broken, axis=0)):
        cells = [column[at] for column in grid.columns[: grid.widths[at]]]
        lines = [line.split(separator) for line in separator.join(cells).split("\n")]
        full = [line for line in lines if len(line) >= usual]
        if len(full) < 2:
            continue
        kinds = [list(map(kind_of, line)) for line in full[:20]]
        has_ditto = any(cell.startswith((separator, "\n", "\r")) and "\n" in cell for cell in cells)
        if has_ditto or any(column.count(Kind.NUMBER) > 1 for column in zip(*kinds, strict=False)):
            said = f"quotation marks join {len(full)} lines that look like rows"
            choices = [
                Choice({"quotes": "text"}, "read quotation marks as ordinary characters"),
                Choice({"quotes": "enclose"}, "read the lines as one row"),
            ]
            raise UnclearTable(said, field=f"row {at + 1} of {name}", choices=choices)
