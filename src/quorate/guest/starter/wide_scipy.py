"""The places at which scipy reads the script's lists of whole numbers. The runtime has imported them beforehand."""

import sys
from typing import Any

import numpy as np

from .wide_types import WIDER, change, meant, widened


def install() -> None:
    if sparse := sys.modules.get("scipy.sparse._sputils"):
        # The values of sparse arrays, also of those that networkx makes. Their indices stay as they are.
        change(sparse.getdata, _reading_values)
        change(sparse.getdtype, lambda old: lambda dtype, *given, **named: old(meant(dtype), *given, **named))
        change(sparse.get_sum_dtype, lambda old: lambda dtype: WIDER.get(np.dtype(old(dtype)).char, old(dtype)))
    for module, name in (
        ("scipy.spatial.distance", "_validate_vector"),
        ("scipy._lib._array_api", "_asarray"),
        ("scipy._external.array_api_compat.numpy", "asarray"),
    ):
        if module in sys.modules:
            change(getattr(sys.modules[module], name), _reading_lists)


def _reading_values(old: Any) -> Any:
    def read(obj: Any, dtype: Any = None, copy: bool = False) -> Any:
        return widened(old(obj, None, copy)) if dtype is None else old(obj, meant(dtype), copy)

    return read


def _reading_lists(old: Any) -> Any:
    def read(values: Any, *given: Any, **named: Any) -> Any:
        result = old(values, *given, **named)
        has_no_type = type(values) in (list, tuple, range) and not given and named.get("dtype") is None
        return widened(result) if has_no_type else result

    return read
