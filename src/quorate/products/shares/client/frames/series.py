"""A secret column with the meaning of a Series of pandas."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from itertools import pairwise
from numbers import Number
from typing import Any

import numpy as np

from quorate.errors import NotOnShares
from quorate.products.shares.client.frames import statistics
from quorate.products.shares.client.frames.coefficients import find_on_shares
from quorate.products.shares.client.frames.dates import TimeKind, find_result_kind, read_time
from quorate.products.shares.client.frames.refusals import WithoutRows, checks_options, unavailable
from quorate.products.shares.client.frames.sources import Cells, PandasType, Rows, both, compute_locally
from quorate.products.shares.client.frames.statistics import (
    Sample,
    add_empty_classes,
    as_mask,
    group_rows,
    require_numbers,
)
from quorate.products.shares.client.frames.summary import Summary, record_step
from quorate.products.shares.client.tracing.leak_check import marked
from quorate.products.shares.client.tracing.routines.catalogue import call_routine
from quorate.products.shares.client.tracing.row_functions import require_exact
from quorate.products.shares.client.tracing.secret import LikePandas, Secret, apply

OPERATORS = {
    "add": "add",
    "sub": "subtract",
    "mul": "multiply",
    "truediv": "divide",
    "floordiv": "floor_divide",
    "mod": "remainder",
    "pow": "power",
    "and": "bitwise_and",
    "or": "bitwise_or",
    "xor": "bitwise_xor",
}
COMPARISONS = {
    "lt": "less",
    "le": "less_equal",
    "gt": "greater",
    "ge": "greater_equal",
    "eq": "equal",
    "ne": "not_equal",
}
_SKIP_MISSING = {"sum": {}, "mean": {}, "min": {}, "max": {}, "std": {"ddof": 0}, "var": {"ddof": 0}}
"""The functions of numpy that call the method of a Series, with the options that they pass."""
_LOGICAL = ("bitwise_and", "bitwise_or", "bitwise_xor")
_KEEP_BOOLEANS = (*_LOGICAL, "invert", "add", "multiply", "absolute", "maximum", "minimum")


def combine(name: str, *operands: Any) -> SecretSeries:
    """Apply a numpy function to each row. A missing operand gives a missing result, except that NaN makes a comparison
    False, and that `&`, `|` and `^` have the rules of pandas."""
    operands = tuple(map(_require_column_or_number, operands))
    columns = [x for x in operands if isinstance(x, SecretSeries)]
    if any(column.cells.time for column in columns):
        days, kinds = zip(*map(_as_days, operands), strict=True)
        kind = find_result_kind(name, list(kinds))
        return _as_time(combine(name, *days), kind)
    first = columns[0]
    presence = None
    for column in columns:
        first.rows.require_covered_by(column.rows)
        column.rows.require_covered_by(first.rows)
        presence = both(presence, column.cells.presence)
    is_nullable = any(column.cells.type.is_nullable for column in columns)
    is_special = (name.startswith("logical_") and not is_nullable) or (name == "power" and _has_exponent_0(operands))
    if presence is not None and is_special:
        raise NotOnShares(f"{name} treats missing cells specially here", fix="use dropna or fillna first")
    is_boolean = name in _KEEP_BOOLEANS and all(map(_is_boolean, operands))
    given = _read_operands(name, operands)
    if is_boolean and name in ("add", "invert"):  # A table's column of booleans is read as integers.
        given = [x.astype(bool) if isinstance(x, Secret) else x for x in given]
    elif name in ("add", "multiply") and not is_boolean:
        given = [x.astype(int) if isinstance(x, Secret) and x.dtype == bool else x for x in given]
    values = first.tracing.promote(apply(name, *given))
    if values.shape != (first.rows.count,):
        raise NotOnShares("the operands do not have one value for each row", fix="combine a column with columns")
    if presence is not None and name in COMPARISONS.values():
        values = values | ~presence if name == "not_equal" else values & presence
        if not is_nullable:
            presence = None
    elif presence is not None and name in _LOGICAL and not is_nullable:
        values = _combine_with_nan(name, operands, first)
        presence = None
        is_boolean = True
    elif presence is not None and name in _LOGICAL and any(map(_is_boolean, columns)):
        if any(column.has_gaps() for column in columns if not column.cells.type.is_nullable):
            message = "beside a condition with a nullable type, pandas would take NaN for True, but None for False"
            raise NotOnShares(message, fix="decide the missing rows with fillna(False).astype(bool)")
        if name != "bitwise_xor":
            presence = _find_decided(name, operands, presence)
        is_boolean = True
    label = first.name if all(column.name == first.name for column in columns) else None
    is_comparison = name in COMPARISONS.values() or all(map(_has_every_value, columns))
    dtype = PandasType("bool" if is_boolean else "", is_nullable, is_comparison=is_comparison)
    cells = Cells(values, presence, type=dtype)
    return SecretSeries(cells, first.rows, label, is_array=all(column.is_array for column in columns))


def _as_days(x: Any) -> tuple[Any, TimeKind]:
    return (_as_time(x, ""), x.cells.time) if isinstance(x, SecretSeries) else read_time(x)


def _as_time(x: SecretSeries, kind: TimeKind) -> SecretSeries:
    return SecretSeries(x.cells._replace(time=kind), x.rows, x.name, is_array=x.is_array)


def _is_boolean(x: Any) -> bool:
    if isinstance(x, SecretSeries):
        return x.cells.is_boolean
    return isinstance(x, bool) or getattr(x, "dtype", None) == np.dtype(bool)


def _fill_truth(x: Any, *, missing: bool) -> Any:
    """Return the values of a condition, with `missing` in its missing cells."""
    if not isinstance(x, SecretSeries):
        return x
    values: Any = x.cells.values
    if x.cells.presence is None:
        return values
    return values | ~x.cells.presence if missing else values & x.cells.presence


def _combine_with_nan(name: str, operands: Sequence[Any], first: SecretSeries) -> Any:
    """Return `&`, `|` or `^` as pandas does with NaN: the result is False if the first column is missing, and a missing
    cell of the second one counts as False."""
    values = apply(name, *(x.cells.values if x is first else _fill_truth(x, missing=False) for x in operands))
    return values if first.cells.presence is None else values & first.cells.presence


def _has_every_value(x: Any) -> bool:
    """Return whether an operand has no missing cell, or only those of comparisons, which still hold a value."""
    if isinstance(x, SecretSeries):
        return x.cells.presence is None or x.cells.type.is_comparison
    return not _is_missing(x)


def _find_decided(name: str, operands: Sequence[Any], has_both: Secret) -> Any:
    """Return the presence of `&` or `|` for nullable booleans. One False decides `&`, one True `|`."""
    is_and = name == "bitwise_and"
    values = apply(name, *(_fill_truth(x, missing=is_and) for x in operands))
    is_true = values.astype(bool)
    return has_both | (~is_true if is_and else is_true)


def _has_exponent_0(operands: Sequence[Any]) -> bool:
    """Return whether a power has the exponent 0, with which even a missing cell gives 1."""
    return bool(np.isscalar(operands[1]) and operands[1] == 0)


def _read_operands(name: str, operands: Sequence[Any]) -> list[Any]:
    """Return the operands for numpy. A number that is compared with categories means a label, and never a position."""
    for column, other in (operands, operands[::-1]) if name in ("equal", "not_equal") else ():
        labels = column.cells.categories if isinstance(column, SecretSeries) else ()
        if labels and isinstance(other, Number | np.bool_):
            return [Secret(column.tracing, column.cells.values.value, True), column.cells.find_code(other)]
        if _is_secret_number(other) and [str(label) for label in labels] != [str(at) for at in range(len(labels))]:
            message = f"the categories of {column.name} cannot be compared with a secret number"
            raise NotOnShares(message, fix="turn them into numbers with map first")
    return [_read_operand(x, name) for x in operands]


def _is_secret_number(x: Any) -> bool:
    if isinstance(x, SecretSeries):
        return not x.cells.categories
    return isinstance(x, Secret) and not x.categories


def _read_operand(x: Any, name: str) -> Any:
    if isinstance(x, SecretSeries):
        if x.cells.categories and name in ("equal", "not_equal"):
            return Secret(x.tracing, x.cells.values.value, True, x.cells.categories)
        return require_numbers(x.cells, x.name)
    return x


def _require_column_or_number(x: Any) -> Any:
    """Return an operand, with a fitted coefficient as a secret of the operators."""
    if isinstance(x, Summary) and (number := find_on_shares(x)) is not None:
        return number
    if isinstance(x, LikePandas) and not isinstance(x, SecretSeries):
        fix = "use a summary of one column, such as t['age'].mean(), or a coefficient, such as fit['coef']['age']"
        raise NotOnShares("a column can be combined only with columns and numbers", fix=fix)
    return x


def choose(condition: SecretSeries, if_true: Any, if_false: Any) -> SecretSeries:
    """Return np.where of columns or numbers. A cell is missing only if the chosen one is, or if it is NaN."""
    if_true, if_false = map(_require_column_or_number, (if_true, if_false))
    if any(isinstance(x, SecretSeries) and x.cells.time for x in (if_true, if_false)):
        days, kinds = zip(*map(_as_days, (if_true, if_false)), strict=True)
        kind = find_result_kind(
            "where", [max(kinds) if _is_missing(x) else own for x, own in zip(days, kinds, strict=True)]
        )
        return _as_time(choose(condition, *days), kind)
    values = []
    presences = []
    for x in (if_true, if_false):
        is_missing = _is_missing(x)
        if isinstance(x, SecretSeries):
            condition.rows.require_covered_by(x.rows)
        values.append(None if is_missing else _read_operand(x, "where"))
        presence = x.cells.presence if isinstance(x, SecretSeries) else None
        presences.append(not is_missing if presence is None else presence)
    mask = condition.as_mask()
    if any(value is None for value in values):
        chosen = next(value for value in values if value is not None)
        chosen = chosen if isinstance(chosen, Secret) and chosen.shape else mask * 0 + chosen
    else:
        chosen = apply("where", mask, *values)
    is_complete = all(one is True for one in presences)
    chosen = chosen if is_complete else chosen * 1  # With missing cells, pandas adds True and False as numbers.
    cells = Cells(condition.tracing.promote(chosen), None if is_complete else apply("where", mask, *presences))
    return SecretSeries(cells._replace(type=_choose_type(if_true, if_false)), condition.rows, None)


def _choose_type(*choices: Any) -> PandasType:
    types = [x.cells.type for x in choices if isinstance(x, SecretSeries)]
    is_nullable = any(one.is_nullable for one in types)
    if all(_is_boolean(x) or (is_nullable and _is_missing(x)) for x in choices):
        return PandasType("bool", is_nullable, is_comparison=all(map(_has_every_value, choices)))
    if any(one.truth == "object" for one in types):
        return PandasType("object")
    return PandasType("", is_nullable)


def _is_missing(x: Any) -> bool:
    return x is None or (isinstance(x, float) and bool(np.isnan(x)))


def _make_statistic(name: str) -> Callable[..., Any]:
    def compute(self: SecretSeries) -> Any:
        return self.summarize(name)

    def compute_spread(self: SecretSeries, *, ddof: int | None = None) -> Any:
        if ddof is None:
            ddof = 0 if self.is_array and name != "sem" else 1
        return self.summarize(name, ddof=ddof)

    method = compute_spread if name in ("var", "std", "sem") else compute
    method.__name__ = name
    return checks_options(method)


class SecretSeries(WithoutRows):
    """A column of a secret table. Its summaries are secrets, or a Summary if they have labels.

    With `is_array`, it stands for an array of numpy, as the result of `np.where` does.
    """

    def __init__(self, cells: Cells, rows: Rows, name: Any, *, is_array: bool = False) -> None:
        self.is_array = is_array
        self.cells = cells
        self.rows = rows
        self.name = name
        self.tracing = cells.values.tracing

    count, sum, mean, median = map(_make_statistic, ("count", "sum", "mean", "median"))
    var, std, sem, min, max = map(_make_statistic, ("var", "std", "sem", "min", "max"))
    __iter__ = __contains__ = WithoutRows._refuse

    @property
    def sample(self) -> Sample:
        return Sample(self.cells, self.rows, self.name)

    def summarize(self, statistic: str, **options: Any) -> Any:
        found = self.sample.compute(statistic, **options)
        if not self.is_array or self.cells.presence is None or statistic in ("count", "median", "sem"):
            return found
        is_complete = (self.sample.compute("count") == self.size) * 1
        return found * is_complete / is_complete  # Unlike pandas, numpy does not skip NaN.

    @property
    def size(self) -> Any:
        return self.sample.compute("size")

    @property
    def shape(self) -> tuple[Any]:
        return (self.size,)

    @property
    def values(self) -> Secret:
        return self.as_array()

    @property
    def dt(self) -> _Durations:
        return _Durations(self)

    def as_array(self) -> Secret:
        if self.cells.time:
            require_numbers(self.cells, self.name)
        if self.rows.keep is not None or self._may_have_gaps() or self.cells.is_identifier:
            message = "a column with a filter, missing cells or identifiers cannot become an array"
            raise NotOnShares(message, fix="use the methods of the column, such as mean() or quantile()")
        return Secret(self.tracing, self.cells.values.value, True, self.cells.categories)

    to_numpy = as_array

    def as_mask(self) -> Secret:
        x = self.cells.values
        if self.cells.categories or self._may_have_gaps() or x.dtype.kind == "f" or x.low < 0 or x.high > 1:
            raise NotOnShares("a mask must be True or False in every row", fix="write a comparison, such as x == 1")
        return x.astype(bool)  # type: ignore[no-any-return]

    def has_gaps(self) -> bool:
        """Return whether a kept cell is missing. This reads a single owner's data, so it must decide no step."""
        presence = self.cells.presence
        return presence is not None and bool(compute_locally(both(self.rows.keep, ~presence)).any())

    def _may_have_gaps(self) -> bool:
        """Return whether a cell may be missing. For a nullable condition, the data decides, as in pandas."""
        if not (self.cells.type.is_nullable and self.cells.is_boolean):
            return self.cells.presence is not None
        if self.has_gaps():
            message = "the condition is missing in some rows, because it comes from a column with a nullable type"
            if not self.cells.type.is_comparison:
                raise NotOnShares(message, fix="decide those rows with fillna(False), or use dropna first")
            self.tracing.warn(f"{message}; pandas skips or refuses those rows, but here they are compared like NaN")
        return False

    def __len__(self) -> int:
        return count_public_rows(self.rows)

    def __getitem__(self, mask: Any) -> SecretSeries:
        return SecretSeries(self.cells, filter_rows(self.rows, mask), self.name, is_array=self.is_array)

    def __setitem__(self, key: Any, value: Any) -> None:
        raise NotOnShares("a secret column cannot be changed in place", fix="use x = x.mask(condition, value)")

    def __array_ufunc__(self, ufunc: Any, method: str, *operands: Any, **keywords: Any) -> Any:
        if method != "__call__" or keywords:
            raise unavailable(f"{ufunc.__name__} with these arguments")
        if ufunc is np.matmul:
            return apply("matmul", *operands)
        return self.isna() if ufunc is np.isnan else combine(ufunc.__name__, *operands)

    def __array_function__(self, function: Any, types: Any, arguments: Any, keywords: Any) -> Any:
        name = function.__name__
        if name == "where" and len(arguments) == 3 and isinstance(arguments[0], SecretSeries):
            chosen = choose(*arguments).cells
            plain = chosen._replace(type=chosen.type._replace(is_nullable=False))
            return SecretSeries(plain, arguments[0].rows, None, is_array=True)
        if name in (*_SKIP_MISSING, "clip") and arguments[0] is self:
            return getattr(self, name)(*arguments[1:], **_SKIP_MISSING.get(name, {}) | keywords)
        return apply(name, *arguments, **keywords)

    def __matmul__(self, other: Any) -> Any:
        return apply("matmul", self, other)

    def __rmatmul__(self, other: Any) -> Any:
        return apply("matmul", other, self)

    def __neg__(self) -> SecretSeries:
        return combine("invert" if self.cells.is_boolean else "negative", self)

    def __invert__(self) -> SecretSeries:
        return combine("invert", self)

    def __abs__(self) -> SecretSeries:
        return combine("absolute", self)

    abs = __abs__

    def _with(self, values: Any, presence: Secret | None, *, is_nullable: bool = False) -> SecretSeries:
        cells = Cells(self.tracing.promote(values), presence, type=PandasType("", is_nullable))
        return SecretSeries(cells, self.rows, self.name, is_array=self.is_array)

    def _with_numbers(self, values: Any, presence: Secret | None) -> SecretSeries:
        return self._with(values, presence, is_nullable=self.cells.type.is_nullable)

    def _equals(self, value: Any) -> SecretSeries:
        """Return where the column has the value. That is False in a missing cell, whatever the column's type."""
        return combine("equal", SecretSeries(self.cells._replace(type=PandasType()), self.rows, self.name), value)

    def _keep_possible(self, values: Iterable[Any]) -> list[Any]:
        """Leave out numbers that are no label, or repeat one. In a study, a condition that no row can meet suppresses
        the result."""
        if not self.cells.categories:
            return list(values)
        by_label = {}
        for value in values:
            if _is_missing(value):
                raise NotOnShares("a missing cell cannot be matched by its value", fix="use isna() or fillna")
            if not isinstance(value, Number | np.bool_):
                by_label[str(value)] = value
            elif (code := self.cells.find_code(value)) >= 0:
                by_label.setdefault(str(self.cells.categories[code]), value)
        return list(by_label.values())

    def copy(self) -> SecretSeries:
        return self.rename(self.name)

    def rename(self, name: str) -> SecretSeries:
        return SecretSeries(self.cells, self.rows, name, is_array=self.is_array)

    @checks_options
    def astype(self, dtype: Any) -> SecretSeries:
        is_float = dtype in (float, "float", "float64")
        if dtype not in (int, float, bool, "int", "int64", "float", "float64", "bool"):
            raise unavailable(f"the type {dtype}")
        if not is_float and self._may_have_gaps():
            raise NotOnShares("a column with missing cells can become only float", fix="use dropna or fillna first")
        presence = self.cells.presence if is_float else None
        return self._with(require_numbers(self.cells, self.name).astype(dtype), presence)

    @checks_options
    def clip(self, lower: Any = None, upper: Any = None) -> SecretSeries:
        if isinstance(lower, LikePandas) or isinstance(upper, LikePandas):
            raise NotOnShares("the limits of clip must be numbers", fix="use np.minimum or np.maximum")
        if np.isscalar(lower) and np.isscalar(upper):
            lower, upper = sorted((lower, upper))
        return self._with_numbers(np.clip(require_numbers(self.cells, self.name), lower, upper), self.cells.presence)

    @checks_options
    def between(self, left: Any, right: Any, inclusive: str = "both") -> SecretSeries:
        if inclusive not in ("both", "neither", "left", "right"):
            raise unavailable(f"inclusive={inclusive!r}")
        is_above = combine("greater_equal" if inclusive in ("both", "left") else "greater", self, left)
        is_below = combine("less_equal" if inclusive in ("both", "right") else "less", self, right)
        return combine("bitwise_and", is_above, is_below)

    def isin(self, values: Sequence[Any]) -> SecretSeries:
        values = list(values)
        found = [self._equals(value) for value in self._keep_possible(values) or values]
        if not found:
            raise NotOnShares("isin needs at least one value", fix="list the values")
        while found[1:]:
            found.append(combine("bitwise_or", found.pop(0), found.pop(0)))
        return self._with(
            found[0].cells.values, None, is_nullable=self.cells.type.is_nullable and not self.cells.categories
        )

    def notna(self) -> SecretSeries:
        return self._with(as_mask(self.cells.presence, self.cells.values), None)

    def isna(self) -> SecretSeries:
        if self.cells.presence is not None:
            return ~self.notna()
        # The range of this product shows that it is 0, so its sum is not suppressed as a count of too few rows.
        x: Any = self.cells.values.value
        return self._with(Secret(self.tracing, x.after("multiply", x.constant(0)).read_as("b", 1), True), None)

    isnull, notnull = isna, notna

    @checks_options
    def dropna(self) -> SecretSeries:
        return SecretSeries(self.cells._replace(presence=None), self.rows.filter(self.cells.presence), self.name)

    @checks_options
    def fillna(self, value: Any) -> SecretSeries:
        if self.cells.presence is None:
            return self.copy()
        require_numbers(self.cells._replace(time=""), self.name)
        present = SecretSeries(self.cells._replace(presence=None), self.rows, self.name)
        return choose(self.notna(), present, value).rename(self.name)

    @checks_options
    def where(self, cond: SecretSeries, other: Any = None) -> SecretSeries:
        return choose(self._with(read_mask(self.rows, cond), None), self, other).rename(self.name)

    @checks_options
    def mask(self, cond: SecretSeries, other: Any = None) -> SecretSeries:
        return choose(self._with(read_mask(self.rows, cond, missing=True), None), other, self).rename(self.name)

    def map(self, numbers: Any) -> SecretSeries:
        """Replace each value by its number in a dict. The others become missing, unless the dict has a default."""
        if not isinstance(numbers, Mapping) or not numbers or any(isinstance(x, str) for x in numbers.values()):
            raise unavailable("map")
        if hasattr(numbers, "__missing__") and getattr(numbers, "default_factory", True) is not None:
            return self._map_with_default(numbers)
        # A term that is always 0 would count as a condition that no row meets, and suppress every result.
        terms = {value: numbers[value] for value in self._keep_possible(numbers) if numbers[value] != 0} or numbers
        values = [self._equals(value).cells.values * number for value, number in terms.items()]
        covers_all = bool(self.cells.categories) and numbers.keys() >= set(self.cells.categories)
        presence = self.cells.presence if covers_all else self.isin(list(numbers)).cells.values
        low, high = np.min([*numbers.values()]), np.max([*numbers.values()])
        # A later filter can follow the conditions through +, but not through a sum over stacked columns.
        return self._with_numbers(np.clip(sum(values[1:], values[0]), low, high), presence)

    def _map_with_default(self, numbers: Any) -> SecretSeries:
        """Map as pandas does with a defaultdict or a Counter, which gives even a missing cell the default."""
        mapped = self.map(dict(numbers))
        if mapped.cells.presence is None:
            return mapped
        if not isinstance(numbers, defaultdict | Counter):
            raise NotOnShares("map cannot call __missing__ with a secret value", fix="use a dict, and then fillna")
        return mapped.fillna(numbers.copy()[object()])

    @checks_options
    def rank(self) -> SecretSeries:
        x: Any = require_numbers(self.cells, self.name)
        keep = as_mask(both(self.rows.keep, self.cells.presence), x)
        (ranks,) = call_routine("ranks", [keep.value, require_exact(x.value, "rank")])
        return self._with_numbers(Secret(self.tracing, ranks, True), self.cells.presence)

    @checks_options
    def quantile(self, q: Any = 0.5) -> Any:
        if not np.ndim(q):
            return self.sample.compute("quantile", q=q)
        levels = [float(level) for level in q]
        return record_step("series", self.sample.find_quantiles(levels), levels, self.name)

    @checks_options
    def agg(self, func: Any) -> Any:
        if not isinstance(func, list):
            return self.sample.compute(func)
        return record_step("series", [self.sample.compute(name) for name in func], func, self.name)

    aggregate = agg

    @checks_options
    def describe(self) -> Any:
        found = self.sample.describe()
        return record_step("series", list(found.values()), list(found), self.name)

    @checks_options
    def value_counts(
        self, normalize: bool = False, sort: bool = True, ascending: bool = False, *, dropna: bool = True
    ) -> Any:
        keys = {self.name: self.cells}
        groups = add_empty_classes(group_rows(keys, self.rows), keys, self.rows)
        if not dropna and self.cells.presence is not None and self.tracing.study_rows:
            # Owners recognize groups only by their routine, to hide a second one and to add less noise.
            x: Any = self.cells.values.value
            codes = self.cells.presence.value.after("select", x, x.constant(x.gate.high + 1))  # type: ignore[union-attr]
            masks = group_rows({self.name: Cells(Secret(self.tracing, codes.read_as("i", 1), True))}, self.rows).masks
            groups = groups._replace(masks=masks, labels=[*groups.labels, np.nan])
        elif not dropna and self.cells.presence is not None:
            is_missing: Any = both(self.rows.keep, ~self.cells.presence)
            widened: Any = np.concatenate([groups.masks, is_missing[:, None]], 1)
            groups = groups._replace(masks=widened, labels=[*groups.labels, np.nan])
            if groups.is_listed is not None:
                groups = groups._replace(is_listed=marked([*groups.is_listed, 0]))
        counts = groups.masks.sum(0)
        if normalize:
            found = groups.label(counts / (self.count() if dropna else self.size), "proportion")
        else:
            found = groups.label(counts, "count")
        return record_step("sorted counts", found, ascending) if sort else found

    @checks_options
    def cov(self, other: SecretSeries) -> Any:
        return self._relate(other, is_correlation=False)

    @checks_options
    def corr(self, other: SecretSeries, method: str = "pearson") -> Any:
        if method == "spearman":
            has_both = self.notna() & other.notna()  # type: ignore[operator]
            return self.where(has_both).rank().corr(other.where(has_both).rank())
        if method != "pearson":
            raise unavailable(f"the method {method}")
        return self._relate(other, is_correlation=True)

    def _relate(self, other: SecretSeries, *, is_correlation: bool) -> Any:
        self.rows.require_covered_by(other.rows)
        rows = self.rows.filter(both(self.cells.presence, other.cells.presence))
        columns = {(at, x.name): x.cells._replace(presence=None) for at, x in enumerate((self, other))}
        return statistics.compute_covariances(columns, rows, is_correlation=is_correlation)[0, 1]


