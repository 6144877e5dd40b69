"""Describes the tables that a study requires, and stands in for them while the proposer traces it without data."""

from __future__ import annotations

import datetime
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from fractions import Fraction
from typing import Any

import numpy as np

from quorate.errors import InvalidField, NotOnShares
from quorate.model.job_parts.mpc_plan import VALUE_ELEMENTS_MAX
from quorate.model.proposal_files import ColumnRole
from quorate.products.shares.client.frames.sources import ColumnSource, Declaration
from quorate.products.shares.client.functions import whole_number
from quorate.tables import Column, DataTable, table
from quorate.tables.dates import count_days
from quorate.tables.frame_columns import IDENTIFIER_BITS, FrameColumn


@dataclass(frozen=True)
class ExpectedTable(Declaration):
    """The table that a study requires from one owner. `expect` creates it."""

    stand_in: DataTable  # a table of dummy values with the required columns, for tracing
    key: str
    declared: frozenset[str] = frozenset()
    """The columns whose decimal places the study declares."""
    identifiers: frozenset[str] = frozenset()
    optional: frozenset[str] = frozenset()


def expect(
    rows: int,
    columns: Mapping[str, Sequence[Any] | type[str]],
    *,
    key: str = "",
    places: Mapping[str, int] | None = None,
    missing: Collection[str] = (),
    rows_per_key: Mapping[str, int] | None = None,
) -> Any:
    """Describe the table that one owner must contribute. Use it as the default of a parameter of a study.

    Args:
        rows: The number of rows.
        columns: For each column name, its range as (lowest, highest), or the list of its categories. With
            `style="pandas"`, `str` describes identifiers of any text, on which tables can be merged, and a range of two
            dates or timestamps describes dates.
        key: A column by which the rows of all owners are matched. It must have the same values in each table. Default:
            the rows are not matched.
        places: The number of decimal places, by column name. Owners round their numbers to them. Default: all numbers
            must be integers, and `join` rejects a table with others.
        missing: With `style="pandas"`, the names of the columns that may have missing cells. Default: none.
        rows_per_key: With `style="pandas"`, the column that identifies the people and the most rows of one, such as
            {"person": 10}. Default: each row is a person.

    Example:
        def study(clinic_b=qs.expect(200, {"age": (0, 120)}, key="patient"), ...): ...
    """
    identifiers = frozenset(name for name, one in columns.items() if isinstance(one, type))
    described = {name: (0, 1) if isinstance(one, type) else one for name, one in columns.items()}
    dates = {name: _read_date_range(name, one) for name, one in described.items() if _has_dates(one)}
    described |= dates
    listed = {name: one for name, one in described.items() if all(isinstance(end, str) for end in one)}
    ranges = {name: one for name, one in described.items() if name not in listed}
    if lists := [name for name, one in ranges.items() if len(one) > 2]:
        fix = 'pass (lowest, highest), or categories as text, such as ["1", "4", "9"]'
        raise InvalidField(f"the column {min(lists)} has a list of numbers", field="range", fix=fix)
    count = whole_number(rows, "rows", VALUE_ELEMENTS_MAX)
    cells = {name: np.repeat(np.asarray(one[:1]), count) for name, one in described.items()}
    if isinstance(places, int) and places:
        fix = f"pass the places of each column, as in places={dict.fromkeys(ranges, places)}"
        raise InvalidField("the decimal places are one number", field="places", fix=fix)
    if others := [name for name in identifiers if columns[name] is not str]:
        raise InvalidField(f"the column {min(others)} has no range", field="columns", fix="pass (lowest, highest)")
    digits = dict.fromkeys(ranges, 0) | dict(places or {})
    stand_in = table(cells, places=digits, ranges=ranges, categories=listed)
    optional = frozenset(map(stand_in.title, [missing] if isinstance(missing, str) else missing))
    if optional & identifiers:
        raise InvalidField("an identifier cannot be missing", field="missing", fix="leave out the rows without one")
    declared = frozenset(map(stand_in.title, places or {}))
    for name in sorted(declared & dates.keys()):
        raise InvalidField(f"the dates in {name} cannot have decimal places", field="places", fix="omit that column")
    repeats = _read_rows_per_key(rows_per_key, set(columns) - optional)
    return ExpectedTable(stand_in, key, declared, identifiers, optional, dates=frozenset(dates), rows_per_key=repeats)


