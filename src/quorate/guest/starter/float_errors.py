"""Makes `np.errstate` and `np.seterr` raise. numpy asks the processor for errors, and WebAssembly keeps no such flags.
So, once the script has asked for errors, the results of its operators and ufuncs are looked at."""

import sys
from typing import Any

import numpy as np

from .wide_types import as_operands, replace, script_computes

_OPERATORS = {"add": "add", "sub": "subtract", "mul": "multiply", "truediv": "divide", "floordiv": "floor_divide"}
_OPERATORS |= {"mod": "remainder", "pow": "power"}
_DIVISIONS = ("divide", "floor_divide", "remainder", "fmod")
_WITH_POLES = ("log", "log2", "log10", "log1p", "arctanh")
_SHRINKING = ("multiply", "divide", "power", "square", "exp", "exp2")
_NOT_BY_ELEMENT = ("matmul", "matvec", "vecmat", "vecdot", "outer")
_WORDS = {"divide": "divide by zero", "over": "overflow", "under": "underflow", "invalid": "invalid value"}


def watching(real: Any, watch: list[Any], view: Any) -> Any:
    """`view` is the script's numpy, whose ufuncs call all that is in `watch`."""

    def call(*given: Any, **named: Any) -> Any:
        if "raise" in (*given, *named.values()) and not watch:
            watch.append(_check)
            _install(view, sys._getframe(1).f_globals)
        return real(*given, **named)

    return call


def _install(view: Any, names: dict[str, Any]) -> None:
    for holder in (vars(view), names):  # the script may have fetched a ufunc already
        for name, each in list(holder.items()):
            if type(each) is np.ufunc and getattr(np, own := each.__name__, None) is each:
                holder[name] = view.__getattr__(own)
    for owner in (np.ndarray, np.float64, np.float32, np.int64):
        for name in _OPERATORS:
            for side in ("", "r", "i") if owner is np.ndarray else ("", "r"):
                replace(owner, f"__{side}{name}__", _checking)


def _checking(old: Any, name: str) -> Any:
    side = "" if name.strip("_") in _OPERATORS else name[2]
    ufunc = _OPERATORS[name.strip("_").removeprefix(side)]

    def operator(self: Any, other: Any) -> Any:
        if not script_computes():
            return old(self, other)
        if side != "i" and type(self) is np.ndarray and self.dtype.char in "?lL":
            self, other = as_operands(self, other)
        operands = (other, self) if side == "r" else (self.copy() if side else self, other)
        result = old(self, other)
        _check(ufunc, operands, result)
        return result

    return operator


def _check(name: str, operands: Any, result: Any) -> None:
    raised = [kind for kind, answer in np.geterr().items() if answer == "raise"]
    if not raised or not isinstance(result, (np.ndarray, np.generic)) or np.ma.isMaskedArray(result):
        return
    given = [np.asarray(each) for each in operands]
    if result.dtype.kind in "iu" and name in _DIVISIONS and "divide" in raised and not given[1].all():
        raise FloatingPointError(f"divide by zero encountered in {name}")
    if name not in _NOT_BY_ELEMENT and result.dtype.kind in "fc" and all(each.dtype.kind in "biufc" for each in given):
        for kind in raised:
            if _happened(kind, name, np.broadcast_arrays(*given), np.asarray(result)).any():
                scalar = "" if result.ndim or len(given) == 1 else "scalar "
                raise FloatingPointError(f"{_WORDS[kind]} encountered in {scalar}{name}")


def _happened(kind: str, name: str, given: Any, result: Any) -> Any:
    """For each element, whether it had that kind of error."""
    if kind == "invalid":
        return np.isnan(result) & ~np.isnan(given).any(axis=0)
    finite, zero = np.isfinite(given).all(axis=0), np.equal(given, 0).any(axis=0)
    if kind == "under":
        return finite & ~zero & (abs(result) < np.finfo(result.dtype).tiny) & (name in _SHRINKING)
    return finite & np.isinf(result) & ((zero | (name in _WITH_POLES)) == (kind == "divide"))
