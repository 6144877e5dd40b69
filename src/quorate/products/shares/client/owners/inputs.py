"""Turns an owner's table or vector into its inputs of a plan. Invalid data is rejected before any share is made."""

from __future__ import annotations

import io
import os
import re
from collections.abc import Collection, Mapping
from itertools import compress
from typing import Any, NamedTuple

import numpy as np

from quorate.client.user_text.user_warnings import print_warning
from quorate.crypto.digests import digest, keyed
from quorate.errors import BadTable, InvalidField, OwnerRange, OwnerShape, RowsNotAligned
from quorate.files.file_formatting import plural
from quorate.files.saved_text import decode_text, read_bytes
from quorate.model.proposal_files import ColumnRole
from quorate.model.units import DIGEST_BYTES, Digest
from quorate.products.shares.client.owners.proposal_summary import ProposedWork
from quorate.tables import FILE_BYTES_MAX, Column, DataTable, aligned, cell_by_cell, table
from quorate.tables.data_table import ColumnView
from quorate.tables.dates import read_dates
from quorate.tables.fixed_point import show_day
from quorate.tables.frame_columns import FrameColumn, read_column, read_identifiers
from quorate.tables.rounding import FOUND_PLACES_MAX, PlacesAdvice

NO_ROWS = Digest(bytes(DIGEST_BYTES))  # the value of `OwnNumbers.rows` if there is no key column
OR_ASK = "or ask the proposer for another proposal"
AVERAGE_PLACES = 6
QUIET_ROUNDING_MAX = 0.001
"""Rounding to the default places may change a vector by this fraction of its length without a warning."""
_SWAPPED_MARKS = str.maketrans(",.", ".,")


class OwnNumbers(NamedTuple):
    """An owner's inputs. `rows` digests the key column for its signed consent. `prints` are local column digests."""

    arrays: list[Any]
    rows: Digest
    prints: list[Digest]


class _Request(NamedTuple):
    column: Column
    role: ColumnRole

    @property
    def needs_values(self) -> bool:
        return self.role in ("", "optional") and not self.column.is_date


def opened(work: ProposedWork, source: Any, reading: Mapping[str, Any]) -> Any:
    """Load the table or vector from `source`, which may be None. `reading` has keywords of `qs.table`."""
    if work.is_average and isinstance(source, str | os.PathLike):
        _require_none(reading.keys() - {"decimal"}, "this option applies to a table, but an average takes a vector")
        return _read_vector(os.fspath(source), work.shapes[0][-1], reading.get("decimal") or ".")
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
        return _encode_vector(_vector(given), columns[0], length, work.sheet.clip)
    requests = [_Request(work.columns[at], work.roles[at]) for at in work.own[position]]
    try:
        _declare_columns(given, requests, key, work.rounded_to_integers)
        read = aligned([given], lambda: _read_columns(given, requests, work.sheet.salt))
    except BadTable as error:
        if isinstance(error.advice, PlacesAdvice):  # an owner cannot choose the decimal places
            error.fix = "ask the proposer to declare more places in qs.expect, or agree on a smaller unit"
        raise
    _require_declared_places(given, columns, read)
    if work.noise and position in work.others:
        _require_independent_cells(given, requests)
    if given.rows != length:
        text = f"the table does not have the proposed number of rows: it has {given.rows:,}" + (
            f" after {given.dropped:,} were dropped" if given.dropped else ""
        )
        raise OwnerShape(text, field=given.name, limit=f"{length:,}", fix=f"select the rows with --rows, {OR_ASK}")
    keys = given.texts(key) if key else []
    if len(set(keys)) < len(keys):
        raise RowsNotAligned(
            f"two rows have the same {key}", field=given.name, fix=f"keep one row for each {key} with --skip-rows"
        )
    order = sorted(range(length), key=keys.__getitem__) if key else slice(None)
    rows = keyed(work.sheet.salt, "rows of a join", *(one.encode() for one in sorted(keys))) if key else NO_ROWS
    arrays = [_integers(given, column, found) for column, found in zip(columns, read, strict=True)]
    for at, limit in work.list_key_limits(position).items():
        _require_few_rows(given, columns[at].name, arrays[at], limit)
    return OwnNumbers(
        [array[order] for array in arrays], rows, [one for request in requests for one in _list_prints(given, request)]
    )


