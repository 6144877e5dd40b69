"""Imports the columns of a Frictionless Table Schema, of version 1 or 2."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import msgspec
from msgspec.structs import replace

from quorate.bundle.large_folder import stamp_file
from quorate.errors import BadText
from quorate.files.saved_text import read_text
from quorate.products.requests.client.describing import EMPTY_SHARE, derive_name
from quorate.products.requests.client.table_cells import Cells, parse_cell, read_cells, read_sample
from quorate.products.requests.rules.description import DRAFT_BYTES_MAX, Column, DraftTable, Layout
from quorate.texts.strict_parsers import read_json, typed

_DATES = {"date": "%Y-%m-%d", "datetime": "%Y-%m-%dT%H:%M:%S", "time": "%H:%M:%S", "yearmonth": "%Y-%m"}
_TYPES = {"string": "text", "year": "integer", **dict.fromkeys(_DATES, "date")}
_TYPES |= {kind: kind for kind in ("integer", "number", "boolean")}
_CONSTRAINTS = {"required", "unique", "minimum", "maximum", "enum"}
_FIXED = {"groupChar": "", "bareNumber": True, "fieldsMatch": "exact", "uniqueKeys": []}
"""Properties that change the meaning of data, with the only value that is supported."""


class _Unsupported(Exception):
    """Raised for a valid part of a schema that a description cannot express."""


def import_schema(path: Path, table: DraftTable, file: Path) -> DraftTable:
    """Return `table` with the columns of the schema in `path`. Raises BadText, which names what is not supported.

    The real `file` only decides which of the schema's spellings of booleans and missing values the mock uses.
    """
    schema = _read_schema(path)
    cells = read_cells(read_sample(stamp_file(file), is_csv=table.layout.format == "csv"), table)
    try:
        return _convert_schema(schema, table, cells)
    except _Unsupported as error:
        raise BadText(f"{error} is not supported", field=str(path), fix="remove it from a copy of the schema") from None
    except (AttributeError, LookupError, TypeError, ValueError) as error:
        message = f"the property {error} is missing" if isinstance(error, KeyError) else str(error)[:200]
        fix = "pass a Frictionless Table Schema of this file"
        raise BadText(f"the schema cannot be used: {message}", field=str(path), fix=fix) from None


def read_decimal_mark(path: Path) -> str:
    """Return the decimal mark of the schema's numbers, or an empty string if they do not have exactly one."""
    try:
        marks = {one.get("decimalChar", ".") for one in _read_schema(path)["fields"] if one.get("type") == "number"}
    except (AttributeError, LookupError, TypeError):
        return ""  # `import_schema` reports the error
    return next((mark for mark in ".," if marks == {mark}), "")


def _read_schema(path: Path) -> Any:
    return read_json(read_text(path, "schema", DRAFT_BYTES_MAX).encode(), str(path), bytes_max=DRAFT_BYTES_MAX)


def _convert_schema(schema: Any, table: DraftTable, cells: Cells) -> DraftTable:
    _require_supported(schema, "the schema")
    names = [field["name"] for field in schema["fields"]]
    if len(names) != len(table.columns) or (table.layout.header and names != [one.name for one in table.columns]):
        raise ValueError(f"its fields are not the columns of {table.file}, in their order")
    primary = _list_names(schema.get("primaryKey", []))
    columns = {}
    for field, found, own in zip(schema["fields"], table.columns, cells, strict=True):
        implied = {"required": True} if field["name"] in primary else {}
        implied |= {"unique": True} if [field["name"]] == primary else {}
        merged = {"missingValues": schema.get("missingValues", [""])} | field
        merged["constraints"] = field.get("constraints", {}) | implied
        columns[field["name"]] = _convert_field(merged, found, set(own), table.layout)
    if len(columns) < len(names):
        raise _Unsupported("a repeated field name")
    for foreign in schema.get("foreignKeys", []):
        children = _list_names(foreign["fields"])
        if len(children) != 1:
            raise _Unsupported("an entry of foreignKeys with several fields")
        resource = foreign["reference"].get("resource")
        parent = derive_name(Path(resource)) if resource else table.name
        key = f"{parent}.{_list_names(foreign['reference']['fields'])[0]}"
        columns[children[0]] = replace(columns[children[0]], key=key, range=None, categories=())
    combined = tuple(columns[name].name for name in primary)
    return replace(table, columns=tuple(columns.values()), primary_key=combined if len(combined) > 1 else ())


def _convert_field(field: Any, found: Column, cells: set[str], layout: Layout) -> Column:
    place = f"the field {field['name']!r}"
    _require_supported(field, place)
    kind = field.get("type", "any")
    form = field.get("format", "default").removeprefix("fmt:")
    limits = field["constraints"]
    unsupported = [f"the constraint {name}" for name in sorted(limits.keys() - _CONSTRAINTS)]
    unsupported += [f"the type {kind}"] * (kind not in (*_TYPES, "any"))
    unsupported += [f"the format {form}"] * (form != "default" and kind not in _DATES)
    unsupported += ["the constraint enum"] * ("enum" in limits and _TYPES.get(kind) in ("date", "boolean"))
    unsupported += ["a minimum or maximum without the other"] * (("minimum" in limits) != ("maximum" in limits))
    if unsupported:
        raise _Unsupported(f"{unsupported[0]} of {place}")
    if kind == "number" and field.get("decimalChar", layout.decimal) != layout.decimal:
        raise ValueError(f"the decimalChar of {place} is not the file's; pass --decimal")
    markers = _list_values(field["missingValues"])
    missing = [marker for marker in markers if marker in cells]
    values = msgspec.to_builtins(found) | {
        "type": _TYPES.get(kind, found.type),
        "missing": missing or markers or [""],
        "empty": EMPTY_SHARE if missing and not limits.get("required") else 0.0,
        "unique": limits.get("unique", False),
        "categories": _list_values(limits.get("enum", field.get("categories", []))),
        "format": found.format if found.group_sign and kind in ("integer", "number") else "",
        "note": field.get("description", field.get("title", "")),
    }
    if kind == "any":
        values |= {"format": found.format, "categories": values["categories"] or found.categories}
    if kind in _DATES and layout.format != "parquet":
        values["format"] = (found.format or _DATES[kind]) if form in ("default", "any") else form
    if kind == "boolean":
        spellings = (
            field.get("falseValues", ["false", "False", "FALSE", "0"]),
            field.get("trueValues", ["true", "True", "TRUE", "1"]),
        )
        values["categories"] = [next((one for one in listed if one in cells), listed[0]) for listed in spellings]
    column = typed(values, Column, place)
    listed = tuple(_parse_value(value, column, layout) for value in column.categories)
    if "minimum" in limits and not listed:
        ends = [_parse_value(limits[end], column, layout) for end in ("minimum", "maximum")]
        return replace(column, range=(ends[0], ends[1]))
    return replace(column, categories=listed)


def _parse_value(value: Any, column: Column, layout: Layout) -> Any:
    """Parse the value of a constraint, which a schema may give as a string in the format of the data."""
    if not isinstance(value, str) or column.type in ("text", "boolean"):
        return value
    parsed = parse_cell(value, column, layout)
    return parsed.isoformat() if column.type == "date" else parsed


def _require_supported(properties: Any, place: str) -> None:
    for name, value in _FIXED.items():
        if properties.get(name, value) != value:
            raise _Unsupported(f"the property {name} of {place}")


def _list_names(names: Any) -> list[str]:
    return [names] if isinstance(names, str) else list(names)


def _list_values(entries: Any) -> list[Any]:
    return [entry["value"] if isinstance(entry, dict) else entry for entry in entries]
