"""The result of `groupby` on a secret table. Each statistic is computed for all groups at once."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

from quorate.errors import NotOnShares
from quorate.products.shares.client.frames.refusals import WithoutRows, checks_options
from quorate.products.shares.client.frames.sources import Cells, Rows
from quorate.products.shares.client.frames.statistics import Grouping, Sample
from quorate.products.shares.client.frames.summary import record_step


def _make_statistic(name: str) -> Callable[..., Any]:
    def compute(self: SecretGroups) -> Any:
        return self.apply_each(lambda column: self.summarize(column, name))

    def compute_spread(self: SecretGroups, ddof: int = 1) -> Any:
        return self.apply_each(lambda column: self.summarize(column, name, ddof=ddof))

    method = compute_spread if name in ("var", "std", "sem") else compute
    method.__name__ = name
    return checks_options(method)


class SecretGroups(WithoutRows):
    """The `selected` columns of a table in groups. If that is one name and not a list, a statistic is a Series."""

    def __init__(self, grouping: Grouping, rows: Rows, read: Callable[[str], Cells], selected: Any) -> None:
        self._grouping = grouping
        self._rows = rows
        self._read = read
        self._selected = selected

    count, sum, mean, median = map(_make_statistic, ("count", "sum", "mean", "median"))
    var, std, sem, min, max = map(_make_statistic, ("var", "std", "sem", "min", "max"))
    __iter__ = WithoutRows._refuse

    def __getitem__(self, selected: Any) -> SecretGroups:
        return SecretGroups(self._grouping, self._rows, self._read, selected)

    def __getattr__(self, name: str) -> Any:
        is_column = not name.startswith("_") and isinstance(self._selected, list) and name in self._selected
        return self[name] if is_column else super().__getattr__(name)

    def _sample(self, column: str) -> Sample:
        return Sample(self._read(column), self._rows, column, self._grouping.masks)

    def summarize(self, column: str, statistic: str, **options: Any) -> Any:
        return self._grouping.label(self._sample(column).compute(statistic, **options), column)

    def apply_each(self, summarize: Callable[[str], Any]) -> Any:
        if not isinstance(self._selected, list):
            return summarize(self._selected)
        return record_step("columns", {column: summarize(column) for column in self._selected})

    @checks_options
    def size(self) -> Any:
        name = None if isinstance(self._selected, list) else self._selected
        return self._grouping.label(self._grouping.masks.sum(0), name)

    @checks_options
    def quantile(self, q: float = 0.5) -> Any:
        if not isinstance(q, int | float):
            raise NotOnShares("groups take one quantile at a time", fix="call quantile for each level, or use describe")
        return self.apply_each(lambda column: self.summarize(column, "quantile", q=q))

    @checks_options
    def describe(self) -> Any:
        def describe_column(column: str) -> Any:
            found = self._sample(column).describe()
            return record_step("columns", {name: self._grouping.label(one, name) for name, one in found.items()})

        return self.apply_each(describe_column)

    def agg(self, func: Any = None, **named: Any) -> Any:
        """Compute statistics by name: one, a list, a dict by column, or keywords of (column, statistic)."""
        if func is None:
            pairs = {name: one if isinstance(one, tuple) else (self._selected, one) for name, one in named.items()}
            return record_step("columns", {name: self.summarize(*pair) for name, pair in pairs.items()})
        if named:
            raise NotOnShares(f"agg does not accept the option {min(named)} on secret values", fix="omit it")
        if not isinstance(func, Mapping):
            return self.apply_each(lambda column: self._summarize_as(column, func))
        if any(isinstance(one, list) for one in func.values()):
            func = {column: one if isinstance(one, list) else [one] for column, one in func.items()}
        return record_step("columns", {column: self._summarize_as(column, one) for column, one in func.items()})

    aggregate = agg

    def _summarize_as(self, column: str, statistics: Any) -> Any:
        if not isinstance(statistics, list):
            return self.summarize(column, statistics)
        return record_step("columns", {name: self.summarize(column, name) for name in statistics})
