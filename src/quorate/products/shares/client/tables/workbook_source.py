"""A sheet of an xlsx, xls or ods workbook. It is turned into CSV, and then read by the same rules."""

from __future__ import annotations

import io
import json
import subprocess
import sys
import zipfile
from dataclasses import replace
from importlib.util import find_spec
from pathlib import Path

from quorate.errors import BadTable, MissingExtra, TooLarge
from quorate.model.units import MIB
from quorate.products.shares.client.tables.csv_source import CsvSource
from quorate.products.shares.client.tables.limits import SMALLER, require_within
from quorate.products.shares.client.tables.options import ReadingOptions
from quorate.products.shares.client.tables.spelling import STORED

SPARE_BYTES = 96 * MIB
MEMORY_PER_BYTE = 8
SAVE_AGAIN = "in a spreadsheet, save it as CSV or xlsx, without a password"


class WorkbookSource(CsvSource):
    def __init__(self, data: bytes, name: str, options: ReadingOptions) -> None:
        options.refuse("a workbook", "separator", "encoding", "quotes")
        head, _, text = _converted(data, name, options.sheet).partition(b"\n")
        sheet, sheets = json.loads(head)
        listed = ", ".join(map(repr, sheets))[:200]
        if not sheet:
            raise BadTable(f"has no sheet {options.sheet!r}", field=name, fix=f"give --sheet with one of {listed}")
        self.elsewhere = f"; this is sheet {sheet!r}, and --sheet chooses among {listed}" if len(sheets) > 1 else ""
        try:
            super().__init__(text, name, replace(options, separator="\t", quotes="enclose"))
        except BadTable as fault:
            fault.fix += self.elsewhere
            raise
        self.form = f"sheet {sheet!r} ({sheets.index(sheet) + 1} of {len(sheets)}), {self._header_words}"


def _converted(data: bytes, name: str, sheet: str) -> bytes:
    if find_spec("python_calamine") is None:
        raise MissingExtra("python-calamine", "shares")
    memory_bytes = SPARE_BYTES + MEMORY_PER_BYTE * _unpacked_bytes(data, name)
    script = str(Path(__file__).with_name("workbook_process.py"))
    command = [sys.executable, "-P", script, sheet, STORED, str(memory_bytes)]
    done = subprocess.run(command, input=data, capture_output=True, check=False)
    if done.returncode < 0 or b"MemoryError" in done.stderr or b"limit exceeded" in done.stderr:
        said, limit = "the sheet spans far more than the file holds", f"{memory_bytes // MIB:,} MiB of memory"
        raise TooLarge(said, field=name, limit=limit, fix=SMALLER)
    if done.returncode:
        cause = done.stderr.decode(errors="replace").strip().rpartition("\n")[2][:100]
        raise BadTable(f"is no workbook that can be read: {cause}", field=name, fix=SAVE_AGAIN)
    return done.stdout


def _unpacked_bytes(data: bytes, name: str) -> int:
    """An archive that understates its size gets too little memory."""
    if not data.startswith(b"PK"):
        return 2 * len(data)
    try:
        with zipfile.ZipFile(io.BytesIO(data)) as archive:
            size = sum(entry.file_size for entry in archive.infolist())
    except (zipfile.BadZipFile, ValueError, RuntimeError):
        raise BadTable("is a damaged workbook", field=name, fix=SAVE_AGAIN) from None
    require_within(name, bytes=size)
    return size
