"""Reads Parquet. It needs the extra `parquet`."""

from __future__ import annotations

from typing import Any

from quorate.errors import BadTable, MissingExtra

MAGIC = b"PAR1"


def parquet_columns(data: bytes, name: str) -> list[tuple[str, Any]]:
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
