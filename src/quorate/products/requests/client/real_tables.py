"""Reads the real tables for the output checks. Nothing that is learnt here may reach the analyst."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import suppress
from itertools import combinations
from pathlib import Path
from statistics import median
from typing import NamedTuple

from quorate.bundle.format import sha256_of
from quorate.errors import QuorateError
from quorate.products.requests.client.output_cells import split_words
from quorate.products.requests.client.output_tables import Budget, normalize_label
from quorate.products.requests.client.published import OwnDescription, read_table_file
from quorate.products.requests.client.table_cells import (
    SAMPLE_BYTES_MAX,
    Cells,
    parse_values,
    read_cells,
    require_reader,
)
from quorate.products.requests.rules.description import TableForm
from quorate.publishing.leaks.columns import PrivateTable

REAL_CELLS_MAX = 2_000_000
_CATEGORIES_MAX = 5000
_CELLS_PER_STEP = 10

Group = tuple[tuple[str, str], ...]
"""The columns and values that select some rows. The empty group has all rows."""


class Summary(NamedTuple):
    """The number of a group's values in one column, and their mean, median, sum and standard deviation."""

    size: int
    statistics: tuple[float, ...]


class RealTable:
    """A real table, indexed by the values that can name a group.

    `frequencies` counts each numeric column's values, and `end_dates` the rows with an earliest or latest date.
    """

    def __init__(self, table: TableForm, cells: Cells) -> None:
        self.frequencies: dict[str, Counter[float]] = {}
        self.end_dates: dict[str, int] = {}
        self.length = len(cells[0])
        self.cells = PrivateTable(table.name, [column.name for column in table.columns], cells)
        self._numbers: list[list[float | None]] = []
        self._rows: dict[str, dict[str, list[int]]] = {}
        self._summaries: dict[Group, tuple[int, list[Summary]]] = {}
        for column, texts in zip(table.columns, cells, strict=True):
            if column.type in ("integer", "number") and not (column.identifying or column.key):
                parsed = parse_values(texts, column, table.layout)
                finite = {text: value for text, value in parsed.items() if value is not None and abs(value) < 1e100}
                self._numbers.append(list(map(finite.get, texts)))
                if finite:
                    self.frequencies[column.name] = Counter(finite[text] for text in texts if text in finite)
            elif column.type == "date":
                dates = {text: date for text, date in parse_values(texts, column, table.layout).items() if date}
                for end in (choose(dates, key=dates.__getitem__) for choose in (min, max) if dates):
                    self.end_dates |= dict.fromkeys((end, str(dates[end])[:10]), texts.count(end))
            if len(distinct := set(texts)) <= _CATEGORIES_MAX:
                rows = {
                    text: self._rows.setdefault(normalize_label(text), {}).setdefault(column.name, [])
                    for text in distinct
                }
                for row, text in enumerate(texts):
                    rows[text].append(row)
        # The columns that hold measurements. One of zeros and ones is left out, because its sum is a count.
        self.measures = {split_words(name) for name, values in self.frequencies.items() if values.keys() - {0, 1}}
        self.bounds = {name: (min(values), max(values)) for name, values in self.frequencies.items()}

    def find_groups(self, labels: Sequence[str], words: set[str], budget: Budget) -> Iterator[tuple[Group, bool]]:
        """Yield the groups that up to three of the labels may name, each with whether the match is unambiguous.

        A label that occurs in several columns is assigned to those named in `words`. A number matches an unnamed column
        only if that column has few distinct values, like a code.
        """
        readings = {}
        for label in filter(None, labels):
            columns = list(self._rows.get(label, ()))
            budget.spend(1 + len(columns))
            named = [name for name in columns if words.issuperset(split_words(name).split())]
            for name in named or [name for name in columns if len(self.frequencies.get(name, ())) <= 20]:
                readings[name, label] = len(named or columns) == 1 and not label.isdigit()
        for size in range(4):
            for group in combinations(readings, size):
                budget.spend(1)
                if all(labels.count(label) >= sum(label == other for _, other in group) for _, label in group):
                    yield group, all(readings[reading] for reading in group)

    def summarize(self, group: Group, budget: Budget) -> tuple[int, list[Summary]]:
        """Return the number of rows of a group, and a summary of each numeric column in which it has values."""
        if group not in self._summaries:
            selections = [self._rows[label][name] for name, label in group]
            budget.spend(sum(map(len, selections)) // _CELLS_PER_STEP)
            rows = set(selections[0]).intersection(*selections[1:]) if group else range(self.length)
            budget.spend((20 + len(rows) // _CELLS_PER_STEP) * (1 + len(self._numbers) * bool(rows)))
            columns = ([value for row in rows if (value := column[row]) is not None] for column in self._numbers)
            self._summaries[group] = len(rows), [_summarize(values) for values in columns if values]
        return self._summaries[group]


def _summarize(values: list[float]) -> Summary:
    total = math.fsum(values)
    mean = total / len(values)
    deviation = math.dist(values, [mean] * len(values)) / math.sqrt(max(len(values) - 1, 1))
    return Summary(len(values), (mean, median(values), total, deviation))


def read_real_tables(own: OwnDescription) -> tuple[frozenset[str] | None, list[RealTable] | None]:
    """Return the values of all identifying columns, and the real tables.

    Each is None if a table that it needs is unreadable, too large or changed since it was published.
    """
    values: set[str] = set()
    tables = []
    cells_left = REAL_CELLS_MAX
    for table in own.description.tables:
        identifies = any(column.identifying for column in table.columns)
        path = Path(own.files[table.path])
        cells: Cells = []
        with suppress(QuorateError, OSError):
            if table.columns and (identifies or path.stat().st_size <= SAMPLE_BYTES_MAX):
                content = read_table_file(path)
                is_same = sha256_of(bytes.fromhex(own.salts[table.path]), content) == table.real_sha256
                if is_same and (identifies or _estimate_rows(content, table) * len(table.columns) <= cells_left):
                    cells = read_cells(content, table)
        if identifies and not cells:
            return None, None
        for column, texts in zip(table.columns, cells, strict=False):
            values |= set(texts) - set(column.missing) if column.identifying else set()
        cells_left -= sum(map(len, cells))
        if cells and cells_left >= 0:
            tables.append(RealTable(table, cells))
    return frozenset(values), tables if len(tables) == len(own.description.tables) else None


def _estimate_rows(content: bytes, table: TableForm) -> int:
    """Return the number of rows without parsing them, or 0 for a workbook, whose reader has its own limits."""
    if table.layout.format == "parquet":
        require_reader()
        from quorate.tables.parquet_source import ParquetSource

        return len(ParquetSource(content, table.path).rows)
    return content.count(table.layout.line_end[-1].encode()) - 1 if table.layout.format == "csv" else 0
