"""Opens the file of a table by what it holds, whatever its name. pyarrow is loaded only here, when it is needed."""

from __future__ import annotations

import os
from contextlib import suppress
from importlib.util import find_spec
from pathlib import Path

from quorate.errors import MissingExtra, TooLarge
from quorate.files.saved_text import expanded, read_bytes
from quorate.model.units import MIB
from quorate.products.shares.client.tables.limits import FILE_BYTES_MAX, SMALLER, require_text_within
from quorate.products.shares.client.tables.options import TEXT_OPTIONS, ReadingOptions
from quorate.products.shares.client.tables.source import Source

PARQUET_START = b"PAR1"
WORKBOOK_STARTS = (b"PK\3\4", b"\xd0\xcf\x11\xe0")
UNCOUNTED_BYTES_MAX = 16 * MIB


def source_of(path: Path, options: ReadingOptions) -> Source:
    try:
        return _opened(path, options)
    except MemoryError:
        raise TooLarge("does not fit into memory", field=path.name, fix=SMALLER) from None


def _opened(path: Path, options: ReadingOptions) -> Source:
    for package in ("pyarrow", "charset_normalizer"):
        if find_spec(package) is None:
            raise MissingExtra(package, "shares")
    _count_before_loading(path)
    data = read_bytes(path, "table", FILE_BYTES_MAX, SMALLER)
    if data.startswith(PARQUET_START) and b"\0" in data:
        from quorate.products.shares.client.tables.parquet_source import ParquetSource

        options.refuse("a Parquet file", *TEXT_OPTIONS)
        return ParquetSource(data, path.name)
    if data.startswith(WORKBOOK_STARTS):
        from quorate.products.shares.client.tables.workbook_source import WorkbookSource

        return WorkbookSource(data, path.name, options)
    from quorate.products.shares.client.tables.csv_source import CsvSource

    options.refuse("a CSV file", "sheet")
    require_text_within(path.name, [data[:MIB]])
    return CsvSource(data, path.name, options)


def _count_before_loading(path: Path) -> None:
    with suppress(OSError):  # `read_bytes` words the refusal
        if UNCOUNTED_BYTES_MAX < os.stat(expanded(path)).st_size <= FILE_BYTES_MAX:
            with open(expanded(path), "rb") as file:
                if file.read(4) not in (PARQUET_START, *WORKBOOK_STARTS):
                    require_text_within(path.name, iter(lambda: file.read(MIB), b""))
