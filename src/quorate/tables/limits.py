"""The size limits of a table. Each limit is checked before the corresponding memory is allocated."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable

import numpy as np

from quorate.errors import TooLarge
from quorate.model.units import MIB

FILE_BYTES_MAX = 256 * MIB
"""This limit also applies to the decompressed content of a workbook, or of one column of a Parquet file."""
LIMITS = {"rows": 10_000_000, "columns": 20_000, "cells": 50_000_000, "bytes": FILE_BYTES_MAX}
ROW_BYTES_MAX = MIB
SMALLER = "save only the rows and columns that you need"


def require_within(name: str, **counts: int) -> None:
    for unit, count in counts.items():
        if count > LIMITS[unit]:
            raise TooLarge(
                f"the table is too large: it has at least {count:,} {unit}",
                field=name,
                limit=f"{LIMITS[unit]:,} {unit}",
                fix=SMALLER,
            )


def _count(sign: str, block: bytes) -> int:
    data = np.frombuffer(block, np.uint8)
    found = data == ord(sign)
    if sign == " ":  # a run of spaces counts once
        found = found[1:] & (data[:-1] > ord(" "))
    return int(np.count_nonzero(found))


def require_text_within(name: str, blocks: Iterable[bytes], separator: str = ",") -> None:
    """Raise TooLarge if the text exceeds a limit. Line ends and separators are counted one block at a time."""
    counts: Counter[str] = Counter()
    signs = {*",;\t|", separator}
    for block in blocks:
        if len(block) >= ROW_BYTES_MAX and b"\n" not in block and b"\r" not in block:
            raise TooLarge(
                "a row is too long, or is never terminated",
                field=name,
                limit=f"{ROW_BYTES_MAX:,} bytes",
                fix="check that the file is a table",
            )
        counts.update({sign: _count(sign, block) for sign in {*"\n\r", *signs} if sign.encode() in block})
        rows = max(counts["\n"], counts["\r"])
        cells = rows + max(counts[sign] for sign in signs)
        require_within(name, rows=rows - 1, cells=cells, columns=cells // (rows + 1))
