"""Combines secret tables: by a join on a key, or by putting their rows below each other."""

from __future__ import annotations

import operator
from collections.abc import Mapping, Sequence
from functools import partial
from typing import Any, NamedTuple

import numpy as np

from quorate.errors import NotOnShares
from quorate.products.shares.client.frames.sources import Cells, LazyColumn, PandasType, Rows, both
from quorate.products.shares.client.frames.statistics import as_mask
from quorate.products.shares.client.frames.unused_categories import note_exclusions
from quorate.products.shares.client.tracing.routines.catalogue import call_routine
from quorate.products.shares.client.tracing.secret import Secret

_MAY_REPEAT = {
    **dict.fromkeys(("1:1", "one_to_one"), (False, False)),
    **dict.fromkeys(("m:1", "many_to_one"), (True, False)),
    **dict.fromkeys(("1:m", "one_to_many"), (False, True)),
}


class Side(NamedTuple):
    """One table of a join, with the name and the column of its key."""

    columns: Mapping[str, LazyColumn]
    rows: Rows
    key_name: str
    key: LazyColumn


def _read_keys(left: Side, right: Side) -> list[Cells]:
    keys = []
    for side in (left, right):
        cells = side.key.read_key() if side.key.read_key else None
        if cells is None or cells.presence is not None:
            message = f"the key {side.key_name} must be an unchanged column of a table, without missing cells"
            raise NotOnShares(message, fix="prepare the key before you share the table")
        keys.append(cells)
    values: list[Any] = [cells.values.value for cells in keys]
    if (
        len(
            {(cells.is_identifier, cells.categories, cells.time, x.unit) for cells, x in zip(keys, values, strict=True)}
        )
        > 1
    ):
        message = "the two keys are not of one kind, with the same categories and decimal places"
        raise NotOnShares(message, fix="give both as text, or both as integers")
    return keys


def name_columns(named: Sequence[tuple[str, LazyColumn]]) -> dict[str, LazyColumn]:
    """Return the columns by their names. pandas lets two columns share a name; here that name cannot be read."""

    def refuse(name: str) -> Cells:
        raise NotOnShares(f"the table has two columns named {name}", fix="drop one first, or give it another name")

    columns = {}
    for name, column in named:
        columns[name] = LazyColumn(partial(refuse, name)) if name in columns else column
    return columns


def _add_suffixes(left: Sequence[str], right: Sequence[str], suffixes: Sequence[str | None]) -> list[str]:
    """Return the names of the left and then the right columns of a join. Raises NotOnShares where pandas does."""
    common = set(left) & set(right)
    names = []
    for side, suffix in zip((left, right), suffixes, strict=True):
        names += [name + (suffix or "") if name in common else name for name in side]
    for old, new in zip([*left, *right], names, strict=True):
        if old in common and (not any(suffixes) or (new != old and new in {*left, *right} - common)):
            fix = "pass other suffixes, or rename or drop the column before the merge"
            raise NotOnShares(f"the merged table would have two columns named {new}", fix=fix)
    return names


def _find_repeating(keys: Sequence[Cells], validate: str | None) -> list[bool]:
    """Return for each side whether its key may repeat."""
    is_declared = [any(limit > 1 for _, limit in cells.key_limits) for cells in keys]
    if validate not in (None, *_MAY_REPEAT):
        fix = "use one of the listed values; a key may repeat in only one of the tables"
        raise NotOnShares(f"validate={validate!r} is not available", limit=", ".join(_MAY_REPEAT), fix=fix)
    may_repeat = list(_MAY_REPEAT[validate]) if validate else is_declared
    if all(is_declared) or any(map(operator.gt, is_declared, may_repeat)):
        message = "the key may repeat in both tables" if all(is_declared) else f"rows_per_key contradicts {validate}"
        raise NotOnShares(message, fix="declare rows_per_key for the table with many rows, and give the other one each")
    if keys[0].values.tracing.study_rows and may_repeat != is_declared:
        fix = "declare that column with rows_per_key in qs.expect; or use map with a public dict"
        raise NotOnShares("in a study, only the column that identifies people may repeat in a merge", fix=fix)
    return may_repeat


def _choose_join(keys: Cells, may_repeat: bool) -> tuple[str, list[int]]:
    """Return the routine and the attributes that look up these keys. Only a study limits the rows of a key."""
    tracing = keys.values.tracing
    if not may_repeat and tracing.noise is None:
        return "join", []
    return "lookup", [n for rows, limit in keys.key_limits for n in (rows, limit if tracing.study_rows else rows)]


