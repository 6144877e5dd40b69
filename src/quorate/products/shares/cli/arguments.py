"""Converts the options of a job on secret shares into tables, secrets and public values."""

from __future__ import annotations

import contextlib
import csv
import dataclasses
import json
import math
import re
import unicodedata
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Any

from quorate import shares as qs
from quorate.cli.options.job_options import TableFileOptions, TableOptions
from quorate.errors import InvalidField
from quorate.files.saved_text import read_text
from quorate.model.units import MIB
from quorate.products.shares.client.tracing.tracer import require_weights_kept
from quorate.tables import Column, DataTable, column_of

MODEL_BYTES_MAX = 64 * MIB


def named(entries: Iterable[str], option: str, example: str) -> dict[str, str]:
    """Parse option values of the form NAME=value into a dictionary."""
    found: dict[str, str] = {}
    for entry in entries:
        name, equals, value = entry.partition("=")
        if not (name and equals) or name in found:
            message = f"{name} was passed twice" if name in found else "the value is not of the form NAME=value"
            raise InvalidField(message, field=option, fix=f"pass each name once, such as --{option} {example}")
        found[name] = value
    return found


def names_of(text: str) -> list[str]:
    """Split a comma-separated list of names. A name that contains a comma is written in double quotes, as in CSV."""
    with contextlib.suppress(csv.Error):
        return [name.strip() for name in next(csv.reader([text], skipinitialspace=True, strict=True)) or [""]]
    return [name.strip() for name in text.split(",")]


def titles_of(table: DataTable, text: str) -> list[str]:
    """Return the titles of the listed columns. A name with a comma needs quotes only if its parts are columns too."""
    pieces = text.split(",")
    endings: dict[int, list[str]] = {len(pieces): []}
    parts_max = 1 + max((title.count(",") for title in table), default=0)
    for start in reversed(range(len(pieces))):
        for end in range(start + 1, start + parts_max + 1):
            if end in endings and table.titles(name := ",".join(pieces[start:end]).strip()):
                endings.setdefault(start, [name, *endings[end]])
    return [table.title(name) for name in endings.get(0) or names_of(text)]


def value_of(text: str) -> Any:
    """Parse the text as a number, as JSON or as a comma-separated list. Return any other text unchanged."""
    for read in (int, float, json.loads):
        with contextlib.suppress(ValueError, RecursionError):
            return read(text)
    return [value_of(part.strip()) for part in text.removesuffix(",").split(",")] if "," in text else text


def argument_of(name: str, text: str) -> Any:
    """Parse the text like `value_of`, but reject a number whose comma or point could be a thousands separator."""
    if re.fullmatch(r"-?[1-9]\d{0,2}(\.000|(,\d{3})*,0\d\d(,\d{3})*(\.\d+)?)", text.strip()):
        raise InvalidField(
            "the value is ambiguous: its comma or point could be a thousands separator",
            field=name,
            fix="write 1000 or 1_000, 1.0, or a list as [1, 0]",
        )
    return value_of(text)


def numbers_of(text: str, option: str) -> list[float]:
    numbers = [value_of(part) for part in names_of(text)]
    if not all(type(number) in (int, float) and abs(number) < math.inf for number in numbers):
        raise InvalidField(
            f"{text[:40]!r} is not a list of numbers",
            field=option,
            fix="pass numbers separated by commas, such as 0,2.5",
        )
    return numbers


def levels_of(text: str) -> list[float]:
    """Parse a list of quantile levels, each written like 0.9 or 90%."""
    levels = [value_of(f"{part[:-1].strip()}e-2" if part.endswith("%") else part) for part in names_of(text)]
    if not all(type(level) in (int, float) and 0 <= level <= 1 for level in levels):
        raise InvalidField(
            f"{text[:40]!r} is not a valid list of quantiles",
            field="q",
            limit="0 to 1",
            fix="pass a value such as 0.9, 90% or 0.25,0.75",
        )
    return levels


def reading_of(options: TableFileOptions) -> dict[str, Any]:
    """Return the keyword arguments for `qs.table` that the user has set."""
    names = (field.name for field in dataclasses.fields(TableFileOptions))
    return {name: getattr(options, name) for name in names if getattr(options, name) not in (None, "", ())}


def secrets_of(
    paths: Sequence[str | Path], values: dict[str, str], options: TableOptions
) -> tuple[list[DataTable], dict[str, Column]]:
    """Load the tables and secret values, and apply --places (decimal places), --range and --categories to them."""
    each = (entry if "=" in entry else f"*={entry}" for entry in options.places)
    places = {name: value_of(text) for name, text in named(each, "places", "cost=2").items()}
    default_places = places.pop("*", None)
    ranges = {name: numbers_of(text, "range") for name, text in named(options.range, "range", "age=0,120").items()}
    listed = {name: names_of(text) for name, text in named(options.categories, "categories", "ward=a,b").items()}
    for name in () if paths else reading_of(options):
        raise InvalidField(
            "this option applies to a table, but no table was passed",
            field=name.replace("_", "-"),
            fix="omit the option, or pass a table with --file",
        )
    if len(paths) > 1 and (options.rows or options.skip_rows):
        raise InvalidField(
            "row numbers would apply to all the tables at once",
            field="rows" if options.rows else "skip-rows",
            fix="use --where, or load each table in Python with qs.table(..., rows=...)",
        )
    tables = [qs.table(path, places=default_places, **reading_of(options)) for path in paths]
    for option, stated, others in (("places", places, values), ("range", ranges, values), ("categories", listed, {})):
        for name in stated:
            if name not in others and not any(table.titles(name) for table in tables):
                fix = f"choose one of {', '.join(title for table in tables for title in table)[:200]}"
                raise InvalidField(f"there is no column {name!r}", field=option, fix=fix)
    for table in tables:
        table.state(_for_table(table, places), _for_table(table, ranges), _for_table(table, listed))
    secrets = {}
    for name, text in values.items():
        value = argument_of(name, text)
        secrets[name] = column_of(value, name, places.get(name, default_places), ranges.get(name))
        require_weights_kept(secrets[name], value)
    return tables, secrets


def _for_table(table: DataTable, stated: dict[str, Any]) -> dict[str, Any]:
    return {name: value for name, value in stated.items() if table.titles(name)}


def table_of(path: Path, options: TableOptions) -> DataTable:
    return secrets_of([path], {}, options)[0][0]


def layers_of(path: Path) -> list[tuple[Any, Any]]:
    text = read_text(path, "model", MODEL_BYTES_MAX)
    try:
        plain = [(layer["weights"], layer["bias"]) for layer in json.loads(text)["layers"]]
    except (ValueError, KeyError, TypeError, RecursionError):
        plain = []
    if not plain:
        fix = 'write JSON: {"layers": [{"weights": [[1, 2], [3, 4]], "bias": [0, 0]}]}'
        raise InvalidField(f"{path} does not describe the layers of a neural network", field="model", fix=fix)
    return plain


def keys_of(table: DataTable, name: str, wanted: str) -> tuple[Column, Column]:
    """Encode a text column and the text `wanted` as numbers. Their ranges do not reveal whether `wanted` occurs."""
    # Unicode can store an accent as part of its letter or as a separate character, so normalize before comparing.
    wanted, *texts = (unicodedata.normalize("NFC", text) for text in (wanted, *table.texts(name)))
    numbers, within = {text: number for number, text in enumerate(texts, 1)}, (0, table.rows)
    keys = column_of([numbers[text] for text in texts], name, 0, within)
    return keys, column_of(numbers.get(wanted.strip(), 0), "the wanted key", 0, within)