class _Durations:
    """`column.dt`, of which only `days` is available."""

    def __init__(self, column: SecretSeries) -> None:
        self._column = column

    def __getattr__(self, name: str) -> SecretSeries:
        if name == "days" and self._column.cells.time == "duration":
            return _as_time(self._column, "")
        fix = "subtract two columns of dates, which qs.expect declares, and use .dt.days; or compare with a date"
        raise AttributeError(name) from NotOnShares(f"dt.{name} of this column is not available", fix=fix)


def _add_operator(method: str, name: str, *, is_reflected: bool = False) -> None:
    def operate(self: SecretSeries, other: Any) -> SecretSeries:
        return combine(name, other, self) if is_reflected else combine(name, self, other)

    setattr(SecretSeries, method, operate)


def _add_assignment(method: str, name: str) -> None:
    def assign(self: SecretSeries, other: Any) -> SecretSeries:
        self.cells = combine(name, self, other).cells
        return self

    setattr(SecretSeries, method, assign)


for _method, _name in (OPERATORS | COMPARISONS).items():
    _add_operator(f"__{_method}__", _name)
    _add_operator(_method, _name)
for _method, _name in OPERATORS.items():
    _add_operator(f"__r{_method}__", _name, is_reflected=True)
    _add_assignment(f"__i{_method}__", _name)