def _has_dates(described: Sequence[Any]) -> bool:
    return any(isinstance(end, datetime.date | np.datetime64) for end in described)


def _read_date_range(name: str, ends: Sequence[Any]) -> Sequence[Any]:
    days = [*map(count_days, ends)]
    if len(days) != 2 or None in days:
        fix = "pass the first and the last day, such as (date(2000, 1, 1), date(2024, 12, 31))"
        raise InvalidField(f"the range of {name} is not two whole days", field="range", fix=fix)
    return days


def _read_rows_per_key(stated: Mapping[str, int] | None, complete: Collection[str]) -> tuple[str, int]:
    if stated is None:
        return Declaration().rows_per_key
    if not (isinstance(stated, Mapping) and len(stated) == 1 and min(stated) in complete):
        message = "rows_per_key must name exactly one of the declared columns, which has no missing cells"
        raise InvalidField(message, field="rows_per_key", fix='pass a dict such as {"person": 10}')
    ((name, count),) = stated.items()
    if not whole_number(count, "rows_per_key", VALUE_ELEMENTS_MAX):
        raise InvalidField("a key cannot have 0 rows", field="rows_per_key", fix="pass the most rows of one person")
    return (name, count) if count > 1 else Declaration().rows_per_key


def resize(expected: ExpectedTable, rows: int) -> ExpectedTable:
    """Return the same description for another number of rows."""
    return replace(expected, stand_in=_copy(expected.stand_in, rows))


def _copy(stand_in: DataTable, rows: int) -> DataTable:
    listed = {name: one.categories for name, one in stand_in.items() if one.categories}
    numbers = {name: one for name, one in stand_in.items() if name not in listed}
    ranges = {name: [Fraction(end, 10**one.places) for end in (one.low, one.high)] for name, one in numbers.items()}
    cells = {name: np.repeat(listed[name][0], rows) for name in listed}
    cells |= {name: np.resize(one.values, rows) for name, one in numbers.items()}
    places = {name: one.places for name, one in numbers.items()}
    return table({name: cells[name] for name in stand_in}, places=places, ranges=ranges, categories=listed)


class StandIn(ColumnSource):
    """One owner's table. It has columns of its own, because one description may serve several owners."""

    def __init__(self, expected: ExpectedTable) -> None:
        self.table = _copy(expected.stand_in, expected.stand_in.rows)
        self.names = list(self.table)
        self.rows = self.table.rows
        self.origin = expected.key or self
        self.columns: dict[tuple[str, ColumnRole], Column] = {}
        """The inputs that the study may use, by their names and roles."""
        for name, numbers in self.table.items():
            column = replace(numbers, is_date=True) if name in expected.dates else numbers
            if name in expected.identifiers:
                self.columns[name, "identifier"] = self._make_column(name, (1 << IDENTIFIER_BITS) - 1)
            elif name in expected.optional:
                self.columns |= {(name, "optional"): column, (name, "presence"): self._make_column(name, 1)}
            else:
                self.columns[name, ""] = column

    def _make_column(self, name: str, high: int) -> Column:
        return Column(name, np.zeros(self.rows, np.int64), 0, 0, high)

    def read(self, name: str) -> FrameColumn:
        if (name, "identifier") in self.columns:
            fix = "select the other columns, and use this one only as the key of merge"
            raise NotOnShares(f"the column {name} has identifiers, which are no values", fix=fix)
        presence = self.columns.get((name, "presence"))
        return FrameColumn(self.columns[name, "optional" if presence else ""], presence)

    def read_identifiers(self, name: str) -> Column | None:
        return self.columns.get((name, "identifier"))
