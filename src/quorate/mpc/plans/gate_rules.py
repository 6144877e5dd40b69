"""The rules for each kind of gate in a circuit: its valid operands, and the shape and range of its result."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from itertools import zip_longest
from math import prod

from quorate.errors import BadPlan
from quorate.mpc.plans.circuit import SHIFT_ERROR_MAX, Gate

_Numbers = tuple[int, ...]
_Form = tuple[_Numbers, int, int]


def require(holds: bool, message: str, limit: str = "") -> None:
    if not holds:
        raise BadPlan(message, limit=limit)


def common_shape(one: _Numbers, other: _Numbers) -> _Numbers:
    """Return the shape to which numpy broadcasts two shapes."""
    pairs = list(zip_longest(reversed(one), reversed(other), fillvalue=1))
    require(all(a == b or 1 in (a, b) for a, b in pairs), f"the shapes {one} and {other} do not fit together")
    return tuple(max(pair) for pair in reversed(pairs))


def _length(x: Gate, axis: int) -> int:
    require(0 <= axis < len(x.shape), f"the shape {x.shape} has no axis {axis}")
    return x.shape[axis]


def _with_axis(x: Gate, axis: int, *lengths: int) -> _Numbers:
    _length(x, axis)
    return (*x.shape[:axis], *lengths, *x.shape[axis + 1 :])


def _products(x: Gate, y: Gate, terms: int, *, squares: bool) -> tuple[int, int]:
    corners = [a * b for a in (x.low, x.high) for b in (y.low, y.high)]
    return terms * (max(min(corners), 0) if squares else min(corners)), terms * max(corners)


def _add(of: Sequence[Gate], _: _Numbers) -> _Form:
    x, y = of
    return common_shape(x.shape, y.shape), x.low + y.low, x.high + y.high


def _subtract(of: Sequence[Gate], _: _Numbers) -> _Form:
    x, y = of
    return common_shape(x.shape, y.shape), x.low - y.high, x.high - y.low


def _multiply(of: Sequence[Gate], _: _Numbers) -> _Form:
    x, y = of
    return common_shape(x.shape, y.shape), *_products(x, y, 1, squares=x is y)


def _matmul(of: Sequence[Gate], _: _Numbers) -> _Form:
    x, y = of
    fits = len(x.shape) == len(y.shape) == 2 and x.shape[1] == y.shape[0]
    require(fits, f"the shapes {x.shape} and {y.shape} do not fit together", "(n, k) and (k, m)")
    return (x.shape[0], y.shape[1]), *_products(x, y, x.shape[1], squares=False)


def _dot(of: Sequence[Gate], _: _Numbers) -> _Form:
    x, y = of
    require(
        x.shape == y.shape != (),
        f"the shapes are {x.shape} and {y.shape}, which have no dot product",
        "equal shapes with an axis",
    )
    return x.shape[:-1], *_products(x, y, x.shape[-1], squares=x is y)


def _sum(of: Sequence[Gate], attributes: _Numbers) -> _Form:
    (x,), (axis,) = of, attributes
    return _with_axis(x, axis), x.low * x.shape[axis], x.high * x.shape[axis]


def _cumsum(of: Sequence[Gate], attributes: _Numbers) -> _Form:
    (x,), (_, low, high) = of, _sum(of, attributes)
    return x.shape, min(x.low, low), max(x.high, high)


def _shift(of: Sequence[Gate], attributes: _Numbers) -> _Form:
    (x,), (_, dropped) = of, attributes
    return x.shape, x.low >> dropped, (x.high >> dropped) + SHIFT_ERROR_MAX


def _negative(of: Sequence[Gate], _: _Numbers) -> _Form:
    return of[0].shape, 0, 1


def _check_range(of: Sequence[Gate], _: _Numbers) -> _Form:
    return of[0].shape, of[0].low, of[0].high


def _rank(of: Sequence[Gate], _: _Numbers) -> _Form:
    (keys,) = of
    require(len(keys.shape) == 1, f"the keys have the shape {keys.shape}, which cannot be ranked", "one axis")
    return keys.shape, 0, keys.size - 1


def _permute(of: Sequence[Gate], attributes: _Numbers) -> _Form:
    (positions, x), (is_inverse,) = of, attributes
    require(positions.kind == "rank", "the positions are not the result of rank")
    require(x.shape[:1] == positions.shape, f"the shapes {positions.shape} and {x.shape} do not fit together")
    require(is_inverse in (0, 1), f"the attribute is {is_inverse}, which is out of range", "0 or 1")
    return x.shape, x.low, x.high


def _reshape(of: Sequence[Gate], shape: _Numbers) -> _Form:
    (x,) = of
    require(prod(shape) == x.size, f"the shape {x.shape} cannot become {shape}")
    return shape, x.low, x.high


def _transpose(of: Sequence[Gate], axes: _Numbers) -> _Form:
    (x,) = of
    require(sorted(axes) == list(range(len(x.shape))), f"{axes} is not a permutation of the axes of {x.shape}")
    return tuple(x.shape[axis] for axis in axes), x.low, x.high


def _broadcast(of: Sequence[Gate], shape: _Numbers) -> _Form:
    (x,) = of
    require(common_shape(x.shape, shape) == shape, f"the shape {x.shape} cannot become {shape}")
    return shape, x.low, x.high


def _slice(of: Sequence[Gate], attributes: _Numbers) -> _Form:
    (x,), (axis, first, count, stride) = of, attributes
    length = _length(x, axis)
    inside = 0 <= first < length and 0 <= first + (count - 1) * stride < length and 0 < abs(stride) <= length
    require(inside, f"the slice is out of range for an axis of length {length}")
    return _with_axis(x, axis, count), x.low, x.high


def _take(of: Sequence[Gate], attributes: _Numbers) -> _Form:
    (x, indexes), (axis,) = of, attributes
    require(indexes.kind == "constant", "the indexes are not a constant")
    require(indexes.low >= 0 and indexes.high < _length(x, axis), f"an index is outside the shape {x.shape}")
    return _with_axis(x, axis, *indexes.shape), x.low, x.high


def _concatenate(of: Sequence[Gate], attributes: _Numbers) -> _Form:
    (axis,) = attributes
    require(len({_with_axis(x, axis) for x in of}) == 1, f"the shapes differ on an axis other than axis {axis}")
    shape = _with_axis(of[0], axis, sum(x.shape[axis] for x in of))
    return shape, min(x.low for x in of), max(x.high for x in of)


def _windows(of: Sequence[Gate], attributes: _Numbers) -> _Form:
    (x,), (axis, width) = of, attributes
    return (*_with_axis(x, axis, _length(x, axis) - width + 1), width), x.low, x.high


FORMS: dict[str, Callable[[Sequence[Gate], _Numbers], _Form]] = {
    "add": _add,
    "subtract": _subtract,
    "multiply": _multiply,
    "matmul": _matmul,
    "dot": _dot,
    "sum": _sum,
    "cumsum": _cumsum,
    "shift": _shift,
    "negative": _negative,
    "check_range": _check_range,
    "rank": _rank,
    "permute": _permute,
    "reshape": _reshape,
    "transpose": _transpose,
    "broadcast": _broadcast,
    "slice": _slice,
    "take": _take,
    "concatenate": _concatenate,
    "windows": _windows,
}
"""Each kind's rule. The checker validates the counts of operands and attributes first, and the result's shape after."""
