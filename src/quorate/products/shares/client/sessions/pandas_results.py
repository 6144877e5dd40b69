"""The client's steps whose results are objects of pandas. The real pandas computes them from opened summaries."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Any

import numpy as np

from quorate.errors import MissingExtra

try:
    import pandas as pd

    from quorate.products.shares.client.sessions import model_tables
except ImportError as error:
    raise MissingExtra(error.name or "pandas", "studies") from None

_KEEP_CELLS = frozenset({
    "__getitem__", "__add__", "__radd__", "__sub__", "__rsub__", "__mul__", "__rmul__", "__truediv__", "__rtruediv__",
    "__pow__", "__neg__", "__abs__", "abs", "round", "copy", "rename", "rename_axis", "reset_index", "sort_index",
    "transpose", "unstack", "to_frame", "to_dict", "to_numpy", "to_list", "tolist",
})  # fmt: skip
"""The methods of pandas after which a suppressed cell is still NaN, and has changed no other cell or its place."""


def _build_series(values: Any, labels: Sequence[Any], name: Any) -> Any:
    return pd.Series(np.ravel(values), labels, name=name)


def _label_groups(values: Any, labels: Sequence[Any], names: Sequence[Any], name: Any, sizes: Any) -> Any:
    """Return a value of each group as a Series. Labels are tuples for several `names`. Empty groups are left out."""
    levels = [*map(_keep_order, zip(*labels, strict=True) if names[1:] else [labels])]
    index = pd.MultiIndex.from_arrays(levels, names=names) if names[1:] else levels[0].rename(names[0])
    series = pd.Series(np.ravel(values), index, name=name)
    return series if sizes is None else series[np.broadcast_to(sizes, len(labels)) != 0]


def _keep_order(labels: Sequence[Any]) -> Any:
    """Return an index that `sort_index` and `unstack` leave in this order, as for the classes low, medium and high."""
    index = pd.Index(list(labels))
    distinct = index.dropna().unique()
    return index if distinct.is_monotonic_increasing else pd.CategoricalIndex(index, distinct, ordered=True)


def _call_numpy(path: str, arguments: Sequence[Any], keywords: Mapping[str, Any]) -> Any:
    module, _, name = path.rpartition(".")
    return getattr(np.linalg if module == "numpy.linalg" else np, name)(*arguments, **keywords)


def _sort_counts(counts: Any, is_ascending: bool) -> Any:
    """Sort counts. Unlike any other suppressed value, a count is known to be the smallest."""
    return counts.sort_values(ascending=is_ascending, kind="stable", na_position="first" if is_ascending else "last")


STEPS: dict[str, Callable[..., Any]] = {
    "series": _build_series,
    "groups": _label_groups,
    "sorted counts": _sort_counts,
    "matrix": lambda values, labels: pd.DataFrame(values, labels, labels),
    "columns": lambda columns: pd.concat(columns, axis=1),
    "attribute": getattr,
    "method": lambda target, name, arguments, keywords: getattr(target, name)(*arguments, **keywords),
    "numpy": _call_numpy,
    **model_tables.STEPS,
}


def keeps_suppression(name: str, arguments: Sequence[Any]) -> bool:
    """Return whether a suppressed cell stays visible as NaN after the step. Most methods of pandas would skip it."""
    if name == "method":
        return arguments[1] in _KEEP_CELLS
    return name != "numpy" or arguments[0] in ("numpy.exp", "numpy.log", "numpy.sqrt")


def has_gaps(value: Any) -> bool:
    """Return whether the value may contain NaN. It cannot be told for an object such as `table.loc`."""
    is_plain = isinstance(value, pd.Series | pd.DataFrame | np.ndarray) or np.isscalar(value)
    return not is_plain or bool(np.any(pd.isna(value)))
