"""Writes a *mock* (a table of invented rows) in the format and dialect of its real file, so one script reads both."""

from __future__ import annotations

import io
import json
import math
import re
from collections.abc import Callable, Sequence
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from importlib.util import find_spec
from random import Random
from typing import Any, NamedTuple

from quorate.errors import BadText, MissingExtra
from quorate.products.requests.client.table_cells import require_reader
from quorate.products.requests.rules.description import Column, DraftTable, Layout, find_parent, parse_bound

_ARROW_TYPES = {"integer": "int64", "number": "double", "text": "string", "boolean": "bool", "date": "date32"}

_TEXTS = 5  # how many different values a text column gets by default
_ATTEMPTS = 200  # the random tries to replace a row's duplicate key


def write_mock(table: DraftTable, tables: Sequence[DraftTable]) -> bytes:
    """Return the content of a table's mock. Raise BadText if the description cannot be satisfied."""
    columns = draw_columns(table, tables)
    write = {"csv": _write_csv, "excel": _write_workbook, "parquet": _write_parquet}[table.layout.format]
    try:
        return write(table, columns)
    except (ValueError, LookupError, ArithmeticError, TypeError, RuntimeError) as error:
        message = f"the mock cannot be written as described: {str(error)[:200]}"
        raise BadText(message, field=table.name, fix="correct the layout or the columns") from None


def parse_arrow_type(text: str) -> Any:
    """Return the Arrow type that prints as `text`. Raises ValueError for one that a mock cannot have."""
    import pyarrow as pa

    if found := re.fullmatch(r"timestamp\[(\w+), tz=(.+)\]", text):
        return pa.timestamp(found[1], found[2])
    if found := re.fullmatch(r"decimal128\((\d+), (\d+)\)", text):
        return pa.decimal128(int(found[1]), int(found[2]))
    if found := re.fullmatch(r"dictionary<values=(\w+), indices=(\w+), ordered=([01])>", text):
        return pa.dictionary(pa.type_for_alias(found[2]), pa.type_for_alias(found[1]), found[3] == "1")
    if re.search("binary|duration|interval", text):
        raise ValueError(f"the type {text} is not supported")
    return pa.type_for_alias(text)


def _spell_value(value: Any, column: Column, layout: Layout) -> str:
    if isinstance(value, Gap):
        return value.marker
    if isinstance(value, bool):
        return str(column.categories[value] if column.categories else value)
    if isinstance(value, datetime):
        return value.strftime(column.format or "%Y-%m-%d")
    if isinstance(value, float):
        # Even a whole number has a decimal mark, so that readers do not take the column for integers.
        text = f"{value:_.{column.places}f}" if column.places and not column.categories else f"{value:_}"
        return text.replace(".", layout.decimal).replace("_", column.group_sign)
    return f"{value:_}".replace("_", column.group_sign) if isinstance(value, int) else str(value)


def _write_csv(table: DraftTable, columns: list[list[Any]]) -> bytes:
    layout = table.layout

    def quote(cell: str) -> str:
        is_plain = not any(sign in cell for sign in (layout.separator[0], '"', "\r", "\n"))
        is_visible = cell or (len(columns) > 1 and layout.separator != " ")
        return cell if layout.quotes == "text" or (is_plain and is_visible) else '"' + cell.replace('"', '""') + '"'

    pairs = zip(table.columns, columns, strict=True)
    rows = zip(*([_spell_value(value, column, layout) for value in values] for column, values in pairs), strict=True)
    header = [[column.name for column in table.columns[layout.row_names :]]] if layout.header else []
    lines = [*layout.preamble, *(layout.separator.join(map(quote, row)) for row in (*header, *rows))]
    return "".join(line + layout.line_end for line in lines).encode(layout.encoding)


