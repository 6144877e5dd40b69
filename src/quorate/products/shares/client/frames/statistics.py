"""The summaries of one column, over all kept rows or by group, which skip missing cells as pandas does."""

from __future__ import annotations

import itertools
from collections.abc import Sequence
from typing import Any, NamedTuple

import numpy as np

from quorate.errors import NotOnShares
from quorate.products.shares.client.frames.noisy_moments import estimate_moment
from quorate.products.shares.client.frames.sources import Cells, Rows, both
from quorate.products.shares.client.frames.summary import record_step
from quorate.products.shares.client.tracing import row_functions
from quorate.products.shares.client.tracing.arithmetic import product
from quorate.products.shares.client.tracing.leak_check import marked
from quorate.products.shares.client.tracing.routines.catalogue import call_routine
from quorate.products.shares.client.tracing.routines.sorted_rows import GROUPS_MAX
from quorate.products.shares.client.tracing.secret import ClientStep, Secret

STATISTICS = ("count", "size", "sum", "mean", "var", "std", "sem", "min", "max", "median", "quantile")
_LEVELS = {"min": 0, "max": 1, "median": 0.5}
QUARTILES = {"min": 0, "25%": 0.25, "50%": 0.5, "75%": 0.75, "max": 1}


def require_numbers(cells: Cells, name: object) -> Secret:
    if cells.categories or cells.is_identifier:
        fix = "compare it with ==, group by it, or select only the columns of numbers"
        raise NotOnShares(f"the column {name} has text, so it cannot be used as numbers", fix=fix)
    if cells.time:
        fix = "take the number of days with .dt.days" if cells.time == "duration" else "compare or subtract dates"
        raise NotOnShares(f"the column {name} has {cells.time}s, so it cannot be used as numbers", fix=fix)
    return cells.values


def as_mask(mask: Secret | None, column: Any) -> Any:
    """Return the mask for the rows of a column as a secret. None is True for every row."""
    return Secret(column.tracing, row_functions.mark_all(column.value), True) if mask is None else mask


class Grouping(NamedTuple):
    """The groups of some key columns. `masks` has a column for each label. A row with a missing key is in none."""

    masks: Secret
    labels: list[Any]
    names: list[Any]
    is_listed: Any = None
    """For each label, 1 if its group appears even without rows."""

    def label(self, values: Any, name: object) -> Any:
        """Return one value for each group as a Summary. In a study, an empty group is suppressed and not left out."""
        sizes = None if self.masks.tracing.study_rows else self.masks.sum(0)
        if self.is_listed is not None:
            sizes = sizes + self.is_listed
        return record_step("groups", values, self.labels, self.names, name, sizes)


def group_rows(keys: dict[Any, Cells], rows: Rows) -> Grouping:
    keep = rows.keep
    labels = []
    for name, cells in keys.items():
        keep = both(keep, cells.presence)
        labels.append(_list_labels(cells, name))
    values: list[Any] = [cells.values.value for cells in keys.values()]
    tracing = next(iter(keys.values())).values.tracing
    masks = Secret(tracing, call_routine("groups", values)[0].read_as("b", 1), True)
    combined = list(itertools.product(*labels)) if labels[1:] else labels[0]
    return Grouping(masks if keep is None else masks & keep[:, None], combined, list(keys))


def add_empty_classes(groups: Grouping, keys: dict[Any, Cells], rows: Rows) -> Grouping:
    """Return the groups that `value_counts` lists. It has each class of a Categorical, even one without rows."""
    if groups.masks.tracing.study_rows or not any(cells.type.is_categorical for cells in keys.values()):
        return groups
    levels = []
    is_listed: Any = marked([1])
    for name, cells in keys.items():
        if cells.type.is_categorical:
            levels.append(list(cells.categories))
            occurs = marked([1] * len(cells.categories))
        else:
            levels.append(_list_labels(cells, name))
            occurs = group_rows({name: cells}, rows).masks.sum(0) > 0
        is_listed = (is_listed[:, None] * occurs[None, :]).reshape(-1)
    labels = list(itertools.product(*levels)) if levels[1:] else levels[0]
    masks: Any = groups.masks
    if labels != groups.labels:  # The range of the column rules some classes out, so they have no masks yet.
        places = {label: place for place, label in enumerate(groups.labels)}
        masks = np.concatenate([masks, masks[:, :1] & False], 1)[:, marked([places.get(one, -1) for one in labels])]
    return Grouping(masks, labels, groups.names, is_listed)


def _list_labels(cells: Cells, name: object) -> list[Any]:
    if cells.time:
        fix = "form periods with qs.cut of the days since some date"
        raise NotOnShares(f"the column {name} has {cells.time}s, which cannot form groups", fix=fix)
    value: Any = cells.values.value
    integers = range(value.gate.low, min(value.gate.high, value.gate.low + GROUPS_MAX) + 1)
    if cells.is_identifier or len(integers) > GROUPS_MAX:
        message = f"the range of {name} has too many values to form groups"
        fix = "declare a narrower range or the categories, or form classes with qs.cut"
        raise NotOnShares(message, limit=f"{GROUPS_MAX:,}", fix=fix)
    if cells.categories:
        return [cells.categories[at] for at in integers]
    return [{"b": bool, "i": int, "f": float}[value.kind](at * value.unit) for at in integers]


