"""Reads CSV as programs, spreadsheets and Windows save it. Where a file can mean two things, it refuses."""

from __future__ import annotations

import codecs
import csv
import io
import re
from collections import Counter
from collections.abc import Iterable, Sequence
from decimal import Decimal
from functools import cached_property
from itertools import chain, islice
from typing import Any

from quorate.errors import BadTable
from quorate.products.shares.client.tables.csv_fast_path import grid_of

SEPARATORS = "\t;|,"
"""If two of them fit a file, the earlier one is meant: a comma also occurs inside numbers."""
SAMPLE_ROWS, SAMPLE_LETTERS = 50, 1 << 16
TOTAL = re.compile(r"(grand |sub-?)?(totals?|sum|summe|gesamt)\W*", re.IGNORECASE)
NUMBERS = {
    mark: re.compile(
        rf"[-+−]?(?=[{mark}]?\d)(\d{{0,40}}|[1-9]\d{{0,2}}([{group}'’ \xa0\u202f]\d{{3}}){{1,12}})"
        rf"([{mark}]\d{{0,40}})?([eE][-+]?\d{{1,3}})?",
        re.ASCII,
    )
    for mark, group in (".,", ",.")
}
"""How a number is written, for each decimal mark."""
TRUTHS = {"true": 1, "false": 0}


class Sheet:
    """The cells of a file as text. `rows` has the number that a spreadsheet shows for each row of data."""

    def __init__(self, data: bytes, name: str, decimal: str = "") -> None:
        self._name = name
        self._decimal = decimal
        text = _text_of(data, name)
        hint = re.match(rf'"?sep=([{SEPARATORS}])"?(?=\n)', text)
        text = text[hint.end() :] if hint else text
        self._separator = hint[1] if hint else _separator_of(text[:SAMPLE_LETTERS], decimal)
        self._text = text.rstrip("\n\x1a")
        first = list(islice(_reader(self._text[:SAMPLE_LETTERS], self._separator, strict=False), SAMPLE_ROWS))
        top = _header_of(first, name)
        self.names = [" ".join(cell.split()) for cell in first[top]]
        head, _, body = self._text.partition("\n")
        self._grid = None if top or head.count('"') % 2 else grid_of(body, self._separator, len(self.names))
        self.rows: Sequence[int]
        if self._grid:
            self.rows = range(2, 2 + len(self._grid.ends))
            last = body[body.rfind("\n") + 1 :].split(self._separator)
        else:
            self.rows = self._rows_of_data(self._all_rows, top)
            last = self._cells[-len(self.names) :]
        if TOTAL.fullmatch(next(filter(None, last), "")):
            said = "the last row is a total, which would count twice"
            raise BadTable(said, field=f"row {self.rows[-1]} of {name}", fix="remove it")

    @cached_property
    def _cells(self) -> list[str]:
        return list(chain.from_iterable(self._all_rows[number - 1] for number in self.rows))

    @cached_property
    def _all_rows(self) -> list[list[str]]:
        reader = _reader(self._text, self._separator)
        try:
            rows = list(reader)
        except csv.Error as fault:
            place = f"row {reader.line_num} of {self._name}"
            raise BadTable(f"this is no CSV: {fault}", field=place, fix="look for a stray quotation mark") from None
        return rows

    def _rows_of_data(self, rows: list[list[str]], top: int) -> list[int]:
        """Leaves out empty rows, and gives the others the width of the header."""
        width, kept = len(self.names), []
        for number, row in enumerate(rows[top + 1 :], top + 2):
            if len(row) != width or not row[0]:
                if width > 1 and not _filled(row):  # in a single column, an empty row is a missing cell
                    continue
                if _filled(row[width:]) or any(self.names[max(len(row), 1) :]):
                    said = f"the row has {len(row)} cells and the header has {width}"
                    said += f", so column {self.names[len(row)]} is missing" if len(row) < width else ""
                    fix = f"correct or remove the row; a cell with {self._separator!r} in it needs quotation marks"
                    raise BadTable(said, field=f"row {number} of {self._name}", fix=fix)
                row[:] = (row + [""] * width)[:width]
            kept.append(number)
        return kept

    def cells(self, index: int) -> list[str]:
        return self._cells[index :: len(self.names)]

    def numbers(self, index: int) -> Any:
        """The numbers of a column. A cell that is no number stays text."""
        points = self._decimal == "." or (not self._decimal and self._separator == ",")
        grid = self._grid or grid_of("\n".join(self.cells(index)), "\n", 1)
        plain = grid.numbers(index if self._grid else 0, points=points) if grid else None
        if plain is not None and len(plain) == len(self.rows):
            return plain
        cells = self.cells(index)
        mark = self._decimal or _proved_mark(cells) or self._likely_mark(index)
        return [_number(cell, mark) for cell in cells]

    @cached_property
    def _mark_of_file(self) -> str:
        return _proved_mark(self._cells)

    def _likely_mark(self, index: int) -> str:
        """The decimal mark of a column whose own cells do not show it."""
        for number, cell in zip(self.rows, self.cells(index), strict=True):
            if _number(cell, ".") != _number(cell, ",") and ("," in cell or self._separator != ","):
                if self._mark_of_file:
                    return self._mark_of_file
                raise BadTable(
                    f"{cell} can mean {_number(cell, '.')} or {_number(cell, ',')}",
                    field=f"row {number} of {self._name}, column {self.names[index]}",
                    fix="name the decimal mark: --decimal . or --decimal , (decimal= in Python)",
                )
        return "."


