"""A secret table with the meaning of a DataFrame of pandas."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from typing import Any

import numpy as np

from quorate.errors import NotOnShares
from quorate.products.shares.client.frames import combining
from quorate.products.shares.client.frames.coefficients import find_on_shares
from quorate.products.shares.client.frames.groups import SecretGroups
from quorate.products.shares.client.frames.refusals import WithoutRows, checks_options, unavailable
from quorate.products.shares.client.frames.series import (
    OPERATORS,
    SecretSeries,
    combine,
    count_public_rows,
    filter_rows,
)
from quorate.products.shares.client.frames.sources import (
    Cells,
    ColumnSource,
    Declaration,
    LazyColumn,
    Rows,
    TableSource,
    gate_of,
)
from quorate.products.shares.client.frames.statistics import (
    add_empty_classes,
    compute_covariances,
    group_rows,
    require_numbers,
)
from quorate.products.shares.client.frames.summary import Summary, record_step
from quorate.products.shares.client.frames.unused_categories import note_exclusions
from quorate.products.shares.client.sessions.postprocessing import import_pandas_results
from quorate.products.shares.client.tracing.secret import TRACING, LikePandas, Secret, apply, shared
from quorate.products.shares.client.tracing.tracer import TraceOptions
from quorate.tables import DataTable


def choose_tracing(options: Mapping[str, Any]) -> TraceOptions:
    """Return how to trace a program that has these options in its decorator."""
    return TraceOptions(options.get("places"), open_frame if options.get("style") == "pandas" else None)


def open_frame(argument: Any) -> Any:
    """Return a program's argument as a SecretFrame if it is a table, and otherwise unchanged."""
    source = TableSource(argument) if isinstance(argument, DataTable) else argument
    if not isinstance(source, ColumnSource):
        return argument
    import_pandas_results()  # If pandas is missing, that must be known before a job is paid.
    tracing = TRACING.get()
    assert tracing is not None
    if isinstance(default := tracing.defaults.get(id(source), tracing.defaults.get(id(source.origin))), Declaration):
        source.declared = default
    person, rows_max = source.declared.rows_per_key

    def read(name: str) -> Cells:
        values, presence = source.read(name)
        mask = None if presence is None else shared(presence).values.astype(bool)
        cells = Cells(shared(values).values, mask, values.categories, type=source.find_type(name))
        return cells._replace(time="date") if values.is_date else cells

    def read_key(name: str) -> Cells:
        digests = source.read_identifiers(name)
        cells = read(name) if digests is None else Cells(shared(digests).values, is_identifier=True)
        return cells._replace(key_limits=((source.rows, rows_max if name == person else 1),))

    if person and tracing.study_rows:
        tracing.person_keys.append(gate_of(read_key(person).values))
    columns = {name: LazyColumn(partial(read, name), partial(read_key, name)) for name in source.names}
    return SecretFrame(columns, Rows(source.origin, source.rows))


def _make_statistic(name: str) -> Callable[..., Any]:
    def compute(self: SecretFrame, *, numeric_only: bool = False) -> Any:
        return self.summarize(lambda column: column.sample.compute(name), numeric_only)

    def compute_spread(self: SecretFrame, *, ddof: int = 1, numeric_only: bool = False) -> Any:
        return self.summarize(lambda column: column.sample.compute(name, ddof=ddof), numeric_only)

    method = compute_spread if name in ("var", "std", "sem") else compute
    method.__name__ = name
    return checks_options(method)


class _Locator:
    """`table.loc[mask]` and `table.loc[mask, columns]`."""

    def __init__(self, frame: SecretFrame) -> None:
        self._frame = frame

    def __getitem__(self, key: Any) -> Any:
        mask, columns = key if isinstance(key, tuple) else (key, slice(None))
        is_all = isinstance(mask, slice) and mask == slice(None)
        rows = self._frame.rows if is_all else filter_rows(self._frame.rows, mask)
        if isinstance(columns, slice):
            columns = list(import_pandas_results().pd.DataFrame(columns=list(self._frame)).loc[:, columns])
        return SecretFrame(self._frame.lazy_columns, rows)[columns]

    def __setitem__(self, key: Any, value: Any) -> None:
        raise NotOnShares("cells cannot be changed in place", fix="use t[name] = t[name].mask(condition, value)")


