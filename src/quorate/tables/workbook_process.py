"""A script that converts one sheet of a workbook into CSV, with python-calamine.

That library aborts the process if memory runs out, and two cells in far corners of a sheet need gigabytes. It therefore
runs in this subprocess, under a memory limit. The script reads the workbook from standard input, and writes one line of
JSON and then the CSV. On request, it appends the byte 0xFF, which never occurs in UTF-8, and more JSON lines: one with
the facts from `workbook_facts.py`, and one with the column names of each other sheet.
"""

from __future__ import annotations

import csv
import io
import json
import re
import runpy
import sys
import zipfile
from pathlib import Path
from typing import Any

from python_calamine import CalamineError, CalamineWorkbook, SheetTypeEnum, SheetVisibleEnum

from quorate.files.operating_system import limit_own_memory

FORMULA = rb'<c( r="\w+"|)%b[^<>]*+>\s*<f\b[^<>]*+>(?:[^<]*+</f>)?\s*+%b\s*</c>'
NO_VALUE = FORMULA % (rb'(?![^<>]* t="str")', rb"(?:<v ?/>|<v></v>)?")
ZERO = FORMULA % (b"", b"<v>0</v>")
MARKED = rb'<c\1 t="inlineStr"><is><t>uncalculated-formula</t></is></c>'  # replaces a formula without a result


def with_marked_formulas(data: bytes) -> bytes:
    """Return the workbook with uncalculated formulas replaced by text, so they are read as neither empty nor 0.

    Libraries that write xlsx do not evaluate formulas. They store no value, or store 0 for every formula and set a flag
    that requests a calculation on loading.
    """
    if not data.startswith(b"PK"):
        return data
    archive = zipfile.ZipFile(io.BytesIO(data))
    names = archive.namelist()
    changed = {}
    is_stale = "xl/workbook.xml" in names and b'fullCalcOnLoad="1"' in archive.read("xl/workbook.xml")
    for name in names:
        if name.startswith("xl/worksheets/") and b"</f>" in (sheet := archive.read(name)):
            marked = re.sub(NO_VALUE, MARKED, sheet)
            if is_stale and not re.search(rb"</f><v>(?!0<)", marked):
                marked = re.sub(ZERO, MARKED, marked)
            if marked != sheet:
                changed[name] = marked
    if not changed:
        return data
    with zipfile.ZipFile(packed := io.BytesIO(), "w") as copy:
        for name in names:
            copy.writestr(name, changed.pop(name, b"") or archive.read(name))
    return packed.getvalue()


def chosen_sheet(book: Any, names: list[str], wanted: str) -> Any:
    """Return the `wanted` sheet, or by default the first visible sheet with numbers, which skips a cover sheet."""
    if wanted:
        known = {str(number): name for number, name in enumerate(names, 1)}
        known |= {name.strip().casefold(): name for name in names}
        name = known.get(wanted.strip().casefold())
        return book.get_sheet_by_name(name) if name else None
    visible = [
        one.name for one in book.sheets_metadata if one.name in names and one.visible == SheetVisibleEnum.Visible
    ]
    for sheet in map(book.get_sheet_by_name, visible):
        if any(type(cell) in (int, float) for row in sheet.to_python(nrows=100) for cell in row):
            return sheet
    return book.get_sheet_by_name((visible or names)[0])


def text_of(cell: object, stored: str, type_mark: str) -> str:
    """Return a cell as text. Append `type_mark` to any value that is not text, or else `stored` to a fraction, or
    to an integer with more than the 15 digits that spreadsheets keep."""
    if type_mark and not isinstance(cell, str):
        return text_of(cell, "", "") + type_mark
    if not isinstance(cell, float):
        return str(cell)
    if cell.is_integer() and abs(cell) < 1e19:
        return f"{int(cell)}{stored if abs(cell) >= 1e15 else ''}"
    return f"{cell!r}{stored}"


def list_names(sheet: Any) -> list[str]:
    """Return the cells at the top of a sheet that may name a column of numbers."""
    names = []
    for column in zip(*sheet.to_python(nrows=100), strict=True):
        last = max((at for at, cell in enumerate(column) if re.match(r"\W*\d", str(cell))), default=0)
        top = enumerate(column[: min(last, 15)])
        names += [text_of(cell, "", "")[:200] for at, cell in top if cell != "" and (at < 5 or isinstance(cell, str))]
    return names


def write_facts(data: bytes, book: Any, chosen: str, others: list[str]) -> None:
    """Write the sheet's facts and the other sheets' column names as lines of JSON.

    Each line is flushed at once, because another sheet may be too large for this process.
    """
    facts = None
    if data.startswith(b"PK") and "xl/workbook.xml" in (archive := zipfile.ZipFile(io.BytesIO(data))).namelist():
        # Run the file directly, because importing the package would load numpy under the memory limit.
        facts = runpy.run_path(str(Path(__file__).with_name("workbook_facts.py")))["read_facts"](archive, chosen)
    hidden = [one.name for one in book.sheets_metadata if one.visible != SheetVisibleEnum.Visible]
    sys.stdout.buffer.write(b"\xff")
    print(json.dumps([facts, hidden]), flush=True)
    for name in others:
        print(json.dumps([name, list_names(book.get_sheet_by_name(name))]), flush=True)


def main(wanted: str, stored: str, memory_bytes: str, type_mark: str, with_facts: str) -> None:
    limit_own_memory(int(memory_bytes))
    data = sys.stdin.buffer.read()
    try:
        book = CalamineWorkbook.from_filelike(io.BytesIO(with_marked_formulas(data)))
        names = [one.name for one in book.sheets_metadata if one.typ == SheetTypeEnum.WorkSheet]
        sheet = chosen_sheet(book, names, wanted)
    except CalamineError as error:
        sys.exit(str(error))
    with open(sys.stdout.fileno(), "w", encoding="utf-8", newline="", closefd=False) as out:
        extent = [last + 1 for last in sheet.end] if sheet and sheet.end else [0, 0]
        out.write(json.dumps([sheet.name if sheet else "", names, *extent]) + "\n")
        out.flush()
        if sheet and sheet.start:
            margin = [""] * sheet.start[1]
            rows = (margin + [text_of(cell, stored, type_mark) for cell in row] for row in sheet.iter_rows())
            csv.writer(out, delimiter="\t").writerows(rows)
    if sheet and with_facts:
        write_facts(data, book, sheet.name, [] if wanted else [name for name in names if name != sheet.name])


if __name__ == "__main__":
    main(*sys.argv[1:])