def _declare_columns(given: DataTable, requests: list[_Request], key: str, rounded: Collection[Column]) -> None:
    columns = [one.column for one in requests if one.needs_values]
    for name in filter(None, (key, *(one.column.name for one in requests))):
        if not given.titles(name):
            fix = f"pass --header-row or --sheet, {OR_ASK}"
            raise OwnerShape(
                f"the table has no column {name}; its columns are {', '.join(given)[:200]}", field=given.name, fix=fix
            )
    places: dict[str, int | None] = {}
    for column in columns:
        if column.categories:
            continue
        # With None, the table detects the places that it needs. It rounds only if the proposer or owner asked for it.
        may_round = column.places or column in rounded or given.get_stated_places(column.name) == 0
        places[column.name] = column.places if may_round else None
    given.state(places, {}, {one.name: one.categories for one in columns if one.categories})
    given.use([one.column.name for one in requests if not one.role and one.needs_values], texts=[key] if key else [])


def _read_columns(given: DataTable, requests: list[_Request], salt: bytes) -> list[FrameColumn]:
    for request in requests:
        if (
            request.role or request.column.is_date
        ):  # with --missing drop, it may drop rows, whose other cells are then no error
            _view(given, request)
    return [_read_request(given, request, salt) for request in requests]


def _view(given: DataTable, request: _Request) -> ColumnView:
    return given.view(request.column.name, as_text=request.role == "identifier" or request.column.is_date)


def _read_request(given: DataTable, request: _Request, salt: bytes) -> FrameColumn:
    name = request.column.name
    if request.role == "presence":  # the values are not converted, so they may be anything
        return FrameColumn(Column(name, (~_view(given, request).is_missing).astype(np.int64), 0, 0, 1), None)
    if request.role == "identifier":
        return FrameColumn(read_identifiers(given, name, salt), None)
    if request.column.is_date:
        return _read_dates(given, request)
    if request.role == "optional":
        return read_column(given, name)
    try:
        return FrameColumn(given[name], None)
    except BadTable as error:
        if given.view(name).is_missing.any():
            error.extend_fix(f"to keep rows with missing cells, ask the proposer for missing={[name]} in qs.expect")
        raise


def _read_dates(given: DataTable, request: _Request) -> FrameColumn:
    name = request.column.name
    found = read_dates(given, name)
    if found.presence is not None and not request.role:
        fix = f"skip such rows with --missing drop, or ask the proposer for missing={[name]} in qs.expect"
        raise BadTable("the date is missing", field=given.place(name, int(found.presence.integers.argmin())), fix=fix)
    return found


def _require_independent_cells(given: DataTable, requests: list[_Request]) -> None:
    """Noise hides the change of one person's rows, so no cell may decide how those of other rows are read."""
    with_values = {one.column.name for one in requests if one.role != "presence"}
    for request in requests:
        view = _view(given, request)
        if request.role == "presence" and request.column.name not in with_values:
            cell_by_cell.require_plain_gaps(given, view)
        elif request.column.is_date:
            cell_by_cell.require_known_order(given, view)
        elif request.needs_values and not request.column.categories:
            cell_by_cell.require_known_mark(given, view)


def _require_few_rows(given: DataTable, name: str, keys: Any, limit: int) -> None:
    """Report a key with too many rows now. The operators would notice it after payment, or leave those rows out."""
    places: dict[int, list[int]] = {}
    for at, key in enumerate(keys.tolist()):
        earlier = places.setdefault(key, [])
        if len(earlier) == limit:
            others = f" and in {limit - 1:,} more" if limit > 1 else ""
            raise RowsNotAligned(
                f"the identifier is the same as in {given.place(name, earlier[0])}{others}",
                field=given.place(name, at),
                limit=f"{plural(limit, 'row')} for each {name}",
                fix="combine the rows, leave some out with --skip-rows, or ask the proposer for more rows_per_key",
            )
        earlier.append(at)


def _list_prints(given: DataTable, request: _Request) -> list[Digest]:
    """Return the digests by which a column is recognised if it is contributed again, in the same role or in another.

    They always cover the cells, because the presence of every complete column is the same. A column with missing cells
    has two: another study may have received it without those rows, or with them as zeros.
    """
    if not request.role and request.needs_values:
        versions = [given.texts(request.column.name)]
    else:
        view = _view(given, request)
        texts = [str(cell).strip() for cell in view.list_cells()]
        present = list(compress(texts, ~view.is_missing))
        if not present:  # all empty columns of one length are alike
            return []
        versions = [texts, present] if len(present) < len(texts) else [texts]
    return [digest("own column", *(cell.encode() for cell in sorted(texts))) for texts in versions]


