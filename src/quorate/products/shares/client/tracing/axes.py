"""numpy's rules for shapes, indexes and axes, as steps of a plan, the program that operators run on shares."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from math import prod
from typing import Any

import numpy as np
from numpy.lib.array_utils import normalize_axis_index, normalize_axis_tuple

from quorate.errors import CouldOverflow
from quorate.products.shares.client.tracing.arithmetic import aligned, coarse, counted, factors_of, product, truth
from quorate.products.shares.client.tracing.recorder import Scaled


def hollow(shape: Sequence[int]) -> Any:
    """Return a dummy array that takes no memory, on which numpy can compute shapes and reject bad indexes."""
    return np.broadcast_to(False, shape)


def axes_of(shape: Sequence[int], axis: Any) -> tuple[int, ...]:
    return tuple(range(len(shape))) if axis is None else normalize_axis_tuple(axis, len(shape))


def reduced_shape(shape: Sequence[int], axis: Any, keepdims: bool) -> list[int]:
    axes = axes_of(shape, axis)
    return [1 if at in axes else length for at, length in enumerate(shape) if keepdims or at not in axes]


def reshape(a: Scaled, shape: Any) -> Scaled:
    shape = hollow(a.shape).reshape(shape).shape
    return a if shape == a.shape else a.after("reshape", attributes=shape)


def transpose(a: Scaled, axes: Any = None) -> Scaled:
    unchanged = axes_of(a.shape, None)
    order = unchanged[::-1] if axes is None else axes_of(a.shape, axes)
    return a if order == unchanged else a.after("transpose", attributes=order)


def broadcast_to(array: Scaled, shape: Any) -> Scaled:
    shape = np.broadcast_to(hollow(array.shape), shape).shape
    return array if shape == array.shape else array.after("broadcast", attributes=shape)


def concatenate(arrays: Sequence[Scaled], axis: int | None = 0) -> Scaled:
    first, *others = aligned(*(reshape(x, -1) if axis is None else x for x in arrays))
    return first.after("concatenate", *others, attributes=[normalize_axis_index(axis or 0, len(first.shape))])


def sliding_window_view(x: Scaled, window_shape: Any, axis: Any = None) -> Scaled:
    x = coarse(x)  # round before the windows duplicate each element
    for at, width in zip(axes_of(x.shape, axis), np.atleast_1d(window_shape), strict=True):
        x = x.after("windows", attributes=(at, width))
    return x


def getitem(a: Scaled, key: Any) -> Scaled:
    shape = np.shape(hollow(a.shape)[key])
    if 0 in shape:
        raise IndexError("the index selects nothing, and a secret array cannot be empty")
    parts = key if isinstance(key, tuple) else (key,)
    picks = [np.asarray(part) for part in parts if not (part is None or part is ... or isinstance(part, slice))]
    if any(pick.dtype == bool or (pick.ndim and len(picks) > 1) for pick in picks):
        places = np.arange(a.gate.size).reshape(a.shape)[key]
        return reshape(a, -1).after("take", a.constant(places), attributes=[0])
    named = [part for part in parts if part is not None]
    whole = [slice(None)] * (len(a.shape) - len(named) + 1)
    named = [each for part in named for each in (whole if part is ... else [part])]
    for axis, part in enumerate(named):
        a = _index_axis(a, axis, part)
    return reshape(a, shape)


def _index_axis(a: Scaled, axis: int, part: Any) -> Scaled:
    """Apply one component of an index along `axis`, and keep that axis."""
    every = range(a.shape[axis])
    if np.ndim(part):
        return a.after("take", a.constant(np.ravel(part).astype(np.int64) % len(every)), attributes=[axis])
    chosen = every[part] if isinstance(part, slice) else every[part:][:1]
    if chosen == every:
        return a
    return a.after("slice", attributes=(axis, chosen.start, len(chosen), chosen.step if len(chosen) > 1 else 1))


def gathered(a: Scaled, axis: Any) -> Scaled:
    """Merge the given axes into one, and move it to the end."""
    axes = axes_of(a.shape, axis)
    kept = [at for at in range(len(a.shape)) if at not in axes]
    return reshape(transpose(a, (*kept, *axes)), (*reduced_shape(a.shape, axis, False), -1))


def total(a: Scaled, axis: Any = None, *, keepdims: bool = False) -> Scaled:
    shape, step = reduced_shape(a.shape, axis, keepdims), a.recording.steps.get(a.at)
    factors = [replace(a, at=at) for at in step.operands] if step and step.operation == "multiply" else []
    if factors and all(x.gate.secret for x in factors):
        # As a dot product, a sum of products needs only as much communication as one product.
        x, y = (gathered(broadcast_to(factor, a.shape), axis) for factor in factors)
        return counted(reshape(x.after("dot", y), shape))
    for at in sorted(axes_of(a.shape, axis), reverse=True):
        a = a.after("sum", attributes=[at])
    return counted(reshape(a, shape))


def cumsum(a: Scaled, axis: int | None = None) -> Scaled:
    a = reshape(a, -1) if axis is None else a
    return counted(a.after("cumsum", attributes=[normalize_axis_index(axis or 0, len(a.shape))]))


def var(a: Scaled, axis: Any = None, *, ddof: int = 0, keepdims: bool = False) -> Scaled:
    """Return the variance from the sum and the sum of squares. Both are exact integers, so no precision is lost."""
    x = gathered(coarse(a), axis)
    count, plain = x.shape[-1], x.after("sum", attributes=[len(x.shape) - 1])
    if count <= ddof:
        raise ValueError(f"ddof={ddof} needs more than {ddof} values")
    try:
        squares = x.after("dot", x).after("multiply", x.constant(count))
        spread = squares.after("subtract", plain.after("multiply", plain))
    except CouldOverflow as error:
        error.fix += "; qs.library.variance(column) handles any column of one owner without overflow"
        raise
    return reshape(spread.read_as("f", x.unit**2 / (count * (count - ddof))), reduced_shape(a.shape, axis, keepdims))


def matmul(x: Scaled, y: Scaled) -> Scaled:
    if not x.shape or not y.shape or x.shape[-1] != y.shape[-2:][0]:
        raise ValueError(f"the shapes {x.shape} and {y.shape} do not match for a matrix product")
    (x, y), inner = factors_of(x, y), x.shape[-1]
    if len(y.shape) > 2:  # a stack of matrices
        rows = reshape(x, (*x.shape, 1))
        columns = y if len(x.shape) == 1 else reshape(y, (*y.shape[:-2], 1, *y.shape[-2:]))
        found = total(product("multiply", rows, columns), -2)
    else:
        found = product("matmul", reshape(x, (-1, inner)), reshape(y, (inner, prod(y.shape[1:]))))
        found = reshape(found, (*x.shape[:-1], *y.shape[1:]))
    return truth(found) if x.kind == y.kind == "b" else found
