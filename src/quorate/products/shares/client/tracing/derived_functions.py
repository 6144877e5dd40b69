"""The numpy functions on secret arrays that are composed of other numpy functions. Parameters keep numpy's names, so
the error for an option that is not implemented here can name that option."""

from __future__ import annotations

from collections.abc import Callable
from math import prod
from typing import Any

import numpy as np
from numpy.lib.array_utils import normalize_axis_index
from numpy.lib.stride_tricks import sliding_window_view

from quorate.errors import NotOnShares
from quorate.products.shares.client.sessions.postprocessing import EXACT_ELEMENTS_MAX, fraction_of
from quorate.products.shares.client.tracing.axes import axes_of, hollow, reduced_shape


def _array(x: Any) -> Any:
    return x if hasattr(x, "shape") else np.asarray(x)


def _truth(x: Any) -> Any:
    return _array(x).astype(bool)


def _is_0_or_1(x: Any) -> bool:
    """Return whether `x` holds only the integers 0 and 1, which is how a table stores booleans."""
    low, high = (x.low, x.high) if hasattr(x, "low") else (x.min(), x.max())
    return bool(x.dtype.kind == "i" and low >= 0 and high <= 1)


def _bitwise(logical: Any) -> Callable[..., Any]:
    def on_truth_values(*operands: Any) -> Any:
        numbers = [x for x in map(_array, operands) if x.dtype != bool]
        if numbers and logical is not np.logical_not and all(map(_is_0_or_1, numbers)):
            return logical(*operands) * 1
        if numbers:
            raise NotOnShares(
                "the operators & | ^ ~ accept only booleans on secret values",
                fix="put each comparison in parentheses: (a > 1) & (b > 2)",
            )
        return logical(*operands)

    return on_truth_values


def _reshaping(function: Any) -> Callable[..., Any]:
    return lambda a, axis=None: a.reshape(function(hollow(a.shape), axis).shape)


def _transposing(function: Any) -> Callable[..., Any]:
    return lambda a, *axes, **named: a.transpose(function(hollow(range(a.ndim)), *axes, **named).shape)


def _picking(function: Any) -> Callable[..., Any]:
    """Wrap a numpy function that only selects elements: apply it to their indexes, and then index the array."""
    return lambda a, *rest, **named: a.ravel()[function(np.arange(a.size).reshape(a.shape), *rest, **named)]


def _mean(a: Any, axis: Any = None, *, keepdims: bool = False) -> Any:
    return np.sum(a, axis, keepdims=keepdims) / prod(a.shape[at] for at in axes_of(a.shape, axis))


def _average(a: Any, axis: Any = None, weights: Any = None) -> Any:
    if weights is None:
        return _mean(a, axis)
    if np.shape(weights) == np.shape(a):
        return np.sum(np.multiply(a, weights), axis) / np.sum(weights, axis)
    return np.moveaxis(a, axis, -1) @ weights / np.sum(weights)


def _percentile(a: Any, q: Any, axis: Any = None, *, method: str = "linear", keepdims: bool = False) -> Any:
    # In floats, 99.9 / 100 is not 0.999.
    levels = np.reshape([float(fraction_of(level) / 100) for level in np.asarray(q, float).flat], np.shape(q))
    return a.quantile(levels.tolist(), axis, method=method, keepdims=keepdims)


def _in_front(a: Any, axis: Any) -> Any:
    """Merge the given axes into one, and move it to the front."""
    axes = axes_of(a.shape, axis)
    return np.moveaxis(a, axes, range(len(axes))).reshape(-1, *reduced_shape(a.shape, axis, False))


def _with_odd_one(winners: Any, before: Any) -> Any:
    """Append to `winners` the last element of `before`, if it had no partner in the pairwise round."""
    return np.concatenate([winners, before[-1:]]) if len(before) % 2 else winners


