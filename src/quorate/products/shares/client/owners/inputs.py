"""Turns an owner's table or vector into its inputs of a plan. Each refusal comes before any share is made."""

from __future__ import annotations

import io
import os
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np

from quorate.client.drafting.input_sources import content_of
from quorate.crypto.digests import digest, keyed
from quorate.errors import BadTable, OwnerRange, OwnerShape, RowsNotAligned
from quorate.model.units import DIGEST_BYTES, Digest
from quorate.products.shares.client.owners.proposal_summary import ProposedWork
from quorate.products.shares.client.tables import FILE_BYTES_MAX, Column, DataTable, table

NO_ROWS = Digest(bytes(DIGEST_BYTES))
ASK = "or ask the proposer for another proposal"


class OwnNumbers(NamedTuple):
    """`rows` goes into the consent. `prints` stand for the columns, and never leave this machine."""

    arrays: list[Any]
    rows: Digest
    prints: list[Digest]


def numbers_of(work: ProposedWork, position: int, source: Any) -> OwnNumbers:
    columns, length = [work.columns[at] for at in work.own[position]], work.shapes[position][-1]
    if work.is_average:
        return _of_vector(_vector(source), columns[0], length, work.sheet.clip)
    given, key = source if isinstance(source, DataTable) else table(source), work.sheet.key
    if given.rows != length:
        raise OwnerShape(f"it has {given.rows:,} rows", field=given.name, limit=f"{length:,}", fix=f"correct it, {ASK}")
    for name in filter(None, (key, *(column.name for column in columns))):
        if not given.titles(name):
            raise OwnerShape(f"it has no column {name}", field=given.name, fix=f"add it, {ASK}")
    keys = given.texts(key) if key else []
    if len(set(keys)) < len(keys):
        raise RowsNotAligned(f"two rows have the same {key}", field=given.name, fix="give each one row")
    order = sorted(range(length), key=keys.__getitem__) if key else slice(None)
    rows = keyed(work.sheet.salt, "rows of a join", *(one.encode() for one in sorted(keys))) if key else NO_ROWS
    prints = [digest("own column", *(cell.encode() for cell in sorted(given.texts(one.name)))) for one in columns]
    return OwnNumbers([_integers(given, column)[order] for column in columns], rows, prints)


def _integers(given: DataTable, asked: Column) -> Any:
    name = asked.name
    given.state(
        {} if asked.categories else {name: asked.places}, {}, {name: asked.categories} if asked.categories else {}
    )
    integers = given[name].integers
    for at in np.flatnonzero((integers < asked.low) | (integers > asked.high))[:1]:
        said = f"{given[name].values[at]} is outside its range"
        raise OwnerRange(said, field=given.place(name, at), limit=str(asked), fix=f"correct it, {ASK}")
    return integers


def _vector(source: Any) -> Any:
    """From an array, a `.npy` file, or a text with one number in each line."""
    try:
        if isinstance(source, str | os.PathLike):
            data = content_of(Path(source), "vector", FILE_BYTES_MAX)
            is_array = data.startswith(b"\x93NUMPY")
            source = np.load(io.BytesIO(data), allow_pickle=False) if is_array else data.decode().split()
        return np.asarray(source, float).ravel()
    except (ValueError, TypeError, EOFError, MemoryError):
        fix = "give an array, a .npy file, or a text with one number in each line"
        raise BadTable("it is no list of numbers", field="vector", fix=fix) from None


def _of_vector(vector: Any, asked: Column, length: int, clip: int) -> OwnNumbers:
    if vector.size != length:
        said = f"it has {vector.size:,} numbers"
        raise OwnerShape(said, field="vector", limit=f"{length:,}", fix=f"correct it, {ASK}")
    scaled = vector * 10.0**asked.places
    if clip and np.isfinite(norm := np.linalg.norm(scaled)):
        scaled = np.trunc(scaled * min(1, clip / max(norm, 1)))  # rounding up could make it longer again
    whole = np.rint(scaled)
    for at in np.flatnonzero(~((whole >= max(asked.low, -(2**62))) & (whole <= min(asked.high, 2**62))))[:1]:
        said = f"{vector[at]:g} is outside its range"
        raise OwnerRange(said, field=f"vector[{at}]", limit=str(asked), fix=f"correct it, {ASK}")
    return OwnNumbers([whole.astype(np.int64)], NO_ROWS, [digest("own vector", vector.tobytes())])
