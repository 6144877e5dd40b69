"""Detects operations whose result would differ in pandas, and suggests what to write instead.

Operations on secrets always follow numpy. But a column of a table looks like a Series, and several look like a
DataFrame. So a secret carries the labels that pandas would give it, through each operation that keeps them in pandas.
The labels affect only warnings, and never the computation.
"""

from __future__ import annotations

import inspect
import traceback
from collections.abc import Mapping, Sequence
from itertools import combinations
from pathlib import Path
from typing import Any, NamedTuple, TypeAlias

import numpy as np

Labels: TypeAlias = tuple[Any, ...] | None
"""The index of each axis, with None for one that is unknown. A plain array has None instead of the tuple."""

LIBRARIES = ("quorate", "numpy", "pandas", "statistics", "scipy", "statsmodels", "patsy", "lifelines", "sklearn")
"""The packages whose lines the user did not write."""
_REDUCTIONS = frozenset({"sum", "prod", "mean", "var", "std", "min", "max", "any", "all"})
_QUANTILES = frozenset({"median", "quantile"})
_BY_COLUMN = _REDUCTIONS | _QUANTILES | {"take"}
_KEEP_LABELS = frozenset({"clip", "round", "astype", "cumsum", "sigmoid", "rescale"})
_COMPARISONS = frozenset({"equal", "not_equal", "less", "less_equal", "greater", "greater_equal"})
_CHANGE_LABELS = _QUANTILES | {"take", "repeat", "squeeze", "diff"}
_ATTRIBUTES = frozenset({"size", "ndim", "values", "index", "empty"})
_BY_POSITION = (
    "the operands have different labels, and are paired by position, but pandas pairs them by label; for pandas' "
    "answer, give both the same rows and columns in the same order, as a.align(b) does before you share them; to pair "
    "by position, write a.values"
)


class Call(NamedTuple):
    """An operation that the user wrote. `operands` has each argument, also a named one, with its labels."""

    name: str
    arguments: Sequence[Any]
    keywords: Mapping[str, Any]
    operands: Sequence[tuple[Any, Labels]]

    @property
    def labels(self) -> tuple[Any, ...]:
        """The labels of the first argument, which are empty if it has none."""
        return self.operands[0][1] or ()

    @property
    def is_elementwise(self) -> bool:
        is_ufunc = isinstance(getattr(np, self.name, None), np.ufunc)
        return self.name in _KEEP_LABELS or (is_ufunc and self.name != "matmul")

    @property
    def has_several_columns(self) -> bool:
        return len(self.labels) == 2 and self.operands[0][0].shape[1] > 1

    def get_axis(self, default: Any = None) -> Any:
        position = 2 if self.name in ("quantile", "take") else 1
        return self.arguments[position] if len(self.arguments) > position else self.keywords.get("axis", default)


def find_user_line() -> str:
    """Return the file and the number of the innermost running line that the user wrote."""
    for frame, line in traceback.walk_stack(inspect.currentframe()):
        if str(frame.f_globals.get("__name__")).partition(".")[0] not in LIBRARIES:
            return f"{Path(frame.f_code.co_filename).name}, line {line}"
    return "your function"


def matches_shape(labels: Labels, shape: tuple[int, ...]) -> bool:
    """Return whether a Series or a DataFrame of this shape can have these labels."""
    if not labels or len(labels) != len(shape):
        return False
    return all(index is None or len(index) == length for index, length in zip(labels, shape, strict=True))


def label_result(call: Call, shape: tuple[int, ...]) -> Labels:
    """Return the labels of the result of an operator, or of a numpy function that hands its work to pandas."""
    if call.is_elementwise:
        return next((labels for _, labels in call.operands if matches_shape(labels, shape)), None)
    if call.name == "matmul":
        return _label_product(call)
    if not call.labels:
        return None
    if call.name == "transpose":
        return call.labels[::-1]
    if call.name in _REDUCTIONS:
        return _label_reduction(call)
    if call.name == "getitem":
        return _label_selection(call.labels, call.arguments[1])
    return None


def label_method_result(call: Call, as_function: Labels, ndim: int) -> Labels:
    """Return the labels of the result of a method. `as_function` has those of numpy's function with that name."""
    if call.name == "to_numpy":
        return None
    if call.name in ("copy", "isin"):
        return call.labels
    if call.name == "dot":
        return _label_product(call)
    if call.name in _QUANTILES and ndim == 1 and (remaining := _label_reduction(call)):
        return remaining
    return (None,) * ndim if call.name in _CHANGE_LABELS else as_function


def _label_reduction(call: Call) -> Labels:
    axis = call.get_axis()
    if len(call.labels) == 2 and isinstance(axis, int | np.integer):
        return (call.labels[1 - axis % 2],)
    return None


def _label_product(call: Call) -> Labels:
    (left, left_labels), (right, right_labels) = call.operands[:2]
    if not left_labels and len(right_labels or ()) < 2:
        return None
    return (*(left_labels or (None,) * np.ndim(left))[:-1], *(right_labels or (None,) * np.ndim(right))[1:])


def _label_selection(labels: tuple[Any, ...], key: Any) -> Labels:
    rows, *others = labels
    if isinstance(key, slice):
        return (None if rows is None else rows[key], *others)
    if not isinstance(key, list | np.ndarray) or np.ndim(key) != 1:
        return None
    return (None if rows is None else np.asarray(rows)[key], *others)


