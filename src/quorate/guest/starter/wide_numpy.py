"""The numpy that the script imports: each function takes and gives whole numbers as it does on 64 bits."""

import builtins
import operator
import sys
from collections.abc import Callable
from functools import cache
from types import ModuleType
from typing import Any

import numpy as np

from . import record
from .wide_arrays import castable, with_sum_type
from .wide_types import LIBRARIES, WIDER, as_data, as_index, as_operands, meant, widened

_USERS = ("numpy", "pandas", "scipy", "sklearn", "statsmodels", "pylab")
_TYPES = {"int_": np.int64, "long": np.int64, "uint": np.uint64, "ulong": np.uint64}
_TYPES |= {"int32": np.intc, "uint32": np.uintc}
_CLASSES = ("dtype", "iinfo", "matrix", "poly1d")
_INDEXED = ("r_", "c_", "mgrid", "ogrid")
_CASTS = ("array", "asarray", "asanyarray", "ascontiguousarray", "astype")
_TYPE_AT = {
    **dict.fromkeys(("dtype", "iinfo", "result_type"), 0),
    **dict.fromkeys((*_CASTS, "matrix", "zeros", "ones", "empty", "identity", "zeros_like", "ones_like"), 1),
    **dict.fromkeys(("empty_like", "fromiter", "frombuffer", "fromfile", "loadtxt", "genfromtxt"), 1),
    **dict.fromkeys(("full", "full_like"), 2),
}
"""The place of the type among a function's arguments. Elsewhere a text may be data."""
_SUMS = [kind + name for kind in ("", "cum", "nan", "nancum", "cumulative_") for name in ("sum", "prod")]
_OPERANDS = {
    **dict.fromkeys(("diff", "ediff1d", "ptp", "average", "percentile", "quantile", "nanpercentile", "nanquantile"), 1),
    **dict.fromkeys(("vander", "poly", "poly1d", "polyder", "matrix_power", "full_like", "insert", "pad"), 1),
    **dict.fromkeys(("dot", "vdot", "inner", "outer", "tensordot", "kron", "cross", "convolve", "correlate"), 2),
    **dict.fromkeys(("trapezoid", "polyval", "polymul", "polyadd", "polysub"), 2),
    "piecewise": 1,
    "where": 3,
    "einsum": 32,
}
"""Functions that compute before they return, and how many of their first arguments are numbers."""
_AS_STORED = ("load", "memmap", "frombuffer", "fromfile")
_FLOATS = {float, np.float64, np.dtypes.Float64DType, np.dtypes.Float32DType}
watch: list[Callable[..., None]] = []
"""Each is called with a ufunc's name, its operands and its result."""


def install() -> None:
    plain = builtins.__import__

    def importing(name: str, globals: Any = None, locals: Any = None, fromlist: Any = (), level: int = 0) -> Any:  # noqa: A002
        module = plain(name, globals, locals, fromlist, level)
        top = name.partition(".")[0]
        if level or top not in _USERS or sys._getframe(1).f_code.co_filename.startswith(LIBRARIES):
            return module
        record["narrow"] = True
        return view_of(module) if top in ("numpy", "pylab") else module

    builtins.__import__ = importing
    np.issubdtype = _knowing_int(np.issubdtype)


def _knowing_int(plain: Any) -> Any:
    """Libraries ask so whether the script's array has whole numbers."""
    return lambda arg1, arg2: plain(arg1, arg2) or (arg2 is int and plain(arg1, np.int64))


@cache
def view_of(module: ModuleType) -> ModuleType:
    if module.__name__.partition(".")[2] not in ("", "linalg", "ma"):
        return module
    view = ModuleType(module.__name__)

    def find(name: str) -> Any:
        real = getattr(module, name)
        is_foreign = module.__name__ == "pylab" and vars(np).get(name) is not real and real is not np
        found = vars(view)[name] = real if is_foreign else _seen(name, real)
        return found

    vars(view).update({name: each for name, each in vars(module).items() if name.startswith("__")})
    vars(view).update(__getattr__=find, __dir__=lambda: dir(module))
    vars(view).setdefault("__all__", [name for name in vars(module) if name[0] != "_"])
    return view


def _seen(name: str, real: Any) -> Any:
    if isinstance(real, ModuleType):
        return view_of(real) if real.__name__.startswith("numpy") else real
    if name in _TYPES:
        return _TYPES[name]
    if name in ("seterr", "errstate"):
        from .float_errors import watching

        return WideFunction(real, watching(real, watch, view_of(np)))
    if isinstance(real, np.ufunc):
        is_whole = any(types[-1] == "l" for types in real.types)
        return Ufunc(real, _applying(real, real.nin)) if is_whole or watch else real
    if name in _INDEXED:
        return WideFunction(real, real)
    if name in _CLASSES or (callable(real) and not isinstance(real, type) and name[0] != "_"):
        return WideFunction(real, _calling(name, real))
    return real


