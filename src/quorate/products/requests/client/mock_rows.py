"""Invents the rows of mock tables. Nothing here sees a real file, so a mock tells no more than its description."""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from random import Random
from typing import Any, NamedTuple

from quorate.errors import BadText
from quorate.products.requests.rules.description import Column, DraftTable, find_parent, parse_bound

_TEXTS = 5
_ATTEMPTS = 200


class Gap(NamedTuple):
    """A missing value, with the text that stands for it."""

    marker: str


def draw_columns(table: DraftTable, tables: Sequence[DraftTable]) -> list[list[Any]]:
    """Return the values of each column of a table's mock. `tables` are all that its keys can refer to."""
    columns = [_draw_column(table, column, tables, ()) for column in table.columns]
    keyed = [cells for column, cells in zip(table.columns, columns, strict=True) if column.name in table.primary_key]
    random = Random(table.name)
    seen: set[tuple[Any, ...]] = set()
    # Only repeated rows change, and they take values of their own columns, so categories and keys stay intact.
    for at, row in enumerate(list(zip(*keyed, strict=True))):
        others = (tuple(map(random.choice, keyed)) for _ in range(_ATTEMPTS))
        fresh = next((other for other in others if other not in seen), None) if row in seen else row
        if fresh is None:
            raise BadText("the primary key has too few combinations", field=table.name, fix="lower mock_rows")
        seen.add(fresh)
        for cells, value in zip(keyed, fresh, strict=True):
            cells[at] = value
    return columns


def _draw_column(table: DraftTable, column: Column, tables: Sequence[DraftTable], above: tuple[str, ...]) -> list[Any]:
    place = f"{table.name}.{column.name}"
    random = Random(place)
    gap_count = max(round(column.empty * table.mock_rows), len(column.missing)) if column.empty else 0
    count = table.mock_rows - gap_count
    if column.key:
        size, find_value = _list_parent_values(column, tables, (*above, place))
    else:
        size, find_value = _list_values(column, table.mock_rows)
    needed = range(size) if column.categories or column.type == "boolean" else sorted({0, size - 1})[:count]
    if count < len(needed) and column.empty < 1:
        raise BadText("the mock has too few rows for all categories", field=place, fix="raise mock_rows")
    if size < (count if column.unique else min(count, 1)):
        said = f"the column has only {size:,} possible values for {count:,} rows"
        raise BadText(said, field=place, fix="lower mock_rows, or allow more values")
    if column.unique:
        indexes = random.sample(range(size), max(count, 0))
    else:
        indexes = [*needed, *(random.randrange(size) for _ in range(count - len(needed)))][: max(count, 0)]
    gaps = [Gap(column.missing[at % len(column.missing)]) for at in range(min(gap_count, table.mock_rows))]
    cells = [*map(find_value, indexes), *gaps]
    random.shuffle(cells)
    return cells


def _list_parent_values(
    column: Column, tables: Sequence[DraftTable], above: tuple[str, ...]
) -> tuple[int, Callable[[int], Any]]:
    parent = find_parent(column, tables)
    assert parent
    table = next(table for table in tables if table is parent[0])
    if column.key in above:
        raise BadText("the keys refer to one another in a circle", field=above[0], fix="remove one of the keys")
    if table.mock:
        said = f"the key refers to {table.name}, whose mock is your own"
        raise BadText(said, field=above[-1], fix="supply a mock for this table too")
    cells = _draw_column(table, parent[1], tables, above)
    values = [cell for cell in dict.fromkeys(cells) if not isinstance(cell, Gap)]
    return len(values), values.__getitem__


def _list_values(column: Column, rows: int) -> tuple[int, Callable[[int], Any]]:
    """Return how many values a column can have, and a function that gives each of them by its index."""
    if column.type == "boolean":
        return 2, bool
    if column.categories:
        convert: Any = {"integer": int, "number": float, "text": str}[column.type]
        return len(column.categories), lambda at: convert(column.categories[at])
    is_distinct = column.unique or column.identifying
    if column.type == "text":
        return rows if is_distinct else _TEXTS, lambda at: f"mock-{at + 1}"
    if column.type == "date":
        first, last = (parse_bound(column, end) for end in column.range or ("2020-01-01", "2024-12-31"))
        assert isinstance(first, datetime)
        assert isinstance(last, datetime)
        has_time = any(part in column.format + column.stored for part in ("%H", "%I", "time"))
        step = timedelta(seconds=1) if has_time else timedelta(days=1)
        return (last - first) // step + 1, lambda at: (first + at * step).replace(tzinfo=UTC)
    places = 0 if column.type == "integer" else 2 if column.places is None else column.places
    top = 10_000 if column.group_sign else 100  # a script must meet the groups in the mock too
    ends = [Decimal(str(end)).scaleb(places) for end in column.range or ((1, rows) if is_distinct else (0, top))]
    low, high = math.ceil(ends[0]), math.floor(ends[1])
    return min(high - low + 1, 2**62), lambda at: low + at if column.type == "integer" else (low + at) / 10**places