def _require_declared_places(given: DataTable, columns: list[Column], read: list[FrameColumn]) -> None:
    lacking = [(asked, one) for asked, one in zip(columns, read, strict=True) if one.values.places != asked.places]
    if not lacking:
        return
    asked, (found, presence) = lacking[0]
    at = int(np.argmax((found.integers % 10**found.places != 0) & (presence is None or presence.integers == 1)))
    declaration = {column.name: min(needed.values.places, FOUND_PLACES_MAX) for column, needed in lacking}
    raise BadTable(
        f"the value {found.values[at]} is not an integer, but the study declares no decimal places for this column",
        field=given.place(asked.name, at),
        fix=f"ask the proposer for a new proposal with places={declaration} in qs.expect, or round the column yourself",
    )


def _integers(given: DataTable, asked: Column, read: FrameColumn) -> Any:
    found, presence = read
    integers = found.integers if presence is None else np.where(presence.integers, found.integers, asked.low)
    for at in np.flatnonzero((integers < asked.low) | (integers > asked.high))[:1]:
        value = show_day(int(integers[at])) if asked.is_date else found.values[at]
        raise OwnerRange(
            f"the value {value} is outside the proposed range",
            field=given.place(asked.name, at),
            limit=str(asked),
            fix=f"leave out the row with --skip-rows, {OR_ASK}",
        )
    return integers


def _read_vector(path: str, length: int, decimal: str) -> Any:
    """Read a vector from a `.npy` file, or from a text file with one number on each line."""
    if decimal not in (".", ","):
        raise InvalidField(f"{decimal!r} is not a decimal mark", field="decimal", fix="pass --decimal . or --decimal ,")
    data = read_bytes(path, "vector", FILE_BYTES_MAX)
    if data.startswith(b"\x93NUMPY"):
        return _vector(io.BytesIO(data))
    content = decode_text(data, path, "vector", BadTable)
    numbers: list[float] = []
    for word in re.finditer(r"\S+", content):
        if len(numbers) == length:
            raise OwnerShape(
                "the vector has more numbers than the proposal specifies",
                field="vector",
                limit=f"{length:,}",
                fix=f"correct the vector, {OR_ASK}",
            )
        try:
            numbers.append(float(word[0] if decimal == "." else word[0].translate(_SWAPPED_MARKS)))
        except ValueError:
            line = content.count("\n", 0, word.start()) + 1
            text = f"the file is not a list of numbers: line {line} of {path} has {word[0][:40]!r}"
            fix = "write one number on each line, without thousands separators; for decimal commas, pass --decimal ,"
            raise BadTable(text, field="vector", fix=fix) from None
    return np.array(numbers)


def _vector(source: Any) -> Any:
    try:
        if isinstance(source, io.BytesIO):
            source = np.load(source, allow_pickle=False)
        return np.asarray(source, float).ravel()
    except (ValueError, TypeError, EOFError, MemoryError):
        fix = "pass an array, a .npy file, or a text file with one number on each line"
        raise BadTable("the vector is not a list of numbers", field="vector", fix=fix) from None


def _encode_vector(vector: Any, asked: Column, length: int, clip: int) -> OwnNumbers:
    if vector.size != length:
        text = f"the vector has {vector.size:,} numbers, which differs from the proposal"
        raise OwnerShape(text, field="vector", limit=f"{length:,}", fix=f"correct the vector, {OR_ASK}")
    scaled = vector * 10.0**asked.places
    whole = np.rint(scaled)
    if clip and np.isfinite(norm := np.linalg.norm(scaled)):
        scaled = scaled * min(1, clip / max(norm, 1))
        whole = np.trunc(scaled)  # rounding up could exceed the clipping length
    if vector.any() and not whole.any():
        text = f"rounding to {asked.places} decimal places would turn every number of the vector into 0"
        raise BadTable(text, field="vector", fix="ask the proposer for more --places, or agree on a smaller unit")
    for at in np.flatnonzero(~((whole >= max(asked.low, -(2**62))) & (whole <= min(asked.high, 2**62))))[:1]:
        text = f"the value {vector[at]:g} is outside the proposed range"
        raise OwnerRange(text, field=f"vector[{at}]", limit=str(asked), fix=f"correct the vector, {OR_ASK}")
    lost, size = np.linalg.norm(whole - scaled), np.linalg.norm(scaled)
    if asked.places == AVERAGE_PLACES and lost > QUIET_ROUNDING_MAX * size:
        print_warning(
            f"rounding to {asked.places} decimal places changes your vector by {lost / size:.1%} of its length; "
            "to keep more, ask the proposer for more --places"
        )
    return OwnNumbers([whole.astype(np.int64)], NO_ROWS, [digest("own vector", vector.tobytes())])
