"""Reads a sheet of an xlsx, xls or ods workbook by converting it to CSV and applying the rules for CSV."""

from __future__ import annotations

import io
import json
import subprocess
import sys
import tempfile
import zipfile
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from importlib.util import find_spec
from pathlib import Path
from typing import IO, Any

import numpy as np

from quorate.errors import BadTable, Fix, MissingExtra, TooLarge
from quorate.model.units import MIB
from quorate.tables.csv_source import CsvSource
from quorate.tables.doubts import Choice, UnclearTable
from quorate.tables.limits import FILE_BYTES_MAX, SMALLER, require_within
from quorate.tables.options import ReadingOptions
from quorate.tables.source import folded
from quorate.tables.spelling import STORED

SPARE_BYTES = 96 * MIB  # the fixed part of the subprocess's memory limit
MEMORY_PER_BYTE = 8
CELL_BYTES = 32
"""The memory that python-calamine needs for a cell, including the empty cells above and left of a table."""
FACTS_START = b"\xff"  # ends the CSV; the sheet's *facts* follow: its hidden rows, total formulas and currencies
SHEET_CHOICES_MAX = 12
SAVE_AGAIN = "open it in a spreadsheet program, and save it as CSV or xlsx without a password"


class WorkbookSource(CsvSource):
    def __init__(self, data: bytes, name: str, options: ReadingOptions) -> None:
        options.refuse("a workbook", "separator", "encoding", "quotes")
        sheet, sheets, output = convert_sheet(data, name, options.sheet, with_facts=True)
        listed = ", ".join(map(repr, sheets))[:200]
        if not sheet:
            raise BadTable(
                f"the workbook has no sheet {options.sheet!r}", field=name, fix=f"pass --sheet with one of {listed}"
            )
        text, _, rest = output.partition(FACTS_START)
        (facts, self._hidden_sheets), *others = map(json.loads, rest.split(b"\n")[:-1])
        if not facts:
            options.refuse("this kind of workbook, whose hidden rows cannot be read", "hidden")
        self._name = name
        self._sheet = sheet
        self._facts = facts or {"hidden": [], "sure": {}, "doubtful": {}, "currencies": {}}
        self._others = {other: set(map(folded, names)) for other, names in others}
        self.elsewhere = f"; this is sheet {sheet!r}, and --sheet chooses among {listed}" if len(sheets) > 1 else ""
        try:
            super().__init__(text, name, replace(options, separator="\t", quotes="enclose"))
        except BadTable as error:
            error.fix = Fix(error.advice, self.elsewhere)
            raise
        self.form = f"sheet {sheet!r} ({sheets.index(sheet) + 1} of {len(sheets)}), {self._header_words}"
        if not facts:
            self.form += "; formulas, hidden rows and currency formats are checked only in xlsx"
        if unread := [one for one in sheets if not options.sheet and one != sheet and one not in self._others]:
            self.form += f"; could not look into sheet {', '.join(map(repr, unread))[:200]}"

    @property
    def hidden(self) -> Any:
        return np.isin(self.rows, self._facts["hidden"])

    def find_formulas(self, used: Sequence[int]) -> Any:
        masks = np.zeros((2, len(self.rows)), bool)
        stated = {int(index) for kind in ("sure", "doubtful") for index in self._facts[kind]}
        for index in stated & {*used, *self._header.numeric}:
            sure, doubtful = (
                np.isin(self.rows, self._facts[kind].get(str(index), [])) for kind in ("sure", "doubtful")
            )
            # Formulas that fill most of a column are a series, such as a forecast or a running total, not totals.
            is_series = 2 * np.count_nonzero(sure | doubtful) > len(self.rows) > 3
            is_certain = (index in used or not used) and not is_series
            masks[0 if is_certain else 1] |= sure
            masks[1] |= doubtful & is_certain
        return masks

    def find_sheet_doubt(self, name: str, *, is_found: bool) -> BadTable | None:
        others = [sheet for sheet, names in self._others.items() if folded(name) in names]
        if not others:
            return None
        sheets = ([self._sheet] * is_found + others)[:SHEET_CHOICES_MAX]
        words = [f"the {'hidden ' * (one in self._hidden_sheets)}sheet {one!r}" for one in sheets]
        message = f"the column {name!r} is in {' and in '.join(words[:4])}" + " and in others" * (len(words) > 4)
        message += "" if is_found else f", but not in the sheet {self._sheet!r}"
        choices = [Choice({"sheet": one}, f"read {word}") for one, word in zip(sheets, words, strict=True)]
        return UnclearTable(message, field=self._name, choices=choices)

    def find_currencies(self, index: int) -> dict[str, Any]:
        return {sign: np.isin(self.rows, rows) for sign, rows in self._facts["currencies"].get(str(index), {}).items()}


