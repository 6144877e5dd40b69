"""Reads the columns of a table as pandas sees them, with missing cells and texts, and reads identifiers for joins."""

from __future__ import annotations

import re
import unicodedata
from dataclasses import replace
from decimal import Decimal
from typing import Any, NamedTuple
from uuid import UUID

import numpy as np

from quorate.crypto.digests import keyed
from quorate.errors import BadTable, Fix, Options
from quorate.tables.data_table import ColumnView, DataTable
from quorate.tables.doubts import UnclearTable
from quorate.tables.fixed_point import Column
from quorate.tables.spelling import NA_MARKERS, STORED

CATEGORIES_MAX = 256
IDENTIFIER_BITS = 60
SPREADSHEET_DIGITS = 15
ZEROED_CELLS_MIN = 5
"""If this many long identifiers all have only zeros after the digits that a spreadsheet keeps, that is no accident."""
_WRAPPED_DIGITS = re.compile(r"""(0|-?[1-9][0-9]*)\.0|'([0-9]+)|="([^"]+)\"""")
"""An integer that was saved as a float, or an identifier that is protected from a spreadsheet."""
_SCIENTIFIC = re.compile(r"-?[0-9](?:[.,][0-9]+[eE]\+?|[eE]\+)[0-9]{1,3}")
_FORMATTED = re.compile(r"[1-9][0-9]{0,2}(?:[,'’\xa0\u202f][0-9]{3})+(?:[.,]0+)?|[0-9]+(?:,0+|\.00+)")
_GROUPED = re.compile(r"[1-9][0-9]{0,2}(?:[. ][0-9]{3})+")


class FrameColumn(NamedTuple):
    """A column that may have missing cells. They hold the lowest number of the range in `values`, and 0 in `presence`,
    which is None if no cell is missing."""

    values: Column
    presence: Column | None


def read_column(table: DataTable, name: str) -> FrameColumn:
    """Read a column of numbers or categories. The same objects are returned for as long as the rows stay the same."""
    view = table.view(name)
    if not (view.is_text or view.is_missing.any()):
        return FrameColumn(_read_complete(table, view), None)
    if None not in view.derived:
        is_present = ~view.is_missing
        present = _find_categories(table, view) if view.is_text else _read_present(view)
        integers = np.full(len(view.rows), present.low, np.int64)
        integers[is_present] = present.integers
        presence = Column(view.title, is_present.astype(np.int64), 0, 0, 1, labels=(view.labels,))
        values = replace(present, integers=integers, labels=(view.labels,))
        view.derived[None] = values, None if is_present.all() else presence
    return FrameColumn(*view.derived[None])


def _read_complete(table: DataTable, view: ColumnView) -> Column:
    try:
        return table[view.title]
    except UnclearTable:
        _read_present(view)  # raises the same error, with the advice that applies to a frame
        raise


def _read_present(view: ColumnView) -> Column:
    try:
        return view.convert(view.rows[~view.is_missing])
    except UnclearTable as error:
        if any(choice.options.get("missing") == "drop-text" for choice in error.choices):
            error.extend_fix("if the column holds labels, state its categories")
        raise


def _find_categories(table: DataTable, view: ColumnView) -> Column:
    """Return the cells that are not missing, as indexes into the column's own categories."""
    if typed := view.source.find_categories(view.position):
        listed, codes = typed[0], typed[1][view.rows[~view.is_missing]]
    else:
        cells = zip(view.list_cells(), view.is_missing, strict=True)
        texts = [unicodedata.normalize("NFC", str(cell).strip()) for cell, is_missing in cells if not is_missing]
        listed = sorted(set(texts))
        code_of = {text: code for code, text in enumerate(listed)}
        codes = [code_of[text] for text in texts]
    if len(listed) > CATEGORIES_MAX:
        raise BadTable(
            f"the column has {len(listed):,} categories",
            field=f"column {view.title} of {table.name}",
            limit=f"{CATEGORIES_MAX} categories",
            fix="combine them into fewer groups, or declare dates in qs.expect; use an identifier only as a merge key",
        )
    return Column(view.title, np.asarray(codes, np.int64), 0, 0, max(len(listed) - 1, 0), tuple(listed))


