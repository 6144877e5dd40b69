"""Turns an owner's table or vector into its inputs of a plan. Each refusal comes before any share is made."""

from __future__ import annotations

import io
import os
import re
from collections.abc import Mapping
from typing import Any, NamedTuple

import numpy as np

from quorate.crypto.digests import digest, keyed
from quorate.errors import BadTable, InvalidField, OwnerRange, OwnerShape, RowsNotAligned
from quorate.files.saved_text import decode_text, read_bytes
from quorate.model.units import DIGEST_BYTES, Digest
from quorate.products.shares.client.owners.proposal_summary import ProposedWork
from quorate.tables import FILE_BYTES_MAX, Column, DataTable, table

NO_ROWS = Digest(bytes(DIGEST_BYTES))
ASK = "or ask the proposer for another proposal"
_SWAPPED_MARKS = str.maketrans(",.", ".,")


class OwnNumbers(NamedTuple):
    """`rows` goes into the consent. `prints` stand for the columns, and never leave this machine."""

    arrays: list[Any]
    rows: Digest
    prints: list[Digest]


def opened(work: ProposedWork, source: Any, reading: Mapping[str, Any]) -> Any:
    """The table or the vector, or None for None. `reading` has keywords of `qs.table`."""
    if work.is_average and isinstance(source, str | os.PathLike):
        _require_none(reading.keys() - {"decimal"}, "this option applies to a table, but an average takes a vector")
        return _vector_in(os.fspath(source), work.shapes[0][-1], reading.get("decimal") or ".")
    if source is None or work.is_average or isinstance(source, DataTable):
        _require_none(set(reading), "this option applies to a table file, but no file was passed")
        return source
    _require_none(
        reading.keys() & {"columns", "places", "ranges", "categories"},
        "the proposal already specifies the columns, places, ranges and categories",
    )
    return table(source, **reading)


def _require_none(options: set[str], reason: str) -> None:
    if options:
        raise InvalidField(reason, field=min(options).replace("_", "-"), fix="omit the option")


def numbers_of(work: ProposedWork, position: int, source: Any) -> OwnNumbers:
    columns, length = [work.columns[at] for at in work.own[position]], work.shapes[position][-1]
    given, key = opened(work, source, {}), work.sheet.key
    if work.is_average:
        return _of_vector(_vector(given), columns[0], length, work.sheet.clip)
    _read_columns(given, columns, key)
    if given.rows != length:
        said = f"the table does not have the proposed number of rows: it has {given.rows:,}" + (
            f" after {given.dropped:,} were dropped" if given.dropped else ""
        )
        raise OwnerShape(said, field=given.name, limit=f"{length:,}", fix=f"select the rows with --rows, {ASK}")
    keys = given.texts(key) if key else []
    if len(set(keys)) < len(keys):
        raise RowsNotAligned(
            f"two rows have the same {key}", field=given.name, fix=f"keep one row for each {key} with --skip-rows"
        )
    order = sorted(range(length), key=keys.__getitem__) if key else slice(None)
    rows = keyed(work.sheet.salt, "rows of a join", *(one.encode() for one in sorted(keys))) if key else NO_ROWS
    prints = [digest("own column", *(cell.encode() for cell in sorted(given.texts(one.name)))) for one in columns]
    return OwnNumbers([_integers(given, column)[order] for column in columns], rows, prints)


def _read_columns(given: DataTable, columns: list[Column], key: str) -> None:
    names = [column.name for column in columns]
    for name in filter(None, (key, *names)):
        if not given.titles(name):
            fix = f"pass --header-row or --sheet, {ASK}"
            raise OwnerShape(
                f"the table has no column {name}; its columns are {', '.join(given)[:200]}", field=given.name, fix=fix
            )
    places = {one.name: one.places for one in columns if not one.categories}
    given.state(places, {}, {one.name: one.categories for one in columns if one.categories})
    given.use(names, texts=[key] if key else [])


def _integers(given: DataTable, asked: Column) -> Any:
    name = asked.name
    integers = given[name].integers
    for at in np.flatnonzero((integers < asked.low) | (integers > asked.high))[:1]:
        said = f"the value {given[name].values[at]} is outside the proposed range"
        raise OwnerRange(
            said, field=given.place(name, at), limit=str(asked), fix=f"leave out the row with --skip-rows, {ASK}"
        )
    return integers


def _vector_in(path: str, length: int, decimal: str) -> Any:
    """From a `.npy` file, or a text with one number in each line."""
    if decimal not in (".", ","):
        raise InvalidField(f"{decimal!r} is not a decimal mark", field="decimal", fix="pass --decimal . or --decimal ,")
    data = read_bytes(path, "vector", FILE_BYTES_MAX)
    if data.startswith(b"\x93NUMPY"):
        return _vector(io.BytesIO(data))
    text = decode_text(data, path, "vector", BadTable)
    numbers: list[float] = []
    for word in re.finditer(r"\S+", text):
        if len(numbers) == length:
            raise OwnerShape(
                "the vector has more numbers than the proposal specifies",
                field="vector",
                limit=f"{length:,}",
                fix=f"correct the vector, {ASK}",
            )
        try:
            numbers.append(float(word[0] if decimal == "." else word[0].translate(_SWAPPED_MARKS)))
        except ValueError:
            line = text.count("\n", 0, word.start()) + 1
            said = f"the file is not a list of numbers: line {line} of {path} has {word[0][:40]!r}"
            fix = "write one number on each line, without thousands separators; for decimal commas, pass --decimal ,"
            raise BadTable(said, field="vector", fix=fix) from None
    return np.array(numbers)


def _vector(source: Any) -> Any:
    try:
        if isinstance(source, io.BytesIO):
            source = np.load(source, allow_pickle=False)
        return np.asarray(source, float).ravel()
    except (ValueError, TypeError, EOFError, MemoryError):
        fix = "pass an array, a .npy file, or a text file with one number on each line"
        raise BadTable("the vector is not a list of numbers", field="vector", fix=fix) from None


def _of_vector(vector: Any, asked: Column, length: int, clip: int) -> OwnNumbers:
    if vector.size != length:
        said = f"the vector has {vector.size:,} numbers, which differs from the proposal"
        raise OwnerShape(said, field="vector", limit=f"{length:,}", fix=f"correct the vector, {ASK}")
    scaled = vector * 10.0**asked.places
    if clip and np.isfinite(norm := np.linalg.norm(scaled)):
        scaled = np.trunc(scaled * min(1, clip / max(norm, 1)))  # rounding up could make it longer again
    whole = np.rint(scaled)
    if vector.any() and not whole.any():
        said = f"rounding to {asked.places} decimal places would turn every number of the vector into 0"
        raise BadTable(said, field="vector", fix="ask the proposer for more --places, or agree on a smaller unit")
    for at in np.flatnonzero(~((whole >= max(asked.low, -(2**62))) & (whole <= min(asked.high, 2**62))))[:1]:
        said = f"the value {vector[at]:g} is outside the proposed range"
        raise OwnerRange(said, field=f"vector[{at}]", limit=str(asked), fix=f"correct the vector, {ASK}")
    return OwnNumbers([whole.astype(np.int64)], NO_ROWS, [digest("own vector", vector.tobytes())])