class Sample:
    """The cells of a column that count, in each group if `masks` are given. Results then have an axis of groups."""

    def __init__(self, cells: Cells, rows: Rows, name: object, masks: Secret | None = None) -> None:
        self._cells = cells
        self._name = name
        self._rows = rows.count
        self._all = rows.keep if masks is None else masks
        presence = cells.presence if masks is None or cells.presence is None else cells.presence[:, None]
        self._used = both(self._all, presence)

    def compute(self, statistic: str, *, ddof: int = 1, q: Any = 0.5) -> Any:
        if statistic not in STATISTICS:
            message = f"the statistic {str(statistic)[:40]} is not available on secret shares"
            raise NotOnShares(message, limit=", ".join(STATISTICS), fix="name one of the listed statistics")
        if ddof not in (0, 1):
            raise NotOnShares(f"ddof={ddof} is not available on secret shares", fix="pass 0 or 1")
        if statistic in ("count", "size"):
            return self._count(self._used if statistic == "count" else self._all)
        if statistic in (*_LEVELS, "quantile"):
            return self.find_quantiles([_LEVELS.get(statistic, q)])[0]
        x = require_numbers(self._cells, self._name) * 1
        count = self._count(self._used)
        if x.tracing.noise is not None and statistic != "sum":
            return estimate_moment(statistic, x, count, self._add, ddof)
        total = self._add(x)
        if statistic in ("sum", "mean"):
            return total if statistic == "sum" else _bound(total / count, x.low, x.high)
        variance = (count * self._add(x * x) - total * total) / (count * (count - ddof))
        variance = _bound(variance, 0, (x.high - x.low) ** 2 / 2)
        return variance if statistic == "var" else np.sqrt(variance if statistic == "std" else variance / count)

    def describe(self) -> dict[str, Any]:
        quantiles = self.find_quantiles(list(QUARTILES.values()))
        moments = {name: self.compute(name) for name in ("count", "mean", "std")}
        return moments | {name: quantiles[at] for at, name in enumerate(QUARTILES)}

    def find_quantiles(self, levels: Sequence[float]) -> Any:
        x: Any = require_numbers(self._cells, self._name)
        masks = as_mask(self._used, x)
        columns = masks.reshape(self._rows, -1).value
        found = Secret(x.tracing, row_functions.find_quantiles(x.value, columns, levels), False)
        found = found.reshape(len(levels), *masks.shape[1:])
        if self._used is None or x.tracing.study_rows:
            return found
        is_filled = (self._count(self._used) > 0) * 1
        return found * is_filled / is_filled  # NaN if there are no rows

    def _count(self, mask: Secret | None) -> Any:
        return self._rows if mask is None else mask.sum(0)

    def _add(self, x: Any) -> Any:
        if self._used is None:
            return x.sum()
        # A mask makes no value wider, so unlike `@`, this never rounds x.
        masks: Any = self._used.reshape(self._rows, -1)
        sums = product("matmul", x.reshape(1, -1).value, masks.value)
        return Secret(x.tracing, sums, False).reshape(self._used.shape[1:])


def _bound(x: Any, low: float, high: float) -> Any:
    """Note the true range of a quotient. If the operators need it, its intervals would cost most of its digits."""
    if isinstance(x.value, ClientStep):
        x.tracing.bounds[x.value] = low, high
    return x


def compute_covariances(columns: dict[Any, Cells], rows: Rows, *, is_correlation: bool) -> Any:
    """Return the matrix of covariances or correlations. As in pandas, each pair uses the rows that have both cells."""
    if next(iter(columns.values())).values.tracing.noise:
        fix = "use a linear regression, whose standard errors include the noise"
        raise NotOnShares("cov and corr are not available in a study with noise", fix=fix)
    x = np.column_stack([require_numbers(cells, name) * 1 for name, cells in columns.items()])
    if all(cells.presence is None for cells in columns.values()):
        kept = x if rows.keep is None else x * rows.keep[:, None]
        count = rows.count if rows.keep is None else rows.keep.sum()
        sums = kept.sum(0)[:, None]
        products = kept.T @ x
        squares = np.diagonal(products)[:, None]
    else:
        masks = [as_mask(both(rows.keep, cells.presence), cells.values) for cells in columns.values()]
        used = np.column_stack(masks) * 1
        kept = x * used
        count, sums, products, squares = used.T @ used, kept.T @ used, kept.T @ kept, (kept * x).T @ used
    spread = count * products - sums * sums.T
    if not is_correlation:
        return spread / (count * (count - 1))
    deviations = np.sqrt(count * squares - sums * sums)
    return spread / (deviations * deviations.T)