def _in_pairs(combine: Any) -> Callable[..., Any]:
    """Return a reduction that combines elements pairwise, so the number of rounds grows only logarithmically."""

    def reduced(a: Any, axis: Any = None, *, keepdims: bool = False) -> Any:
        x = _in_front(a * 1 if combine is np.multiply else a, axis)
        while len(x) > 1:
            x = _with_odd_one(combine(x[:-1:2], x[1::2]), x)
        return x.reshape(reduced_shape(a.shape, axis, keepdims))

    return reduced


def _argmax(a: Any, axis: int | None = None, *, keepdims: bool = False) -> Any:
    """Return the index of the maximum. As in numpy, the first of several equal elements wins."""
    x = _in_front(a, axis)
    places = (x * 0).astype(int) + np.arange(len(x)).reshape(-1, *[1] * (x.ndim - 1))
    while len(x) > 1:
        later = x[:-1:2] < x[1::2]
        x, places = (_with_odd_one(np.where(later, each[1::2], each[:-1:2]), each) for each in (x, places))
    return places.reshape(reduced_shape(a.shape, axis, keepdims))


def _count_nonzero(a: Any, axis: Any = None, *, keepdims: bool = False) -> Any:
    return np.sum(_truth(a), axis, keepdims=keepdims)


def _clip(a: Any, a_min: Any = None, a_max: Any = None, *, min: Any = None, max: Any = None) -> Any:  # noqa: A002
    for limit, bound in ((np.maximum, a_min), (np.maximum, min), (np.minimum, a_max), (np.minimum, max)):
        is_open = isinstance(bound, float) and bound == (np.inf if limit is np.minimum else -np.inf)
        if bound is not None:
            a = a * 1.0 if is_open else limit(a, bound)
    return a


def _dot(a: Any, b: Any) -> Any:
    if np.ndim(b) > 2:
        raise NotOnShares(
            "np.dot on secret values accepts at most two axes in its second argument", fix="use the @ operator"
        )
    return np.matmul(a, b) if np.ndim(a) and np.ndim(b) else np.multiply(a, b)


def _correlate(a: Any, v: Any, mode: str = "valid") -> Any:
    if np.ndim(v) == 1 and len(v) > np.shape(a)[-1]:
        return np.flip(_correlate(v, a, mode))
    return convolve(a, np.flip(v), mode)