def count_public_rows(rows: Rows) -> int:
    if rows.keep is not None:
        raise NotOnShares("len cannot give the secret number of rows after a filter or merge", fix="use shape[0]")
    return rows.count


def read_mask(rows: Rows, mask: Any, *, missing: bool = False) -> Secret:
    """Return a condition on these rows. A missing cell of a nullable one counts as `missing`."""
    if not isinstance(mask, SecretSeries):
        raise NotOnShares("rows can be selected only by a condition", fix="write a mask, such as t[t['age'] > 50]")
    rows.require_covered_by(mask.rows)
    if mask.cells.type.is_nullable and mask.cells.is_boolean:
        return SecretSeries(Cells(_fill_truth(mask, missing=missing)), mask.rows, mask.name).as_mask()
    return mask.as_mask()


def filter_rows(rows: Rows, mask: Any) -> Rows:
    return rows.filter(read_mask(rows, mask))


def cut(x: Any, bins: Sequence[float], *, right: bool = True, labels: Sequence[Any] | None = None) -> Any:
    """Put each value of a secret column into a class, like `pandas.cut`. A value outside all classes becomes missing.

    Args:
        x: A column of a table in a program with `style="pandas"`.
        bins: The ascending edges of the classes.
        right: Whether a class includes its right edge, and not its left one.
        labels: The name of each class. Default: its interval as text, such as "(18, 40]".

    Example:
        t.groupby(qs.cut(t["age"], [18, 40, 65, 100]))["cost"].mean()
    """
    edges = list(bins) if np.ndim(bins) else []
    is_valid = (
        edges[1:]
        and edges == sorted(set(edges))
        and (labels is None or len({*labels}) == len(labels) == len(edges) - 1)
    )
    if not (isinstance(x, SecretSeries) and is_valid):
        message = "qs.cut needs a secret column, a list of ascending edges, and a different label for each class"
        raise NotOnShares(message, fix='list the edges, in a program with style="pandas"')
    values: Any = require_numbers(x.cells, x.name)
    has_passed = [values > edge if right else values >= edge for edge in edges]
    codes = sum(has_passed[1:-1], has_passed[0] * 0)
    shown = [float(f"{edge:.15g}") if isinstance(edge, float) else edge for edge in edges]  # not 2.6500000000000004
    names = [f"({low}, {high}]" if right else f"[{low}, {high})" for low, high in pairwise(shown)]
    presence = both(x.cells.presence, has_passed[0] & ~has_passed[-1])
    cells = Cells(codes, presence, tuple(names if labels is None else labels), type=PandasType(is_categorical=True))
    return SecretSeries(cells, x.rows, x.name)
