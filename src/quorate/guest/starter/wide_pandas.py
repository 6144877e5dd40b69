"""The places at which pandas would take numpy's usual whole number of 32 bits for the script's values."""

from typing import Any

import numpy as np

from .wide_arrays import castable
from .wide_types import WIDER, change, char_of, meant, replace, script_calls, widened


def install(pandas: Any) -> None:
    core = pandas.core
    change(core.dtypes.common.pandas_dtype, lambda old: lambda dtype: old(meant(dtype)))
    change(core.ops.array_ops.arithmetic_op, _computing)
    change(core.nanops.na_accum_func, _accumulating)
    change(core.dtypes.astype._astype_float_to_int_nansafe, _casting)
    for owner in (pandas.Series, pandas.DataFrame, pandas.Index, core.arrays.masked.BaseMaskedArray):
        replace(owner, "to_numpy", _exporting)
    for name in ("argsort", "searchsorted", "factorize"):
        replace(pandas.Series, name, _widening)
    replace(pandas.Index, "factorize", _widening)
    pandas.factorize = _widening(pandas.factorize, "factorize")


def _computing(old: Any) -> Any:
    def compute(left: Any, right: Any, op: Any) -> Any:
        chars = {char_of(left), char_of(right)}
        if chars == {"?", "-"} and type(right) is int:
            return old(left, np.int64(right), op)
        if not chars & WIDER.keys() or not (chars <= set("?bBhHiIlL") or type(right) is int):
            return old(left, right, op)
        # pandas has int32 on every machine for such as years and codes, so a result that fits keeps that type.
        wide = old(widened(left), widened(right), op)
        if char_of(wide) == "q" and np.array_equal(narrow := wide.astype(np.long), wide):
            return narrow
        return wide

    return compute


def _accumulating(old: Any) -> Any:
    def accumulate(values: Any, accum_func: Any, *, skipna: bool) -> Any:
        if accum_func in (np.cumsum, np.cumprod) and char_of(values) in "?bBhHiIlL":
            values = values.astype(np.uint64 if values.dtype.kind == "u" else np.int64)
        return old(values, accum_func, skipna=skipna)

    return accumulate


def _casting(old: Any) -> Any:
    def cast(values: Any, dtype: Any, copy: bool) -> Any:
        if np.isfinite(values).all() and (dtype.kind == "i" or (values >= 0).all()):  # pandas refuses the others
            return castable(values, dtype).astype(dtype, copy=False)
        return old(values, dtype, copy)

    return cast


def _exporting(old: Any, name: str) -> Any:
    def method(self: Any, dtype: Any = None, *given: Any, **named: Any) -> Any:
        if dtype is None or not script_calls(name):
            return old(self, dtype, *given, **named)
        if np.dtype(dtype := meant(dtype)).kind in "iu" and not given and "na_value" not in named:
            plain = old(self)
            if char_of(plain) in "fd" and not hasattr(getattr(self, "dtype", None), "na_value"):
                return castable(plain, dtype).astype(dtype)
        return old(self, dtype, *given, **named)

    return method


def _widening(old: Any, name: str) -> Any:
    def method(*given: Any, **named: Any) -> Any:
        result = old(*given, **named)
        if not script_calls(name):
            return result
        return result.astype(np.int64) if name == "argsort" else widened(result)

    return method