def compare_function(call: Call) -> str:
    """Return how pandas would differ at an operator or a numpy function, or an empty string if it agrees."""
    labelled = [(x, labels) for x, labels in call.operands if labels]
    if not labelled:
        return ""
    if call.name == "cumsum" and call.has_several_columns and call.get_axis() is None:
        return _advise_keywords(call.name, ["axis=0"], ["x.values.cumsum()"])
    if call.name == "getitem":
        return _compare_selection(call.labels, call.arguments[1])
    if call.name == "matmul":
        return _compare_product(call)
    if call.name == "negative" and labelled[0][0].dtype == bool:
        return "-x turns True into -1, but pandas inverts a condition; for pandas' answer, write ~x"
    if call.name in ("floor_divide", "remainder") and _divides_integers_by_zero(*call.arguments):
        return "an integer that is divided by 0 gives 0, but pandas gives inf or NaN; for pandas' answer, divide floats"
    computes = (call.is_elementwise and call.name not in _COMPARISONS) or call.name in _REDUCTIONS | _QUANTILES
    if computes and any(_has_renumbered_categories(x.categories) for x, _ in labelled):
        return (
            "this computes with the positions of the categories in their list, but pandas uses their values; for "
            "pandas' answer, load the column without categories"
        )
    for (_, left), (_, right) in combinations(labelled if call.is_elementwise else (), 2):
        # Like numpy, pandas pairs a Series with the columns of a DataFrame.
        if not all(map(_are_same, reversed(left), reversed(right))):
            return _BY_POSITION
    return ""


def compare_method(call: Call) -> str:
    """Return how the method of a Series or a DataFrame would differ, or an empty string if it agrees."""
    if call.name == "cov":
        spelling = "np.cov(x, rowvar=False)" if len(call.labels) == 2 else "np.cov(x, y)[0, 1]"
        return f"cov() gives numpy's matrix, with each row as a variable; for pandas' answer, write {spelling}"
    if call.name == "diff":
        return (
            "diff(n) takes n differences along the last axis, but pandas subtracts the row n above, and begins with "
            "NaN; for pandas' other rows, write x.values[n:] - x.values[:-n]"
        )
    if call.name == "dot":
        return _compare_product(call)
    if call.name == "stack":
        return "stack() keeps the matrix, but pandas makes one column of it; for pandas' answer, write x.values.ravel()"
    if call.name == "isin" and (wanted := call.operands[1][1]) and 2 in (len(wanted), len(call.labels)):
        return (
            "isin(y) looks among all values of y, but with a DataFrame pandas compares by label; to compare row by "
            "row, write x == y; to keep this answer, write x.isin(y.values)"
        )
    for_pandas, for_numpy = [], []
    if call.name in _BY_COLUMN and call.has_several_columns and call.get_axis(default=...) is ...:
        for_pandas.append("axis=0")
        for_numpy.append("axis=None")
    if call.name in ("var", "std") and "ddof" not in call.keywords:
        for_pandas.append("ddof=1")
        for_numpy.append("ddof=0")
    return _advise_keywords(call.name, for_pandas, for_numpy) if for_pandas else ""


def compare_attribute(name: str) -> str:
    """Return how pandas would differ where a column of a table is read as the attribute `name`."""
    if name not in _ATTRIBUTES:
        return ""
    return (
        f".{name} is the column {name!r}, but in pandas it describes the whole table; for the column, write [{name!r}]"
    )


def _advise_keywords(name: str, for_pandas: list[str], for_numpy: list[str]) -> str:
    effects = {"axis=0": "takes all columns as one", "ddof=1": "divides by n instead of n - 1"}
    return (
        f"{name}() {' and '.join(effects[keyword] for keyword in for_pandas)}, unlike in pandas; for pandas' answer, "
        f"pass {', '.join(for_pandas)}; to keep this one, write {', '.join(for_numpy)}"
    )


def _compare_product(call: Call) -> str:
    (_, left), (_, right) = call.operands[:2]
    if not left or not right or _are_same(left[-1], right[0]):
        return ""
    # With entirely different labels, pandas has no result that the user could expect.
    return _BY_POSITION if set(map(str, left[-1])) == set(map(str, right[0])) else ""


def _compare_selection(labels: tuple[Any, ...], key: Any) -> str:
    if len(labels) != 1 or labels[0] is None or not isinstance(key, int | np.integer | list | np.ndarray):
        return ""
    if isinstance(labels[0], range) and labels[0] == range(len(labels[0])):
        return ""
    index, wanted = np.asarray(labels[0]), np.asarray(key)
    if index.dtype.kind not in "iuf" or wanted.dtype.kind not in "iu" or not np.isin(wanted, index).all():
        return ""
    if np.array_equal(index[wanted], wanted):
        return ""
    return (
        "x[i] selects by position, but pandas selects by label; for pandas' answer, select before you share the data; "
        "to select by position, write x.values[i]"
    )


def _divides_integers_by_zero(dividend: Any, divisor: Any) -> bool:
    """Return whether integers are divided by a public zero. A list with secrets is already one secret array here."""
    if not isinstance(divisor, int | list | np.ndarray) or dividend.dtype.kind == "f":
        return False
    return np.asarray(divisor).dtype.kind in "biu" and not np.all(divisor)


def _has_renumbered_categories(categories: Sequence[Any]) -> bool:
    try:
        return [float(category) for category in categories] != list(range(len(categories)))
    except (TypeError, ValueError):
        return False


def _are_same(left: Any, right: Any) -> bool:
    if left is None or right is None or left is right:
        return True
    if isinstance(left, range) and isinstance(right, range):
        return left == right
    if hasattr(left, "equals") and hasattr(right, "equals"):
        return bool(left.equals(right))
    # A table has the names of its columns as strings, and pandas' missing label cannot be compared.
    return len(left) == len(right) and all(str(a) == str(b) for a, b in zip(left, right, strict=True))