def _write_workbook(table: DraftTable, columns: list[list[Any]]) -> bytes:
    if find_spec("xlsxwriter") is None:
        raise MissingExtra("xlsxwriter", "shares")
    import xlsxwriter

    layout = table.layout
    file = io.BytesIO()
    options = {"in_memory": True, "remove_timezone": True, "strings_to_formulas": False, "strings_to_urls": False}
    book = xlsxwriter.Workbook(file, options)
    book.set_properties({"created": datetime(2020, 1, 1)})
    try:
        for number in range(1, layout.sheet_number):
            book.add_worksheet(f"Empty{number}")
        sheet = book.add_worksheet(layout.sheet or None)
    except xlsxwriter.exceptions.XlsxWriterException as error:
        raise ValueError(error) from None
    sheet.write_column(0, 0, layout.preamble)
    for at, (column, values) in enumerate(zip(table.columns, columns, strict=True)):
        is_time = column.format.startswith("%H")
        dated = book.add_format({"num_format": "hh:mm:ss" if is_time else "yyyy-mm-dd"})
        header = [int(column.name) if re.fullmatch("[1-9][0-9]{0,8}", column.name) else column.name]
        for row, value in enumerate([*header[: layout.header], *values], len(layout.preamble)):
            if isinstance(value, Gap) or column.stored == "text":
                sheet.write(row, at, _spell_value(value, column, layout))
            elif isinstance(value, datetime):
                sheet.write_datetime(row, at, value.time() if is_time else value, dated)
            else:
                sheet.write(row, at, value)
    book.close()
    return file.getvalue()


def _write_parquet(table: DraftTable, columns: list[list[Any]]) -> bytes:
    require_reader()
    import pyarrow as pa
    import pyarrow.parquet

    arrays = [_build_array(column, values) for column, values in zip(table.columns, columns, strict=True)]
    mock = pa.table(arrays, [column.name for column in table.columns])
    if table.layout.index or any(column.pandas for column in table.columns):
        # The real file's pandas metadata is not copied, because it contains the number of rows.
        entries = [
            {"name": one.name, "field_name": one.name, "pandas_type": "object", "numpy_type": one.pandas or "object"}
            | {"metadata": None}
            for one in table.columns
        ]
        counting = {"kind": "range", "start": 0, "stop": table.mock_rows, "step": 1}
        index = [name if name in mock.column_names else counting | {"name": name} for name in table.layout.index]
        entry = {"index_columns": index, "column_indexes": [], "columns": entries}
        mock = mock.replace_schema_metadata({"pandas": json.dumps(entry)})
    file = io.BytesIO()
    pyarrow.parquet.write_table(mock, file)
    return file.getvalue()


def _build_array(column: Column, drawn: list[Any]) -> Any:
    import pyarrow as pa

    kind = parse_arrow_type(column.stored or _ARROW_TYPES[column.type])
    values = [None if isinstance(value, Gap) else value for value in drawn]
    if pa.types.is_dictionary(kind):
        listed = list(map(str, column.categories)) if column.type == "text" else list(column.categories)
        codes = {
            value: at for at, value in enumerate(listed or sorted({value for value in values if value is not None}))
        }
        indexes = pa.array(list(map(codes.get, values)), kind.index_type)
        return pa.DictionaryArray.from_arrays(indexes, pa.array(list(codes), kind.value_type), ordered=kind.ordered)
    if pa.types.is_decimal(kind):
        values = [None if value is None else round(Decimal(str(value)), kind.scale) for value in values]
    elif pa.types.is_time(kind):
        values = [value and value.time() for value in values]
    return pa.array(values, kind)


# The code below generates mock rows. It never reads a real file, so a mock reveals only what its description does.


class Gap(NamedTuple):
    """A missing value, with the text that represents it."""

    marker: str


def draw_columns(table: DraftTable, tables: Sequence[DraftTable]) -> list[list[Any]]:
    """Return the values of each column of a table's mock. `tables` are all that its keys can refer to."""
    columns = [_draw_column(table, column, tables, ()) for column in table.columns]
    keyed = [cells for column, cells in zip(table.columns, columns, strict=True) if column.name in table.primary_key]
    random = Random(table.name)
    seen: set[tuple[Any, ...]] = set()
    # Redraw only duplicate primary keys, from the same columns' values, so categories and foreign keys stay valid.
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
        message = f"the column has only {size:,} possible values for {count:,} rows"
        raise BadText(message, field=place, fix="lower mock_rows, or allow more values")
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
        message = f"the key refers to {table.name}, whose mock is your own"
        raise BadText(message, field=above[-1], fix="supply a mock for this table too")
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
    top = 10_000 if column.group_sign else 100  # large enough to need a thousands separator
    ends = [Decimal(str(end)).scaleb(places) for end in column.range or ((1, rows) if is_distinct else (0, top))]
    low, high = math.ceil(ends[0]), math.floor(ends[1])
    return min(high - low + 1, 2**62), lambda at: low + at if column.type == "integer" else (low + at) / 10**places
