"""Turns an owner's TOML file into a directory for analysts: a signed description, and *mocks* (invented tables)."""

from __future__ import annotations

import math
import os
from collections import Counter
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any, NamedTuple

import msgspec

from quorate.bundle.format import sha256_of
from quorate.bundle.large_folder import StampedFile, stamp_file
from quorate.bundle.signatures import did_of_key
from quorate.errors import PolicyRefused
from quorate.files.private import replace_file, world_error
from quorate.files.saved_text import read_text
from quorate.products.requests.client.mock_files import write_mock
from quorate.products.requests.client.published import (
    OwnDescription,
    digest_salted,
    list_versions,
    read_description,
    read_table_file,
    store_published,
)
from quorate.products.requests.client.table_cells import Cells, find_misfits, parse_values, read_cells, read_sample
from quorate.products.requests.rules.description import (
    DESCRIPTION_FILE,
    DESCRIPTION_TYPE,
    DRAFT_BYTES_MAX,
    Column,
    Description,
    Draft,
    DraftTable,
    Layout,
    Table,
    TableForm,
    open_description,
    parse_draft,
)
from quorate.products.requests.rules.documents import sign_document
from quorate.publishing.private_data.withholding import SALT_BYTES
from quorate.publishing.signing_key import load_signing_key

_INVENT = "invent all of its rows, or remove the key mock to have them drawn"
_CHANCE_MAX = 1e-4
"""A mock row that equals a real row counts as a copy if the probability of a coincidence is below this."""


class Publication(NamedTuple):
    """What was published. `warnings` are about the real data, so only the owner may see them."""

    own: OwnDescription
    draft: Draft
    warnings: list[str]


def publish_draft(path: Path, out: Path) -> Publication:
    """Publish the TOML file `path` in the directory `out`. If nothing has changed, the version stays the same."""
    draft = parse_draft(read_text(path, "description", DRAFT_BYTES_MAX).encode(), str(path))
    files = {table.path: (path.parent / table.file).resolve() for table in draft.tables}
    _require_safe_directory(out, draft, [path.resolve(), *files.values()])
    reals = {name: stamp_file(file) for name, file in files.items()}
    cells: dict[str, Cells] = {}
    partial: list[str] = []
    for table in draft.tables:
        content = read_sample(reals[table.path], is_csv=table.layout.format == "csv") if table.columns else b""
        cells[table.name] = read_cells(content, table, table.file)
        if table.columns and len(content) < reals[table.path].size_bytes:
            partial.append(table.name)
    warnings = [f"{name}: the file is large, so only its first rows were compared" for name in partial]
    warnings += _list_omissions(draft)
    warnings += _list_misfits(draft, cells)
    mocks: dict[str, bytes] = {}
    for table in draft.tables:
        if not table.mock:
            mocks[table.path] = write_mock(table, draft.tables)
            continue
        if partial:
            message = f"the table {partial[0]} is too large to be compared with a mock of your own"
            raise PolicyRefused(message, field=table.mock, fix="remove the key mock to have its rows drawn")
        mocks[table.path] = read_table_file(path.parent / table.mock)
        _require_other_file(table, mocks[table.path], reals.values())
        _require_invented(table, read_cells(mocks[table.path], table, table.mock), draft, cells)
        if not any(column.identifying for column in table.columns):
            warnings.append(f"{table.name}: no column is identifying, so {table.mock} was not searched for real values")
    own = _sign_version(draft, reals, mocks, {name: str(file) for name, file in files.items()})
    store_published(own)
    # The description is written first, so that a rerun after a crash recognises the directory.
    for name, content in {DESCRIPTION_FILE: own.signed.to_bytes() + b"\n", **mocks}.items():
        try:
            (out / name).parent.mkdir(parents=True, exist_ok=True)
            replace_file(out / name, content)
            (out / name).chmod(0o644)
        except OSError as error:
            raise world_error(error, out / name, "writing") from None
    return Publication(own, draft, warnings)