def _text_of(data: bytes, name: str) -> str:
    if data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
        text = data.decode("utf-16", errors="replace")
    else:
        try:
            text = data.decode("utf-8-sig")
        except UnicodeDecodeError:
            text = data.decode("cp1252", errors="replace")
    if "\0" in text:
        raise BadTable("is neither CSV nor Parquet", field=name, fix="in a spreadsheet, save it as CSV")
    return text.replace("\r\r\n", "\n").replace("\r\n", "\n").replace("\r", "\n") if "\r" in text else text


def _reader(text: str, separator: str, *, strict: bool = True) -> Any:
    return csv.reader(io.StringIO(text), delimiter=separator, skipinitialspace=True, strict=strict)


def _separator_of(sample: str, decimal: str) -> str:
    """The one that cuts the most rows into equally many cells."""

    def fitting(separator: str) -> int:
        widths = [len(row) for row in islice(_reader(sample, separator, strict=False), SAMPLE_ROWS) if row]
        if separator == decimal and widths[:1] == [1]:
            return 0
        return max(Counter(width for width in widths if width > 1).values(), default=0)

    best = max(SEPARATORS, key=fitting)
    return best if fitting(best) or decimal == "," else ","


def _header_of(rows: Sequence[Sequence[str]], name: str) -> int:
    """The index of the row that names the columns. Titles above it fill at most half of their row."""
    counts = [_filled(row) for row in rows[:SAMPLE_ROWS]]
    if not any(counts):
        raise BadTable("is empty", field=name, fix="give a header and at least one row")
    usual = Counter(filter(None, reversed(counts))).most_common(1)[0][0]
    top = next(
        at for at, count in enumerate(counts) if 2 * count > usual or (count and not rows[at][0] and rows[at][-1])
    )
    if not any(isinstance(_number(cell, "."), str) for cell in rows[top] if cell):
        fix = "add a first row with a name for each column; numbers such as 1,5 need --decimal ,"
        raise BadTable("the header has only numbers", field=f"row {top + 1} of {name}", fix=fix)
    return top


def _filled(row: Sequence[str]) -> int:
    return sum(bool(cell.strip()) for cell in row)


def _proved_mark(cells: Iterable[str]) -> str:
    """The decimal mark of the first number that can be read in one way only."""
    for cell in cells:
        marks = [mark for mark, pattern in NUMBERS.items() if pattern.fullmatch(cell.strip())]
        if len(marks) == 1:
            return marks[0]
    return ""


def _number(cell: str, mark: str) -> Decimal | int | str:
    cell = cell.strip()
    if not NUMBERS[mark].fullmatch(cell):
        return TRUTHS.get(cell.lower(), cell)
    return Decimal(re.sub(rf"[^-0-9eE{mark}]", "", cell.replace("−", "-")).replace(",", "."))