class SecretFrame(WithoutRows):
    """A table inside a program with `style="pandas"`. Only the columns that a result needs leave this machine."""

    def __init__(self, columns: Mapping[str, LazyColumn], rows: Rows) -> None:
        self.__dict__.update(lazy_columns=dict(columns), rows=rows)

    lazy_columns: dict[str, LazyColumn]
    rows: Rows
    count, sum, mean, median = map(_make_statistic, ("count", "sum", "mean", "median"))
    var, std, sem, min, max = map(_make_statistic, ("var", "std", "sem", "min", "max"))

    @property
    def columns(self) -> list[str]:
        return list(self.lazy_columns)

    @property
    def shape(self) -> tuple[Any, int]:
        return self.rows.count if self.rows.keep is None else self.rows.keep.sum(), len(self.lazy_columns)

    @property
    def loc(self) -> _Locator:
        return _Locator(self)

    @property
    def values(self) -> Any:
        return self.as_array()

    def as_array(self) -> Any:
        return apply("stack", [self[name].as_array() for name in self], 1)

    to_numpy = as_array

    def __iter__(self) -> Iterator[str]:
        return iter(self.columns)

    def __len__(self) -> int:
        return count_public_rows(self.rows)

    def find(self, name: Any) -> LazyColumn:
        if not isinstance(name, str) or name not in self.lazy_columns:
            limit = ", ".join(self.lazy_columns)[:200]
            raise NotOnShares(f"the table has no column {name!r}", limit=limit, fix="use one of the listed columns")
        return self.lazy_columns[name]

    def __getitem__(self, key: Any) -> Any:
        if isinstance(key, str):
            return SecretSeries(self.find(key).read(), self.rows, key)
        if isinstance(key, list):
            return SecretFrame({name: self.find(name) for name in key}, self.rows)
        return SecretFrame(self.lazy_columns, filter_rows(self.rows, key))

    def __getattr__(self, name: str) -> Any:
        is_column = name in self.lazy_columns and not hasattr(import_pandas_results().pd.DataFrame, name)
        return self[name] if is_column else super().__getattr__(name)

    def __setattr__(self, name: str, value: Any) -> None:
        raise NotOnShares(f"{name} cannot be set on a secret table", fix="use t[name] = value, or rename(columns=...)")

    def __setitem__(self, name: str, value: Any) -> None:
        if isinstance(value, SecretSeries):
            self.rows.require_covered_by(value.rows)
            cells = value.cells
        elif isinstance(value, Secret) and value.shape == (self.rows.count,) and self.rows.keep is None:
            cells = Cells(value.tracing.promote(value).values, None, value.categories)
        elif np.isscalar(value) or (isinstance(value, Secret) and not value.shape):
            cells = self._repeat(value)
        else:
            raise NotOnShares("a new column must be computed from the table's columns", fix="share it with the table")
        self.lazy_columns[name] = LazyColumn(lambda: cells)

    def _repeat(self, value: Any) -> Cells:
        zeros = next(iter(self.lazy_columns.values())).inspect().values * 0
        if isinstance(value, str):
            return Cells(zeros.astype(int), None, (value,))
        return Cells(zeros.tracing.promote(zeros.astype(int) + value))

    def __array_ufunc__(self, ufunc: Any, method: str, *operands: Any, **keywords: Any) -> Any:
        if method != "__call__" or keywords:
            raise unavailable(f"{ufunc.__name__} with these arguments")
        return apply("matmul", *operands) if ufunc is np.matmul else self.combine_each(ufunc.__name__, *operands)

    def __array_function__(self, function: Any, types: Any, arguments: Any, keywords: Any) -> Any:
        if function.__name__ in ("sum", "mean", "std", "var", "min", "max"):  # These would call the method.
            raise NotOnShares(f"np.{function.__name__} of a table is ambiguous", fix="use its method, or t.values")
        return apply(function.__name__, *arguments, **keywords)

    def __matmul__(self, other: Any) -> Any:
        if isinstance(other, Summary) and sorted(getattr(other.sample, "index", ()), key=str) == sorted(self):
            weights = [find_on_shares(other, name) for name in self]
            if all(weight is not None for weight in weights):
                return sum(self[name] * weight for name, weight in zip(self, weights, strict=True))
        return apply("matmul", self, other)

    def combine_each(self, name: str, *operands: Any) -> SecretFrame:
        """Apply a numpy function to each column, with numbers, equal tables or one summary for each column."""

        def pick(x: Any, column: str) -> Any:
            if isinstance(x, SecretFrame) and set(x) == set(self):
                return x[column]
            if isinstance(x, Summary) and x.by_column.keys() == set(self):
                return x.by_column[column]
            if isinstance(x, LikePandas) or np.ndim(x):
                raise NotOnShares("the operands do not have the same columns", fix="combine one column at a time")
            return x

        return self._map_columns(lambda column: combine(name, *(pick(x, column) for x in operands)))

    def _map_columns(self, change: Callable[[str], SecretSeries]) -> SecretFrame:
        return self[[]].assign(**{name: change(name) for name in self})  # type: ignore[no-any-return]

    def copy(self) -> SecretFrame:
        return SecretFrame(self.lazy_columns, self.rows)

    def assign(self, **columns: Any) -> SecretFrame:
        changed = self.copy()
        for name, value in columns.items():
            changed[name] = value(changed) if callable(value) else value
        return changed

    @checks_options
    def rename(self, *, columns: Mapping[str, str]) -> SecretFrame:
        renamed = [(columns.get(name, name), one) for name, one in self.lazy_columns.items()]
        return SecretFrame(combining.name_columns(renamed), self.rows)

    @checks_options
    def drop(self, *, columns: str | Sequence[str]) -> SecretFrame:
        dropped = self[_listed(columns)].columns
        return self[[name for name in self if name not in dropped]]  # type: ignore[no-any-return]

    @checks_options
    def dropna(self, *, subset: str | Sequence[str] | None = None) -> SecretFrame:
        complete = self.copy()
        rows = self.rows
        for name in self.columns if subset is None else _listed(subset):
            if (cells := self.find(name).inspect()).presence is not None:
                rows = rows.filter(cells.presence)
                cells = note_exclusions(cells, self.rows)
                complete.lazy_columns[name] = LazyColumn(partial(cells._replace, presence=None))
        return SecretFrame(complete.lazy_columns, rows)

    @checks_options
    def fillna(self, value: Any) -> SecretFrame:
        values = value.by_column if isinstance(value, Summary) and value.by_column else value
        values = values if isinstance(values, Mapping) else dict.fromkeys(self, values)
        return self.assign(**{name: self[name].fillna(one) for name, one in values.items()})

    def isna(self) -> SecretFrame:
        return self._map_columns(lambda name: self[name].isna())

    def notna(self) -> SecretFrame:
        return self._map_columns(lambda name: self[name].notna())

    isnull, notnull = isna, notna

    @checks_options
    def groupby(self, by: Any, *, observed: bool = True) -> SecretGroups:
        if not observed:
            raise unavailable("observed=False")
        grouping = group_rows(self._read_keys(by), self.rows)
        others = [name for name in self if name not in [one for one in _listed(by) if isinstance(one, str)]]
        return SecretGroups(grouping, self.rows, lambda name: self.find(name).read(), others)

    def _read_keys(self, by: Any) -> dict[Any, Cells]:
        keys = [one if isinstance(one, SecretSeries) else self[one] for one in _listed(by)]
        for key in keys:
            self.rows.require_covered_by(key.rows)
        named = {key.name: key.cells for key in keys}
        if len(named) < len(keys):
            raise NotOnShares("two keys of the groups have the same name", fix="give one another with rename")
        return named

    @checks_options
    def merge(
        self,
        right: SecretFrame,
        how: str = "inner",
        on: str | None = None,
        *,
        left_on: str | None = None,
        right_on: str | None = None,
        suffixes: tuple[str | None, str | None] = ("_x", "_y"),
        validate: str | None = None,
    ) -> SecretFrame:
        """Join two tables on one key. Nobody learns which rows match.

        Args:
            validate: As in pandas, such as `many_to_one`. A key may repeat in one table if this or `qs.expect` allows.
        """
        keys = on or left_on, on or right_on
        if not isinstance(right, SecretFrame) or not all(isinstance(key, str) for key in keys):
            raise NotOnShares("merge needs another secret table and one key column", fix="pass its name as on=")
        if how not in ("inner", "left"):
            raise NotOnShares(f"how={how!r} is not available on secret shares", fix="use inner, or left from the other")
        sides = [
            combining.Side(frame.lazy_columns, frame.rows, str(key), frame.find(key))
            for frame, key in zip((self, right), keys, strict=True)
        ]
        return SecretFrame(*combining.merge(sides[0], sides[1], suffixes, validate, is_left=how == "left"))

    def _list_columns(self, numeric_only: bool) -> list[SecretSeries]:
        def has_numbers(column: LazyColumn) -> bool:
            cells = column.inspect()
            return not (cells.categories or cells.is_identifier or cells.time)

        return [self[name] for name, column in self.lazy_columns.items() if not numeric_only or has_numbers(column)]

    def summarize(self, compute: Callable[[SecretSeries], Any], numeric_only: bool) -> Summary:
        values = {column.name: compute(column) for column in self._list_columns(numeric_only)}
        summary: Summary = record_step("series", list(values.values()), list(values), None)
        summary.by_column = values
        return summary

    @checks_options
    def quantile(self, q: Any = 0.5, *, numeric_only: bool = False) -> Any:
        if not np.ndim(q):
            return self.summarize(lambda column: column.quantile(q), numeric_only).rename(q)
        return record_step("columns", {column.name: column.quantile(q) for column in self._list_columns(numeric_only)})

    @checks_options
    def agg(self, func: Any) -> Any:
        if isinstance(func, list):
            return record_step("columns", {name: self[name].agg(func) for name in self})
        return self.summarize(lambda column: column.agg(func), False)

    aggregate = agg

    @checks_options
    def describe(self) -> Any:
        for name, column in self.lazy_columns.items():
            if column.inspect().time:  # pandas would describe it too
                require_numbers(column.inspect(), name)
        columns = (column for column in self._list_columns(True) if column.cells.values.dtype != bool)
        return record_step("columns", {column.name: column.describe() for column in columns})

    @checks_options
    def value_counts(self, subset: str | Sequence[str] | None = None) -> Any:
        keys = self._read_keys(self.columns if subset is None else subset)
        groups = add_empty_classes(group_rows(keys, self.rows), keys, self.rows)
        return record_step("sorted counts", groups.label(groups.masks.sum(0), "count"), False)

    @checks_options
    def cov(self, *, numeric_only: bool = False) -> Any:
        return self._relate(numeric_only, is_correlation=False)

    @checks_options
    def corr(self, *, numeric_only: bool = False) -> Any:
        return self._relate(numeric_only, is_correlation=True)

    def _relate(self, numeric_only: bool, *, is_correlation: bool) -> Any:
        columns = {column.name: column.cells for column in self._list_columns(numeric_only)}
        matrix = compute_covariances(columns, self.rows, is_correlation=is_correlation)
        return record_step("matrix", matrix, list(columns))