def _dtype_of(value: Any) -> type:
    """For the short way that floats take: a loop over small arrays would feel the long one."""
    return type(value.dtype) if type(value) is np.ndarray else type(value)


def _calling(name: str, real: Any) -> Any:
    place, operands = _TYPE_AT.get(name), _OPERANDS.get(name, 0)

    def call(*given: Any, **named: Any) -> Any:
        if not named and name not in _AS_STORED and _FLOATS.issuperset(map(_dtype_of, given)):
            return widened(real(*given))
        if not given and "a" in named:
            given = (named.pop("a"),)
        if "weights" in named:
            named["weights"] = as_data(named["weights"])
        dtype = named.get("dtype")
        if dtype is not None:
            dtype = named["dtype"] = meant(dtype)
        elif place is not None and len(given) > place:
            dtype = meant(given[place])
            given = (*given[:place], dtype, *given[place + 1 :])
        elif len(given) > 1:
            given = (given[0], *[np.int64 if each is int else each for each in given[1:]])
        if given:
            given = _prepared(name, given, named, dtype) if name in _PREPARED else given
            given = (*as_operands(*given[:operands]), *given[operands:]) if operands else given
        result = real(*given, **named)
        # The result may be the argument itself or a view of it, and a copy would not do.
        is_kept = given and getattr(getattr(given[0], "dtype", None), "char", "") in WIDER and name not in _COUNTING
        return result if is_kept or dtype is not None or "out" in named or name in _AS_STORED else widened(result)

    return call


_PREPARED = {*_CASTS, *_SUMS, "trace", "bincount", "multi_dot", "apply_along_axis"}
_COUNTING = {"bincount", "argsort", "nonzero", "flatnonzero", "argwhere", "searchsorted", "histogram", "unique"}


def _prepared(name: str, given: tuple[Any, ...], named: dict[str, Any], dtype: Any) -> tuple[Any, ...]:
    first, rest = given[0], given[1:]
    if name in _CASTS:
        return given if dtype is None else (castable(first, dtype), *rest)
    if name == "apply_along_axis":
        return (lambda *row, **more: widened(np.asanyarray(first(*row, **more))), *rest)
    if name == "bincount":
        return (as_index(first), *rest)
    if name == "multi_dot":
        return (list(map(as_data, first)), *rest)
    first = as_data(first)
    return (first, *with_sum_type(first, rest, named, 3 if name == "trace" else 1))


def _applying(real: Any, count: int) -> Any:
    def call(*given: Any, **named: Any) -> Any:
        if not named and not watch and not _FLOATS.isdisjoint(map(_dtype_of, given)):
            return real(*given)
        if "dtype" in named:
            named["dtype"] = meant(named["dtype"])
        if len(given) == count and "out" not in named:
            given = tuple(as_operands(*given))
        result = real(*given, **named)
        for check in () if named or len(given) > count else watch:
            check(real.__name__, given, result)
        return result

    return call


class WideFunction:
    """Stands for `real` in all but the call."""

    def __init__(self, real: Any, call: Any) -> None:
        self.__wrapped__, self._call, self.__doc__ = real, call, real.__doc__
        self.__module__ = getattr(real, "__module__", "numpy")

    __call__ = property(operator.attrgetter("_call"))  # costs less than a method that passes the call on

    def __getattr__(self, name: str) -> Any:
        return getattr(self.__wrapped__, name)

    def __getitem__(self, key: Any) -> Any:
        return widened(self.__wrapped__[key])

    @property  # type: ignore[misc]
    def __class__(self) -> Any:
        return object if isinstance(self.__wrapped__, type) else type(self.__wrapped__)

    def __eq__(self, other: object) -> bool:
        return self is other or self.__wrapped__ is other

    def __hash__(self) -> int:
        return hash(self.__wrapped__)

    def __repr__(self) -> str:
        return repr(self.__wrapped__)

    def __reduce_ex__(self, protocol: Any) -> Any:
        return operator.getitem, ((self.__wrapped__,), 0)

    def __deepcopy__(self, memo: Any) -> Any:
        return self

    def __instancecheck__(self, value: Any) -> bool:
        return isinstance(value, self.__wrapped__)

    def __subclasscheck__(self, kind: Any) -> bool:
        return issubclass(kind, self.__wrapped__)

    def __mro_entries__(self, bases: Any) -> tuple[Any]:
        return (self.__wrapped__,)

    def __or__(self, other: Any) -> Any:
        return self.__wrapped__ | other

    def __ror__(self, other: Any) -> Any:
        return other | self.__wrapped__


class Ufunc(WideFunction):
    def __getattr__(self, name: str) -> Any:
        real = getattr(self.__wrapped__, name)
        if name == "outer":
            return _applying(real, 2)
        if name not in ("reduce", "accumulate", "reduceat"):
            return real

        def call(array: Any, *given: Any, **named: Any) -> Any:
            array = as_data(array)
            if self.__name__ in ("add", "multiply"):
                given = with_sum_type(array, given, named, 2 if name == "reduceat" else 1)
            return real(array, *given, **named)

        return call