_OUT_OF_MEMORY = ("MemoryError", "limit exceeded", "memory allocation of")


def convert_sheet(
    data: bytes, name: str, sheet: str, type_mark: str = "", *, with_facts: bool = False
) -> tuple[str, list[str], bytes]:
    """Return the name of the chosen sheet, the names of all sheets, and the CSV.

    `type_mark` is appended to each cell that the workbook does not store as text. `with_facts` appends FACTS_START and
    lines of JSON to the CSV.
    """
    if find_spec("python_calamine") is None:
        raise MissingExtra("python-calamine", "shares")
    memory_bytes = SPARE_BYTES + MEMORY_PER_BYTE * _unpacked_bytes(data, name)
    script = str(Path(__file__).with_name("workbook_process.py"))
    command = [sys.executable, "-P", script, sheet, STORED, str(memory_bytes), type_mark, "facts" * with_facts]
    with tempfile.TemporaryFile() as errors:
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=errors) as process:
            assert process.stdin
            assert process.stdout
            try:
                with suppress(BrokenPipeError), process.stdin:
                    process.stdin.write(data)
                found = _read_output(process.stdout, name, memory_bytes)
            except BaseException:
                process.kill()
                raise
        errors.seek(0)
        stderr = errors.read(MIB).decode(errors="replace")
    if b"\n" in found[2].partition(FACTS_START)[2]:  # this sheet is complete; any failure concerns another
        return found
    if process.returncode < 0 or any(words in stderr for words in _OUT_OF_MEMORY):
        raise _too_wide(name, memory_bytes)
    if process.returncode:
        cause = stderr.strip().rpartition("\n")[2][:100]
        raise BadTable(f"the file cannot be parsed as a workbook: {cause}", field=name, fix=SAVE_AGAIN)
    return found


def _read_output(output: IO[bytes], name: str, memory_bytes: int) -> tuple[str, list[str], bytes]:
    head = output.readline()
    if not head.endswith(b"\n"):  # the caller reports the failure from the exit code
        return "", [], b""
    sheet, sheets, rows, columns = json.loads(head)
    if CELL_BYTES * rows * columns > memory_bytes:
        raise _too_wide(name, memory_bytes)
    require_within(name, rows=rows - 1, columns=columns, cells=rows * columns)
    # Limit the read: a workbook stores a repeated string once, so the CSV can be far larger than the file.
    text = output.read(min(memory_bytes // 2, FILE_BYTES_MAX) + 1)
    require_within(name, bytes=len(text))
    if len(text) > memory_bytes // 2:
        raise _too_wide(name, memory_bytes)
    return sheet, sheets, text


def _too_wide(name: str, memory_bytes: int) -> TooLarge:
    limit = f"{memory_bytes // MIB:,} MiB of memory"
    return TooLarge(
        "the sheet's cell range is far larger than its contents, and does not fit into memory",
        field=name,
        limit=limit,
        fix=SMALLER,
    )


def _unpacked_bytes(data: bytes, name: str) -> int:
    """Return the unpacked size that a workbook declares, or an estimate if it is not a zip archive.

    The memory limit is derived from this size, so an archive that understates it gets too little memory.
    """
    if not data.startswith(b"PK"):
        return 2 * len(data)
    try:
        with zipfile.ZipFile(io.BytesIO(data)) as archive:
            size = sum(entry.file_size for entry in archive.infolist())
    except (zipfile.BadZipFile, ValueError, RuntimeError):
        raise BadTable("the workbook is damaged", field=name, fix=SAVE_AGAIN) from None
    require_within(name, bytes=size)
    return size