def merge(
    left: Side, right: Side, suffixes: Sequence[str | None], validate: str | None, *, is_left: bool
) -> tuple[dict[str, LazyColumn], Rows]:
    """Return the columns and the rows of a join. It has the left rows, or the right ones if their key may repeat, with
    a filter for the matches."""
    cells = _read_keys(left, right)
    repeats_left, repeats_right = _find_repeating(cells, validate)
    if repeats_right and is_left:
        fix = "merge from the table with many rows, or use how='inner'"
        raise NotOnShares("a left merge needs a key that is unique in the right table", fix=fix)
    base, other = (right, left) if repeats_right else (left, right)
    own_keys, other_keys = reversed(cells) if repeats_right else cells
    keys: list[Any] = [own_keys.values.value, other_keys.values.value]
    tracing = own_keys.values.tracing
    routine, limits = _choose_join(own_keys, repeats_left or repeats_right)
    has_duplicates, has_match = call_routine(routine, keys, limits)
    if tracing.noise is None:  # The flag would depend on the data without any noise.
        tracing.require_none(has_duplicates, *_explain_duplicates(left.key_name, routine, bool(tracing.study_rows)))

    def move(x: Any) -> Any:
        # The recording shares the steps of the sort among all these calls.
        moved = call_routine(routine, [*keys, x.value], limits)[2]
        return Secret(tracing, moved.read_as(x.value.kind, x.value.unit), True)

    def move_mask(x: Secret | None) -> Secret | None:
        return None if x is None else move(x)

    is_found = both(Secret(tracing, has_match.read_as("b", 1), True), move_mask(other.rows.keep))

    def read_other(column: LazyColumn) -> Cells:
        cells = note_exclusions(column.read(), other.rows)
        if is_left and cells.is_boolean and not cells.type.is_nullable:
            cells = cells._replace(type=PandasType("object"))  # The dtype bool has no missing value.
        cells = cells._replace(type=cells.type._replace(is_comparison=False))  # A row without a match has any value.
        presence = both(move_mask(cells.presence), is_found if is_left else None)
        return cells._replace(values=move(cells.values), presence=presence)

    def find(side: Side, name: str) -> LazyColumn:
        if side is base or name == left.key_name == right.key_name:
            return base.columns[name]
        return LazyColumn(partial(read_other, other.columns[name]))

    names = [name for name in right.columns if not name == right.key_name == left.key_name]
    joined = [*(find(left, name) for name in left.columns), *(find(right, name) for name in names)]
    columns = name_columns(list(zip(_add_suffixes(list(left.columns), names, suffixes), joined, strict=True)))
    return columns, Rows(base.rows.origin, base.rows.count, both(base.rows.keep, None if is_left else is_found))


def _explain_duplicates(key: str, routine: str, is_study: bool) -> tuple[str, str]:
    fix = "keep one row for each key, also among the tables of qs.concat"
    if routine == "lookup":
        return f"more rows of one table than allowed have the same {key}, so the tables were not joined", fix
    fix += ", or declare rows_per_key in qs.expect" if is_study else ', or pass validate="m:1" or "1:m"'
    return f"two rows of one table have the same {key}, so the tables were not joined", fix


def stack(tables: Sequence[Mapping[str, LazyColumn]], rows: Sequence[Rows]) -> tuple[dict[str, LazyColumn], Rows]:
    """Return the columns and the rows of tables that have the same column names, below each other."""

    def read(name: str, readers: Sequence[Any]) -> Cells:
        parts: list[Cells] = [note_exclusions(reader(), own) for reader, own in zip(readers, rows, strict=True)]
        if len({(bool(part.categories), part.is_identifier, part.time) for part in parts}) > 1:
            what = "dates or durations" if any(part.time for part in parts) else "text"
            raise NotOnShares(f"the column {name} has {what} in only some of the tables", fix="give it one kind in all")
        categories = parts[0].categories
        if any(part.categories != categories for part in parts):
            categories = tuple(sorted({label for part in parts for label in part.categories}, key=str))
        values = np.concatenate([_recode(part, categories) for part in parts])
        presence = None
        if any(part.presence is not None for part in parts):
            presence = np.concatenate([as_mask(part.presence, part.values) for part in parts])
        used = {label for part in parts for label in part.categories if label not in part.excluded}
        excluded = frozenset(categories) - used
        cells = Cells(values, presence, categories, parts[0].is_identifier, _stack_types(parts), excluded)
        return cells._replace(time=parts[0].time, key_limits=tuple(one for part in parts for one in part.key_limits))

    columns = {}
    for name in tables[0]:
        key_readers = [table[name].read_key for table in tables]
        read_key = partial(read, name, key_readers) if all(key_readers) else None
        columns[name] = LazyColumn(partial(read, name, [table[name].read for table in tables]), read_key)
    keep = None
    if any(part.keep is not None for part in rows):
        firsts = (next(iter(table.values())).inspect().values for table in tables)
        keep = np.concatenate([as_mask(part.keep, first) for part, first in zip(rows, firsts, strict=True)])
    return columns, Rows(object(), sum(part.count for part in rows), keep)


def _stack_types(parts: Sequence[Cells]) -> PandasType:
    is_nullable = any(part.type.is_nullable for part in parts)
    if all(part.is_boolean for part in parts):
        return PandasType("bool", is_nullable)
    if any(part.is_boolean or part.type.truth for part in parts):
        return PandasType("object")
    is_categorical = all(part.type.is_categorical and {*part.categories} == {*parts[0].categories} for part in parts)
    return PandasType("", is_nullable, is_categorical)


def _recode(cells: Cells, categories: tuple[Any, ...]) -> Any:
    """Return the values as indexes into `categories`, which include those of the column."""
    codes = [categories.index(label) for label in cells.categories]
    x = Secret(cells.values.tracing, cells.values.value, True)
    if codes == list(range(len(codes))):
        return x
    if len(codes) == 1:
        return x + codes[0]
    if x.tracing.study_rows:  # One rare category would count as a small condition, and suppress all groups.
        raise NotOnShares("the tables have different categories for one column", fix="declare the same list for all")
    return np.clip(sum((x == own) * code for own, code in enumerate(codes)), 0, len(categories) - 1)