def _require_safe_directory(out: Path, draft: Draft, private: list[Path]) -> None:
    """Reject an output directory that contains a private file, another description or unrelated files."""
    fix = "pass a new directory to --out"
    targets = [(out / table.path).resolve() for table in draft.tables]
    for file in private:
        if file.is_relative_to(out.resolve()) or file in targets:
            raise PolicyRefused(f"{out} is for analysts, but it contains {file.name}", field="out", fix=fix)
    if (out / DESCRIPTION_FILE).exists():
        earlier, _ = read_description(out)
        if (earlier.owner, earlier.name) != (did_of_key(load_signing_key()), draft.name):
            raise PolicyRefused(f"{out} contains another description, {earlier.name}", field="out", fix=fix)
    elif any(file.name != f"{DESCRIPTION_FILE}.new" for file in out.glob("*")):
        raise PolicyRefused(f"{out} contains other files", field="out", fix=fix)


def _list_omissions(draft: Draft) -> list[str]:
    """Return a warning for each table whose generated mock will mislead, because its description is incomplete."""
    warnings = []
    for table in (table for table in draft.tables if not table.mock):
        columns = [column for column in table.columns if column.type != "boolean" and column.empty < 1]
        bare = [one for one in columns if not (one.range or one.categories or one.key or one.identifying or one.unique)]
        unbounded = [column.name for column in bare if column.type != "text"]
        if bare and bare == columns:
            warnings.append(
                f"{table.name}: the description {draft.name!r} seems unedited, so the mock has arbitrary values, and "
                "no column is identifying; add ranges and categories, mark identifying columns, and publish again"
            )
        elif unbounded:
            names = ", ".join(unbounded[:3]) + (f" and {len(unbounded) - 3:,} more" if unbounded[3:] else "")
            warnings.append(f"{table.name}: the mock has arbitrary values in {names}; add a range or categories")
    return warnings


def _list_misfits(draft: Draft, cells: Mapping[str, Cells]) -> list[str]:
    parents = {column.key for table in draft.tables for column in table.columns}
    keys = {
        f"{table.name}.{column.name}": set(parse_values(own, column, table.layout).values())
        for table in draft.tables
        for column, own in zip(table.columns, cells[table.name], strict=True)
        if f"{table.name}.{column.name}" in parents
    }
    misfits = [misfit for table in draft.tables for misfit in find_misfits(table, cells[table.name], keys)]
    return sorted(misfits, key=lambda misfit: " longer than " in misfit)  # warnings about decimal places go last


def _require_other_file(table: DraftTable, mock: bytes, reals: Iterable[StampedFile]) -> None:
    if any(real.size_bytes == len(mock) and real.compute_sha256() == sha256_of(mock) for real in reals):
        raise PolicyRefused("the mock is a real file", field=table.mock, fix=_INVENT)


def _require_invented(table: DraftTable, mock: Cells, draft: Draft, cells: Mapping[str, Cells]) -> None:
    """Reject a mock that the owner supplied if a comparison finds real data in it."""
    identifying = {
        f"{other.name}.{column.name}": set(_normalize_cells(own, column, other.layout)) - {None}
        for other in draft.tables
        for column, own in zip(other.columns, cells[other.name], strict=True)
        if column.identifying
    }
    real = cells[table.name]
    mock_values, real_values = (
        [_normalize_cells(own, column, table.layout) for column, own in zip(table.columns, side, strict=True)]
        for side in (mock, real)
    )
    for column, invented in zip(table.columns, mock_values, strict=True):
        for place in (f"{table.name}.{column.name}", column.key):
            if number := next((at for at, value in enumerate(invented, 1) if value in identifying.get(place, ())), 0):
                message = f"data row {number} of the mock has a real value of the identifying column {place}"
                raise PolicyRefused(message, field=table.mock, fix=_INVENT)
    mock_rows = set(zip(*mock_values, strict=True))
    real_rows = set(zip(*real_values, strict=True))
    # If the real table has few distinct rows, invented rows equal real ones by chance, so this test is skipped.
    if mock_rows and 2 * len(real_rows) > len(real[0]) and 2 * len(mock_rows & real_rows) > len(mock_rows):
        raise PolicyRefused("most rows of the mock are rows of the real file", field=table.mock, fix=_INVENT)
    # A copied row is still real after it was given a new name or number.
    plain = [at for at, column in enumerate(table.columns) if not (column.identifying or column.unique or column.key)]
    for kept in dict.fromkeys([tuple(range(len(table.columns))), tuple(plain)]):
        if number := _find_copied_row([mock_values[at] for at in kept], [real_values[at] for at in kept]):
            message = f"data row {number} of the mock repeats a real row, which chance does not explain"
            raise PolicyRefused(message, field=table.mock, fix=_INVENT)


