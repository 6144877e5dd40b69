"""Turns the options of a job on shares into tables, secrets and public values."""

from __future__ import annotations

import contextlib
import json
import math
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Any

from quorate import shares as qs
from quorate.cli.job_options import TableOptions
from quorate.client.drafting.input_sources import content_of
from quorate.errors import BadTable, InvalidField
from quorate.model.units import MIB
from quorate.products.shares.client.tables import Column, DataTable, column_of
from quorate.products.shares.client.tables.fixed_point import FOUND_PLACES_MAX

MODEL_BYTES_MAX = 64 * MIB


def named(entries: Iterable[str], option: str, example: str) -> dict[str, str]:
    """Reads options of the form NAME=value."""
    found: dict[str, str] = {}
    for entry in entries:
        name, equals, value = entry.partition("=")
        if not (name and equals) or name in found:
            said = f"{name} is given twice" if name in found else "a value has no name"
            raise InvalidField(said, field=option, fix=f"such as --{option} {example}")
        found[name] = value
    return found


def names_of(text: str) -> list[str]:
    return [name.strip() for name in text.split(",")]


def value_of(text: str) -> Any:
    """A number, JSON or a text. Commas make a list."""
    for read in (int, float, json.loads):
        with contextlib.suppress(ValueError, RecursionError):
            return read(text)
    return [value_of(part) for part in names_of(text.removesuffix(","))] if "," in text else text


def numbers_of(text: str, option: str) -> list[float]:
    numbers = [value_of(part) for part in names_of(text)]
    if not all(type(number) in (int, float) and abs(number) < math.inf for number in numbers):
        raise InvalidField(f"{text[:40]!r} is no list of numbers", field=option, fix="such as 0,2.5")
    return numbers


def secrets_of(
    paths: Sequence[str | Path], values: dict[str, str], options: TableOptions
) -> tuple[list[DataTable], dict[str, Column]]:
    """The tables and the secret values, each with what the options state for its names."""
    each = (entry if "=" in entry else f"*={entry}" for entry in options.places)
    places = {name: value_of(text) for name, text in named(each, "places", "cost=2").items()}
    usual = places.pop("*", None)
    ranges = {name: numbers_of(text, "range") for name, text in named(options.range, "range", "age=0,120").items()}
    listed = {name: names_of(text) for name, text in named(options.categories, "categories", "ward=a,b").items()}
    tables = [qs.table(path, places=usual, decimal=options.decimal) for path in paths]
    for option, stated, others in (("places", places, values), ("range", ranges, values), ("categories", listed, {})):
        for name in stated:
            if name not in others and not any(table.titles(name) for table in tables):
                fix = f"choose among {', '.join(title for table in tables for title in table)[:200]}"
                raise InvalidField(f"there is no column {name!r}", field=option, fix=fix)
    for table in tables:
        table.state(_of(table, places), _of(table, ranges), _of(table, listed))
    return tables, {
        name: column_of(value_of(text), name, places.get(name, usual), ranges.get(name))
        for name, text in values.items()
    }


def _of(table: DataTable, stated: dict[str, Any]) -> dict[str, Any]:
    return {name: value for name, value in stated.items() if table.titles(name)}


def table_of(path: Path, options: TableOptions) -> DataTable:
    return secrets_of([path], {}, options)[0][0]


def weights_of(numbers: Any, name: str, *, public: bool) -> Any:
    """Trained weights have more places than matter."""
    try:
        column = column_of(numbers, name)
    except BadTable:
        column = column_of(numbers, name, FOUND_PLACES_MAX)
    return qs.public(column.values) if public else column


def layers_of(path: Path, *, public: bool) -> list[list[Any]]:
    try:
        layers = json.loads(content_of(path, "model", MODEL_BYTES_MAX))["layers"]
        plain = [{name: layer[name] for name in ("weights", "bias")} for layer in layers]
    except (ValueError, KeyError, TypeError, RecursionError):
        plain = []
    if not plain:
        fix = 'write JSON: {"layers": [{"weights": [[1, 2], [3, 4]], "bias": [0, 0]}]}'
        raise InvalidField(f"{path} describes no layers", field="model", fix=fix)
    return [
        [weights_of(numbers, f"{name} {number}", public=public) for name, numbers in layer.items()]
        for number, layer in enumerate(plain, 1)
    ]


def keys_of(table: DataTable, name: str, wanted: str) -> tuple[Column, Column]:
    """A column of texts as numbers, and the number of `wanted`. The ranges are the same whether it occurs or not."""
    texts = table.texts(name)
    numbers, within = {text: number for number, text in enumerate(texts, 1)}, (0, table.rows)
    keys = column_of([numbers[text] for text in texts], name, 0, within)
    return keys, column_of(numbers.get(wanted.strip(), 0), "the wanted key", 0, within)
