"""Splits CSV text whose dialect is known. Unlike `tables/`, which detects the dialect, this needs no extra package."""

from __future__ import annotations

import csv
import io
from collections.abc import Iterator

from quorate.model.units import MIB

CELL_LETTERS_MAX = 2 * MIB
"""The longest cell that `tables/` can encounter, since a row may span two of the blocks in which it reads a file."""


def split_rows(
    text: str, separator: str, *, has_quotes: bool = True, skips_spaces: bool = False, is_strict: bool = False
) -> Iterator[list[str]]:
    """Return the rows of `text`. With `is_strict`, a misplaced quotation mark raises csv.Error."""
    csv.field_size_limit(max(csv.field_size_limit(), CELL_LETTERS_MAX))  # the whole process shares this limit
    return csv.reader(
        io.StringIO(text, newline=""),
        delimiter=separator,
        skipinitialspace=skips_spaces,
        quoting=csv.QUOTE_MINIMAL if has_quotes else csv.QUOTE_NONE,
        strict=is_strict,
    )