def _add_operator(method: str, name: str) -> None:
    def assign(self: SecretFrame, other: Any) -> SecretFrame:
        self.lazy_columns.update(self.combine_each(name, self, other).lazy_columns)
        return self

    setattr(SecretFrame, f"__i{method}__", assign)
    setattr(SecretFrame, f"__{method}__", lambda self, other: self.combine_each(name, self, other))
    setattr(SecretFrame, f"__r{method}__", lambda self, other: self.combine_each(name, other, self))


def _refuse_comparison(self: SecretFrame, other: Any) -> Any:
    raise NotOnShares("whole tables cannot be compared", fix="compare one column at a time")


for _method, _name in OPERATORS.items():
    _add_operator(_method, _name)
for _method in ("eq", "ne", "lt", "le", "gt", "ge"):
    setattr(SecretFrame, f"__{_method}__", _refuse_comparison)


def _listed(names: Any) -> list[Any]:
    return list(names) if isinstance(names, list | tuple) else [names]


def concat(tables: Sequence[Any]) -> Any:
    """Put the rows of several secret tables below each other, like `pandas.concat` with `ignore_index=True`.

    Args:
        tables: Tables with the same column names, in a program with `style="pandas"`.

    Example:
        patients = qs.concat([north, south, east])
    """
    if not (isinstance(tables, list | tuple) and tables and all(isinstance(one, SecretFrame) for one in tables)):
        raise NotOnShares("qs.concat needs a list of secret tables", fix='use it in a program with style="pandas"')
    if differing := {name for one in tables for name in set(one) ^ set(tables[0])}:
        raise NotOnShares(f"only some of the tables have the column {min(differing)}", fix="select the same columns")
    return SecretFrame(*combining.stack([one.lazy_columns for one in tables], [one.rows for one in tables]))