def _find_copied_row(mock: list[list[Any]], real: list[list[Any]]) -> int:
    """Return the number of a mock row that equals a real row beyond chance, or 0. Tables are lists of columns."""
    real_rows = Counter(zip(*real, strict=True))
    numbers = {row: at for at, row in enumerate(zip(*mock, strict=True), 1)}
    matches = [row for row in numbers if row in real_rows]
    if not matches:
        return 0
    size = real_rows.total()
    if len(real_rows) >= 10 and real_rows == Counter(zip(*mock, strict=True)):
        return 1
    # Duplicates among the real rows show how often rows match by chance, even if columns are correlated.
    repeated = sum(count for count in real_rows.values() if count > 1) / size
    if repeated > 0.1 and len(matches) <= 2 * repeated * len(numbers):
        return 0
    counts = [Counter(column) for column in real]
    rarest = sorted(
        (sum(math.log(count[value] / size) for count, value in zip(counts, row, strict=True)), numbers[row])
        for row in matches
    )
    # If independent columns give E expected matches this rare, the probability of k matches is below E**k / k!.
    pairs = math.log(len(real_rows) * len(mock[0]))
    chances = (k * (pairs + rarity) - math.lgamma(k + 1) for k, (rarity, _) in enumerate(rarest, 1))
    return rarest[0][1] if min(chances) < math.log(_CHANCE_MAX) else 0


def _normalize_cells(cells: list[str], column: Column, layout: Layout) -> list[Any]:
    """Return the values normalized for case, spaces and leading zeros. A missing value becomes None."""
    values = parse_values(cells, column, layout)
    for cell, value in values.items():
        if value is None or column.type == "text":
            values[cell] = " ".join(cell.casefold().split()) or None
    return list(map(values.get, cells))


def _sign_version(
    draft: Draft, reals: Mapping[str, StampedFile], mocks: Mapping[str, bytes], files: dict[str, str]
) -> OwnDescription:
    key = load_signing_key()
    owner = did_of_key(key)

    def build(version: int, salts: Mapping[str, str]) -> Description:
        tables = tuple(
            Table(
                **{field.name: getattr(table, field.name) for field in msgspec.structs.fields(TableForm)},
                mock_sha256=sha256_of(mocks[table.path]),
                real_sha256=digest_salted(salts.get(table.path, ""), reals[table.path]),
            )
            for table in draft.tables
        )
        return Description(owner, draft.name, version, tables, draft.checkers or (owner,), draft.threshold, draft.rules)

    version = 0
    for newest in list_versions(owner, draft.name)[-1:]:
        version = newest.description.version
        if build(version, newest.salts) == newest.description:
            return newest._replace(files=files)
    salts = {path: os.urandom(SALT_BYTES).hex() for path in files}
    signed = sign_document(DESCRIPTION_TYPE, build(version + 1, salts), key)
    return OwnDescription(*open_description(signed.to_bytes()), files, salts)
