"""Rejects a column in which one cell could decide how the others are read. Differential privacy needs that."""

from __future__ import annotations

import numpy as np

from quorate.errors import BadTable
from quorate.tables.data_table import ColumnView, DataTable
from quorate.tables.dates import AS_ISO, is_order_inferred
from quorate.tables.text_numbers import MARK_NAMES

_REASON = "noise protects only cells that are read on their own"


def require_plain_gaps(table: DataTable, view: ColumnView) -> None:
    """In a column whose values are not read, a cell such as `unknown` is missing only if no other cell is a label."""
    for at in np.flatnonzero(view.is_missing != view.source.nulls(view.position)[view.rows])[:1]:
        message = f"{_REASON}, but the other cells decide whether {str(view.list_cells()[at])[:40]!r} is missing"
        raise BadTable(message, field=table.place(view.title, at), fix="leave every missing cell empty")


def require_known_order(table: DataTable, view: ColumnView) -> None:
    for at, cell in enumerate(view.list_cells()):
        if is_order_inferred(cell):
            message = f"{_REASON}, but the other dates decide whether {cell!r} has the day first"
            raise BadTable(message, field=table.place(view.title, at), fix=AS_ISO)


def require_known_mark(table: DataTable, view: ColumnView) -> None:
    if not table.get_stated_mark() and MARK_NAMES[","] in view.source.numbers(view.position).remarks:
        message = f"{_REASON}, but the decimal comma is inferred from the whole column"
        raise BadTable(message, field=f"column {view.title} of {table.name}", fix="pass --decimal ,")
