"""A script that turns one sheet of a workbook into CSV, with python-calamine.

That library ends its process if memory runs out, and two cells in far corners of a sheet ask for gigabytes. So it runs
here, under a limit. It reads the workbook from standard input, and writes one line of JSON and then the CSV.
"""

from __future__ import annotations

import csv
import io
import json
import resource
import sys
from typing import Any

from python_calamine import CalamineError, CalamineWorkbook, SheetTypeEnum, SheetVisibleEnum


def chosen_sheet(book: Any, names: list[str], wanted: str) -> Any:
    """Unless one is named, the first visible sheet with numbers: many workbooks begin with a cover."""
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


def text_of(cell: object, stored: str) -> str:
    if not isinstance(cell, float):
        return str(cell)
    return str(int(cell)) if cell.is_integer() and abs(cell) < 1e19 else f"{cell!r}{stored}"


def main(wanted: str, stored: str, memory_bytes: str) -> None:
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    allowed = resource.getrlimit(resource.RLIMIT_DATA)[0]
    limit = int(memory_bytes) if allowed == resource.RLIM_INFINITY else min(allowed, int(memory_bytes))
    resource.setrlimit(resource.RLIMIT_DATA, (limit, limit))
    try:
        book = CalamineWorkbook.from_filelike(io.BytesIO(sys.stdin.buffer.read()))
        names = [one.name for one in book.sheets_metadata if one.typ == SheetTypeEnum.WorkSheet]
        sheet = chosen_sheet(book, names, wanted)
    except CalamineError as fault:
        sys.exit(str(fault))
    with open(sys.stdout.fileno(), "w", encoding="utf-8", newline="", closefd=False) as out:
        out.write(json.dumps([sheet.name if sheet else "", names]) + "\n")
        if sheet and sheet.start:
            margin = [""] * sheet.start[1]
            rows = (margin + [text_of(cell, stored) for cell in row] for row in sheet.iter_rows())
            csv.writer(out, delimiter="\t").writerows(rows)


if __name__ == "__main__":
    main(*sys.argv[1:])
