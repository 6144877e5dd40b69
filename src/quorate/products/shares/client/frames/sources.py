"""Where the columns of a secret table come from, and what a column and a set of rows are while a program is traced."""

from __future__ import annotations

import abc
import contextlib
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Literal, NamedTuple

from quorate.crypto.digests import KEY_BYTES
from quorate.errors import BadTable, NotOnShares
from quorate.mpc.plans.checker import check
from quorate.mpc.plans.reference import evaluate
from quorate.products.shares.client.frames.dates import TimeKind
from quorate.products.shares.client.tracing.secret import Secret
from quorate.tables import Column, DataTable
from quorate.tables.dates import has_date_type, read_dates
from quorate.tables.frame_columns import FrameColumn, read_column, read_identifiers


class PandasType(NamedTuple):
    """What the dtype of a column would be in pandas, as far as that changes a result."""

    truth: Literal["", "bool", "object"] = ""
    """Whether integers stand for a boolean dtype, or booleans for objects, which pandas adds as numbers."""
    is_nullable: bool = False
    """Whether a missing cell is `pd.NA`, which stays missing in a comparison. Otherwise it is NaN."""
    is_categorical: bool = False
    is_comparison: bool = False
    """Whether a condition consists of comparisons. Its missing cells then hold what those would give for NaN."""


@dataclass(frozen=True, kw_only=True)
class Declaration:
    """What `qs.expect` says about a table, as far as its cells cannot show that."""

    dates: frozenset[str] = frozenset()
    rows_per_key: tuple[str, int] = ("", 1)
    """The column that identifies the people if they may have several rows, and the most rows of one."""


class ColumnSource(abc.ABC):
    """A table whose columns are read only if a program uses them. Sources with one `origin` have the same rows."""

    names: list[str]
    rows: int
    origin: object
    declared = Declaration()

    @abc.abstractmethod
    def read(self, name: str) -> FrameColumn:
        """Return the numbers or the categories of a column."""

    @abc.abstractmethod
    def read_identifiers(self, name: str) -> Column | None:
        """Return the digests of a column of text, by which it is joined. Return None for a column of numbers."""

    def find_type(self, name: str) -> PandasType:
        return PandasType()


class TableSource(ColumnSource):
    """The table of a single owner."""

    def __init__(self, table: DataTable) -> None:
        self.names = list(table)
        self.rows = table.rows
        self.origin = table
        self._table = table

    def read(self, name: str) -> FrameColumn:
        is_date = name in self.declared.dates or has_date_type(self._table, name)
        return read_dates(self._table, name) if is_date else read_column(self._table, name)

    def read_identifiers(self, name: str) -> Column | None:
        with contextlib.suppress(BadTable):
            column = self.read(name)
            if column.presence is not None or not column.values.categories:
                return None
        return read_identifiers(self._table, name, bytes(KEY_BYTES))  # The digests are secret, so they need no salt.

    def find_type(self, name: str) -> PandasType:
        if name in self.declared.dates or has_date_type(self._table, name):
            return PandasType()
        view = self._table.view(name)
        return PandasType(
            truth="bool" if view.source.is_boolean(view.position) else "",
            is_nullable=view.source.is_nullable(view.position),
            is_categorical=view.is_text and view.source.find_categories(view.position) is not None,
        )


class Cells(NamedTuple):
    """A column. `presence` is False for a missing cell, whose value is then any number of the range. With `categories`,
    a value is an index into them. `is_identifier` marks digests of text. No kept row has an `excluded` category."""

    values: Secret
    presence: Secret | None = None
    categories: tuple[Any, ...] = ()
    is_identifier: bool = False
    type: PandasType = PandasType()
    excluded: frozenset[Any] = frozenset()
    time: TimeKind = ""
    """Whether the values are the days since 1970, or a number of days."""
    key_limits: tuple[tuple[int, int], ...] = ()
    """For the key of a join: the rows of each table that it comes from, and the most rows of one key in that table."""

    @property
    def is_boolean(self) -> bool:
        """Whether the column has a boolean dtype in pandas."""
        if self.type.truth:
            return self.type.truth == "bool"
        return bool(self.values.dtype == bool)

    def find_code(self, number: Any) -> int:
        """Return the index of the category that equals a number, or else of the one that spells it, or -1."""
        if number in self.categories:
            return self.categories.index(number)
        spellings = {str(number), str(number).removesuffix(".0")}
        return next((code for code, label in enumerate(self.categories) if label in spellings), -1)


class LazyColumn(NamedTuple):
    """Reads a column on demand. `read_key` gives it as the key of a join, and exists only for an unchanged column."""

    read: Callable[[], Cells]
    read_key: Callable[[], Cells] | None = None

    def inspect(self) -> Cells:
        """Return the cells even if they are identifiers, which cannot be read as values."""
        try:
            return self.read()
        except (BadTable, NotOnShares):
            if self.read_key is None:
                raise
            return self.read_key()


@dataclass(frozen=True, eq=False)
class Rows:
    """The `count` rows of a table, of which a filter has left those where `keep` is True."""

    origin: object
    count: int
    keep: Secret | None = None

    def filter(self, condition: Secret | None) -> Rows:
        return Rows(self.origin, self.count, both(self.keep, condition))

    def require_covered_by(self, other: Rows) -> None:
        """Raise NotOnShares unless a column with the `other` rows has a value for each of these."""
        is_same = other.keep is None or (self.keep is not None and gate_of(self.keep) == gate_of(other.keep))
        if other.origin is not self.origin or not is_same:
            fix = "take both from the same table after its last filter, or combine the tables with merge"
            raise NotOnShares("the two columns do not have the same rows", fix=fix)


def both(first: Secret | None, second: Secret | None) -> Secret | None:
    """Return the conjunction of two masks, where None is True for every row."""
    if first is None or second is None:
        return second if first is None else first
    return first if gate_of(first) == gate_of(second) else first & second


def compute_locally(x: Any) -> Any:
    """Return the integers of a secret, computed on this machine from a single owner's tables.

    Use them only to refuse a program. If they chose a step, the plan would leak them to the operators.
    """
    plan, arrays = x.tracing.recording.plan([x.value.at])
    return evaluate(check(plan), arrays)[0]


def gate_of(x: Any) -> int:
    return int(x.value.at)
