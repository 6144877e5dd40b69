"""Catches data that would by mistake enter the plan, which operators can read: a list, or a non-argument array."""

from __future__ import annotations

from typing import Any

import numpy as np

from quorate.errors import NotOnShares

UNMARKED_MAX = 16
"""Up to this many plain values are accepted as weights or bounds. More could be a column of private data."""


class PublicArray(np.ndarray):  # type: ignore[misc]
    """An array that `qs.public` has marked inside a program. Slices and arithmetic keep the mark."""

    def __array_wrap__(self, array: Any, context: Any = None, return_scalar: bool = False, /) -> Any:
        if return_scalar:
            return array[()]
        mixed = context and any(unmarked_count(operand) > UNMARKED_MAX for operand in context[1])
        return array.view(np.ndarray if mixed else PublicArray)


def marked(values: Any) -> Any:
    return np.array(values).view(PublicArray) if np.ndim(values) else values


def unmarked_count(value: Any) -> int:
    if isinstance(value, list | tuple | set | frozenset):
        return sum(map(unmarked_count, value))
    if isinstance(value, PublicArray):
        return 0
    if isinstance(value, np.ndarray):
        return 0 if _is_pattern(value) else value.size
    return int(np.isscalar(value))


def _is_pattern(array: Any) -> bool:
    """Return whether the array looks like the result of `ones`, `arange`, `linspace` or `eye`."""
    if array.size < 3 or array.dtype.kind not in "biuf":
        return False
    if array.ndim == 2 and np.count_nonzero(array) == min(array.shape) > 1 and array[0, 0]:
        return bool((array.diagonal() == array[0, 0]).all())
    with np.errstate(invalid="ignore"):
        gaps = np.diff(array.ravel().astype(float))
    return bool(np.allclose(gaps, gaps[0], rtol=1e-6, atol=0))


def require_marked(*operands: Any) -> None:
    count = max(map(unmarked_count, operands))
    if count > UNMARKED_MAX:
        raise NotOnShares(
            f"{count:,} values of a list or a plain array are not secret, so each operator could read them",
            limit=f"{UNMARKED_MAX} unmarked values",
            fix="in your function, hide them with qs.secret(values), or mark them as public with qs.public(values)",
        )
