"""Arrays and numbers of numpy, as plain parts. An array of objects travels item by item, never as its pointers."""

from __future__ import annotations

import re
from typing import Any

import numpy as np

from .standard_values import exactly

_DTYPE = re.compile(r"[<>|](b1|[iu][1248]|f[248]|c8|c16|[SU][1-9]\d*|[mM]8(\[([1-9]\d*)?[A-Za-z]+\])?)")
"""Not the long double, whose bytes mean something else on each processor."""


def taken_apart(value: Any) -> tuple[str, dict[str, Any]] | None:
    if type(value) is not np.ndarray and not isinstance(value, np.generic):
        return None
    array = np.asarray(value)
    if array.dtype.kind == "O":
        return "objects", {"shape": array.shape, "flat": list(array.flat)}
    # A dtype that is not text here cannot travel. The error then names it.
    dtype = array.dtype.str if _DTYPE.fullmatch(array.dtype.str) else array.dtype
    return "array" if array is value else "number", {"dtype": dtype, "shape": array.shape, "data": array.tobytes()}


def _array(dtype: str, shape: tuple[int, ...], data: bytes) -> Any:
    if not _DTYPE.fullmatch(dtype):
        raise TypeError("an array has a dtype that cannot travel")
    flat = np.frombuffer(exactly(bytes, data), dtype)
    if flat.dtype.kind == "U" and np.frombuffer(data, dtype[0] + "u4").max(initial=0) > 0x10FFFF:
        raise ValueError("an array has text that is no Unicode")
    return flat.reshape(exactly(tuple, shape)).copy()


def _objects(shape: tuple[int, ...], flat: list[object]) -> Any:
    return np.fromiter(exactly(list, flat), object, len(flat)).reshape(exactly(tuple, shape))


MAKERS: dict[str, Any] = {"array": _array, "objects": _objects, "number": lambda **parts: _array(**parts)[()]}