def convolve(a: Any, v: Any, mode: str = "full") -> Any:
    """Convolve like `np.convolve`. A kernel `v` with two axes slides over the last two axes of `a`."""
    a, v = _array(a), _array(v)
    if a.ndim == v.ndim == 1 and len(v) > len(a):
        a, v = v, a
    if mode not in ("full", "same", "valid") or not 0 < v.ndim <= a.ndim:
        raise ValueError(
            f"mode {mode!r} is not valid for the shapes {a.shape} and {v.shape}; the modes are full, same, valid"
        )
    axes = tuple(range(a.ndim - v.ndim, a.ndim))
    for axis, width in zip(axes, v.shape, strict=True):
        margins = {"full": (width - 1, width - 1), "same": (width // 2, (width - 1) // 2), "valid": (0, 0)}[mode]
        before, after = (np.zeros((*a.shape[:axis], count, *a.shape[axis + 1 :]), bool) for count in margins)
        a = np.concatenate([part for part in (before, a, after) if part.size], axis)
    windows = sliding_window_view(a, v.shape, axes)
    return windows.reshape(*windows.shape[: a.ndim], -1) @ v.ravel()[::-1]


def one_hot(index: Any, count: int) -> Any:
    """Return a new last axis with 1 at `index` and 0 elsewhere. It is all 0 if `index` is not in `range(count)`."""
    if _array(index).dtype.kind == "f":
        raise NotOnShares(
            "an index has decimal places, but a computation on secret shares can index only by integers",
            fix="use integers as indexes",
        )
    below = (_array(index) * 1)[..., None] < np.arange(count + 1)
    return (below[..., 1:] & ~below[..., :-1]).astype(int)


def lookup(table: Any, index: Any) -> Any:
    """Return `table[index]`. All rows are processed alike, so the work reveals nothing about the index."""
    table = _array(table)
    found = one_hot(index, len(table)) @ table.reshape(len(table), -1)
    return found.reshape((*np.shape(index), *table.shape[1:])).astype(bool if table.dtype == bool else found.dtype)


def _histogram(a: Any, bins: Any = 10, range: Any = None) -> tuple[Any, Any]:  # noqa: A002
    if not np.ndim(bins) and range is None:
        raise NotOnShares(
            "the edges of a histogram cannot depend on secret values", fix="pass range=(low, high), or the edges"
        )
    edges, x = np.histogram_bin_edges([], bins, range), a.reshape(-1, 1)
    if a.tracing.study_rows:  # Each bin needs a sum of its own, so that a small one is suppressed.
        is_below = np.concatenate([x < edges[:-1], x <= edges[-1]], 1)
        return np.sum(is_below[:, 1:] & ~is_below[:, :-1], 0), edges
    return np.diff(np.concatenate([np.sum(x < edges[:-1], 0), np.sum(x <= edges[-1], 0)])), edges


def _diff(a: Any, n: int = 1, axis: int = -1) -> Any:
    a = np.moveaxis(a, axis, 0)
    for _ in range(n):
        a = a[1:] != a[:-1] if a.dtype == bool else a[1:] - a[:-1]
    return np.moveaxis(a, 0, axis)


def _cov(m: Any, y: Any = None, rowvar: bool = True, bias: bool = False, ddof: int | None = None) -> Any:
    x = np.vstack([each if rowvar else np.transpose(each) for each in (m, y) if each is not None]) * 1
    count, sums = x.shape[1], np.sum(x, 1)
    return np.squeeze(x @ x.T * count - np.outer(sums, sums)) / (count * (count - (not bias if ddof is None else ddof)))


def _corrcoef(x: Any, y: Any = None, rowvar: bool = True) -> Any:
    spread = np.cov(x, y, rowvar)
    if not spread.ndim:
        return spread / spread
    deviations = np.sqrt(np.diag(spread))
    return np.clip(spread / np.outer(deviations, deviations), -1, 1)


def _diag(v: Any) -> Any:
    return np.diagonal(v) if v.ndim == 2 else v * np.eye(len(v), dtype=bool)


def _take(a: Any, indices: Any, axis: int | None = None) -> Any:
    before = [] if axis is None else [slice(None)] * normalize_axis_index(axis, a.ndim)
    return a[(*before, indices)] if before else (np.ravel(a) if axis is None else a)[indices]


def _flip(m: Any, axis: Any = None) -> Any:
    return m[tuple(slice(None, None, -1 if at in axes_of(m.shape, axis) else 1) for at in range(m.ndim))]


def _with_axes(x: Any, count: int) -> Any:
    return np.reshape(x, (1,) * (count - np.ndim(x)) + np.shape(x))


def _norm(x: Any, *, axis: Any = None, keepdims: bool = False) -> Any:
    return np.sqrt(np.sum(x * x, axis, keepdims=keepdims))


def divide(x: Any, y: Any) -> Any:
    """Divide `x` by the public numbers `y`."""
    if np.any(np.asarray(y) == 0):
        raise ValueError("the divisor contains 0")
    if y.size > EXACT_ELEMENTS_MAX:
        return x * (1 / y.astype(float))
    return x * np.reshape([1 / fraction_of(cell) for cell in y.flat], y.shape)


def power(x: Any, exponent: int) -> Any:
    if exponent < 2:
        return x * 1 if exponent else x * 0 + 1
    return power(x, exponent // 2) * power(x, exponent - exponent // 2)


COMPOSED: dict[str, Callable[..., Any]] = {
    "shape": lambda a: a.shape,
    "ndim": lambda a: a.ndim,
    "size": lambda a, axis=None: np.size(hollow(a.shape), axis),
    "zeros_like": lambda a, dtype=None: np.zeros(a.shape, dtype or a.dtype),
    "ones_like": lambda a, dtype=None: np.ones(a.shape, dtype or a.dtype),
    "copy": lambda a: a,
    "positive": lambda x: x,
    "square": lambda x: x**2,
    "fabs": lambda x: abs(x) * 1.0,
    "sign": lambda x: ((x > 0) * 1 - (x < 0)).astype(x.dtype),
    "greater": lambda x, y: np.less(y, x),
    "greater_equal": lambda x, y: ~np.less(x, y),
    "less_equal": lambda x, y: ~np.less(y, x),
    "not_equal": lambda x, y: ~np.equal(x, y),
    "logical_not": lambda x: np.where(x, False, True),
    "logical_and": lambda x, y: _truth(x) * _truth(y),
    "logical_or": lambda x, y: _truth(x) + _truth(y),
    "logical_xor": lambda x, y: _truth(x) != _truth(y),
    "invert": _bitwise(np.logical_not),
    "bitwise_and": _bitwise(np.logical_and),
    "bitwise_or": _bitwise(np.logical_or),
    "bitwise_xor": _bitwise(np.logical_xor),
    "isin": lambda element, test_elements: np.any(np.expand_dims(element, -1) == np.ravel(test_elements), -1),
    "clip": _clip,
    "mean": _mean,
    "average": _average,
    "median": lambda a, axis=None, *, keepdims=False: np.quantile(a, 0.5, axis, keepdims=keepdims),
    "percentile": _percentile,
    "std": lambda a, axis=None, *, ddof=0, keepdims=False: np.sqrt(np.var(a, axis, ddof=ddof, keepdims=keepdims)),
    "max": _in_pairs(np.maximum),
    "min": _in_pairs(np.minimum),
    "prod": _in_pairs(np.multiply),
    "ptp": lambda a, axis=None: np.max(a, axis) - np.min(a, axis),
    "argmax": _argmax,
    "argmin": lambda a, axis=None, *, keepdims=False: _argmax(-a, axis, keepdims=keepdims),
    "count_nonzero": _count_nonzero,
    "any": lambda a, axis=None, *, keepdims=False: _count_nonzero(a, axis, keepdims=keepdims) > 0,
    "all": lambda a, axis=None, *, keepdims=False: _count_nonzero(~_truth(a), axis, keepdims=keepdims) < 1,
    "histogram": _histogram,
    "cov": _cov,
    "corrcoef": _corrcoef,
    "norm": _norm,
    "inv": lambda a: np.linalg.solve(a, np.eye(a.shape[-1], dtype=int)),
    "dot": _dot,
    "outer": lambda a, b: np.reshape(a, (-1, 1)) * np.ravel(b),
    "trace": lambda a: np.sum(np.diagonal(a), -1),
    "convolve": convolve,
    "correlate": _correlate,
    "diff": _diff,
    "one_hot": one_hot,
    "lookup": lookup,
    "ravel": lambda a: a.reshape(-1),
    "squeeze": _reshaping(np.squeeze),
    "expand_dims": _reshaping(np.expand_dims),
    "moveaxis": _transposing(np.moveaxis),
    "swapaxes": _transposing(np.swapaxes),
    "flip": _flip,
    "take": _take,
    "diag": _diag,
    **{name: _picking(getattr(np, name)) for name in ("diagonal", "roll", "tile", "repeat", "delete")},
    "stack": lambda arrays, axis=0: np.concatenate([np.expand_dims(x, axis) for x in arrays], axis),
    "vstack": lambda tup: np.concatenate([_with_axes(x, 2) for x in tup]),
    "hstack": lambda tup: np.concatenate([_with_axes(x, 1) for x in tup], int(np.ndim(tup[0]) > 1)),
    "column_stack": lambda tup: np.concatenate([x if np.ndim(x) > 1 else np.reshape(x, (-1, 1)) for x in tup], 1),
    "append": lambda arr, values, axis=None: np.concatenate([arr, values], axis),
}