def read_identifiers(table: DataTable, name: str, salt: bytes) -> Column:
    """Return a keyed digest of each cell's text. `salt` has 32 bytes. The result is cached like that of `read_column`.

    An integer has the same text in every kind of table, whether it is stored as text, as an integer or as a float.
    Raises BadTable for a missing identifier and for a damaged one, which would silently match the wrong row or none.
    """
    view = table.view(name, as_text=True)
    if salt not in view.derived:
        digests = b"".join(
            keyed(salt, "identifier", text.encode(errors="surrogatepass")) for text in _list_identifiers(table, view)
        )
        starts = np.frombuffer(digests, ">u8").reshape(len(view.rows), -1)[:, 0]
        integers = (starts >> np.uint64(64 - IDENTIFIER_BITS)).astype(np.int64)
        view.derived[salt] = Column(view.title, integers, 0, 0, 2**IDENTIFIER_BITS - 1, labels=(view.labels,)), None
    return view.derived[salt][0]


def _list_identifiers(table: DataTable, view: ColumnView) -> list[str]:
    cells = view.list_cells()
    texts = []
    for at, (cell, is_missing) in enumerate(zip(cells, view.is_missing.tolist(), strict=True)):
        text = "" if is_missing else _spell_identifier(cell)
        if text is None:
            raise _refuse_identifier(table.place(view.title, at), cell, _explain_damage(cell))
        if text in NA_MARKERS or not text.strip("-–—.?"):
            fix = Fix(
                "enter the identifier, or leave out the row with ",
                Options(skip_rows=str(view.source.rows[view.rows[at]])),
            )
            raise BadTable("the identifier is missing", field=table.place(view.title, at), fix=fix)
        texts.append(text)
    # Some registers write identifiers such as 943 476 591 on purpose, but then all of them have the same length.
    is_uneven = len(set(map(len, texts))) > 1
    if all(text.isdigit() or _FORMATTED.fullmatch(text) or (is_uneven and _GROUPED.fullmatch(text)) for text in texts):
        for at in [at for at, text in enumerate(texts) if not text.isdigit()][:1]:
            raise _refuse_identifier(table.place(view.title, at), cells[at], "is formatted like an amount")
    long = [at for at, text in enumerate(texts) if len(text) > SPREADSHEET_DIGITS and text.isdigit()]
    if len(long) >= ZEROED_CELLS_MIN and not any(texts[at][SPREADSHEET_DIGITS:].strip("0") for at in long):
        cause = f"and all other long ones end in zeros, because a spreadsheet keeps only {SPREADSHEET_DIGITS} digits"
        raise _refuse_identifier(table.place(view.title, long[0]), cells[long[0]], cause)
    return texts


def _spell_identifier(cell: Any) -> str | None:
    """Return the text by which a cell is matched, or None if the cell may no longer show the original identifier."""
    if isinstance(cell, str):
        text = unicodedata.normalize("NFC", cell.strip())
        if cell.endswith(STORED) or _SCIENTIFIC.fullmatch(text):
            return None
        found = _WRAPPED_DIGITS.fullmatch(text)
        return found[1] or found[2] or found[3].strip() if found else text
    if isinstance(cell, float | np.floating):
        is_exact = float(cell).is_integer() and abs(float(cell)) < 2 ** (np.finfo(type(cell)).nmant + 1)
        return str(int(cell)) if is_exact else None
    if isinstance(cell, Decimal):
        return str(int(cell)) if cell.is_finite() and cell == int(cell) else None
    return str(cell) if isinstance(cell, int | np.integer | UUID) and not isinstance(cell, bool) else None


def _explain_damage(cell: Any) -> str:
    if isinstance(cell, str) and not cell.endswith(STORED):
        return "is in scientific notation, so a spreadsheet has probably cut off its last digits"
    if isinstance(cell, str | float | np.floating | Decimal):
        return "is stored as a fraction or as a rounded number, so it may have lost digits"
    return "is neither text nor an integer"


def _refuse_identifier(place: str, cell: Any, cause: str) -> BadTable:
    fix = "export the table again from its origin, with this column as text (in pandas, read it with dtype=str)"
    return BadTable(f"the identifier {str(cell).strip()[:40]!r} {cause}", field=place, fix=fix)
