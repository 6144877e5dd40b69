"""Methods and operators of numpy's types: the script gets 64 bits from them, and everybody may give them 64 bits."""

import warnings
from typing import Any

import numpy as np
from numpy._core import arrayprint

from .wide_types import (
    WIDER,
    as_data,
    as_index,
    as_operands,
    char_of,
    check_fit,
    meant,
    replace,
    script_calls,
    script_computes,
    widened,
)

_SUMMED_AS = {**dict.fromkeys("?bhil", np.int64), **dict.fromkeys("BHIL", np.uint64)}
_GROWING = ("mul", "pow", "lshift")
_INDICES = {"take": (0, "indices"), "repeat": (0, "repeats"), "put": (0, "indices"), "searchsorted": (2, "sorter")}
_COUNTS = {"binomial": ("n",), "hypergeometric": ("ngood", "nbad", "nsample")}
_UNBOUNDED = ("geometric", "negative_binomial")
_DRAWN = (*_UNBOUNDED, "choice", "permutation", "poisson", "multinomial", "zipf", "logseries", "random_integers")


def install() -> None:
    for name in _INDICES:
        replace(np.ndarray, name, _taking_indices)
    replace(np.ndarray, "choose", lambda old, _: lambda self, *given, **named: old(as_index(self), *given, **named))
    replace(np.ufunc, "reduceat", _reducing_at)
    for name in ("sum", "prod", "cumsum", "cumprod", "trace"):
        replace(np.ndarray, name, _summing)
    for name in ("argsort", "argmax", "argmin", "argpartition", "nonzero", "searchsorted"):
        replace(np.ndarray, name, _widening)
    for owner in (np.ndarray, np.generic):
        replace(owner, "astype", _casting)
    replace(np.ndarray, "view", _viewing)
    replace(np.ndarray, "dot", _multiplying)
    for owner, names in ((np.ndarray, (*_GROWING, "matmul")), (np.long, (*_GROWING, "add", "sub")), (np.bool, ["mul"])):
        for name in names:
            replace(owner, f"__{name}__", _computing)
            replace(owner, f"__r{name}__", _computing)
    replace(np.ndarray, "__imul__", _in_place)
    for name in ("__eq__", "__ne__"):
        replace(type(np.dtype(np.int64)), name, _comparing)
    replace(np.vectorize, "_get_ufunc_and_otypes", _vectorizing)
    arrayprint._typelessdata.append(np.int64)
    replace(np.random.RandomState, "randint", _drawing_between)
    for name in (*_COUNTS, *_DRAWN):
        replace(np.random.RandomState, name, _drawing)
    for name in ("permutation", "integers"):
        replace(np.random.Generator, name, _drawing)
    for name in ("randint", *_COUNTS, *_DRAWN):  # the module has them as bound methods
        setattr(np.random, name, getattr(np.random.mtrand._rand, name))


def _taking_indices(old: Any, name: str) -> Any:
    place, word = _INDICES[name]

    def method(self: Any, *given: Any, **named: Any) -> Any:
        if len(given) > place:
            given = (*given[:place], as_index(given[place]), *given[place + 1 :])
        elif word in named:
            named[word] = as_index(named[word])
        return old(self, *given, **named)

    return method


def _reducing_at(old: Any, name: str) -> Any:
    return lambda self, array, indices, *given, **named: old(self, array, as_index(indices), *given, **named)


def with_sum_type(array: Any, given: tuple[Any, ...], named: dict[str, Any], place: int) -> tuple[Any, ...]:
    """Puts the type of a sum of `array` among the arguments, where it has that `place`. Returns the unnamed ones."""
    usual = _SUMMED_AS.get(char_of(array))
    if len(given) > place:
        return (*given[:place], usual if given[place] is None else meant(given[place]), *given[place + 1 :])
    if named.get("dtype") is not None:
        named["dtype"] = meant(named["dtype"])
    elif usual and named.get("out") is None:
        named["dtype"] = usual
    return given


def _summing(old: Any, name: str) -> Any:
    def method(self: Any, *given: Any, **named: Any) -> Any:
        if (given or named or self.dtype.char in _SUMMED_AS) and script_calls(name):
            given = with_sum_type(self, given, named, 3 if name == "trace" else 1)
        return old(self, *given, **named)

    return method


def _widening(old: Any, name: str) -> Any:
    def method(self: Any, *given: Any, **named: Any) -> Any:
        result = old(self, *given, **named)
        return widened(result) if script_calls(name) else result

    return method


def _casting(old: Any, name: str) -> Any:
    def method(self: Any, dtype: Any, *given: Any, **named: Any) -> Any:
        if script_calls(name):
            dtype = meant(dtype)
            self = self if given or "casting" in named else castable(self, dtype)
        elif named.get("casting") == "safe" and dtype is np.intp:
            self = as_index(self)
        elif dtype is int and self.dtype.char in "fdqQ" and (abs(np.asarray(self)) >= 2**31).any():
            dtype = np.int64  # a library casts the script's values, and 32 bits would cut them
        return old(self, dtype, *given, **named)

    return method


def castable(values: Any, dtype: Any) -> Any:
    """`values`, ready for a cast to `dtype`. WebAssembly has its own, silent answers for those that do not fit."""
    source = char_of(values)
    if source not in "efdqQ" or (target := np.dtype(dtype)).kind not in "iu":
        return values
    if source in "qQ":
        if target.char in WIDER:
            check_fit(np.asarray(values), target)
        return values
    plain = np.asarray(values)
    finite = np.isfinite(plain)
    # Processors reach the small types through a larger one, and so wrap round.
    through = target if target.itemsize == 8 or target == np.intc else np.dtype(np.int64)
    check_fit(plain if finite.all() else plain[finite], through)
    whole = values.astype(through)
    if not (finite | np.ma.getmask(values)).all():
        if np.geterr()["invalid"] == "raise":
            raise FloatingPointError("invalid value encountered in cast")
        if np.geterr()["invalid"] != "ignore":
            warnings.warn("invalid value encountered in cast", RuntimeWarning, stacklevel=3)
        lowest = through.type(np.iinfo(through).min or 2**63)  # what an x86 gives
        if not isinstance(whole, np.ndarray):
            return lowest
        np.asarray(whole)[~finite] = lowest
    return whole


def _viewing(old: Any, name: str) -> Any:
    def method(self: Any, *given: Any, **named: Any) -> Any:
        if given and script_calls(name):
            given = (meant(given[0]), *given[1:])
        return old(self, *given, **named)

    return method


def _multiplying(old: Any, name: str) -> Any:
    def method(self: Any, other: Any, *given: Any, **named: Any) -> Any:
        if self.dtype.char in _SUMMED_AS and script_calls(name):
            self, other = widened(self), as_data(other)
        return old(self, other, *given, **named)

    return method


def _computing(old: Any, name: str) -> Any:
    """A library may have made an operand, or it is a mask that counts as 0 and 1."""

    def operator(self: Any, other: Any) -> Any:
        if self.dtype.char in _SUMMED_AS and script_computes():
            self, other = as_operands(self, other)
            return getattr(self, name)(other)
        return old(self, other)

    return operator


def _in_place(old: Any, name: str) -> Any:
    def operator(self: Any, other: Any) -> Any:
        if self.dtype.char in WIDER and script_computes():
            check_fit(widened(self) * other, self.dtype)
        return old(self, other)

    return operator


def _comparing(old: Any, name: str) -> Any:
    return lambda self, other: old(self, meant(other) if other is int or type(other) is str else other)


def _vectorizing(old: Any, name: str) -> Any:
    def method(self: Any, func: Any, args: Any) -> Any:
        ufunc, types = old(self, func, args)
        is_own = not getattr(getattr(self.pyfunc, "__code__", None), "co_filename", "").startswith("/usr/")
        return ufunc, [WIDER.get(np.dtype(each).char, each) for each in types] if is_own else types

    return method


def _drawing_between(old: Any, name: str) -> Any:
    def method(self: Any, low: Any, high: Any = None, size: Any = None, dtype: Any = int) -> Any:
        if not script_calls():
            return old(self, low, high, size, dtype)
        drawn = old(self, low, high, size, meant(dtype))
        return int(drawn) if dtype is int and isinstance(drawn, np.generic) else drawn

    return method


def _drawing(old: Any, name: str) -> Any:
    counts = _COUNTS.get(name, ())

    def method(self: Any, *given: Any, **named: Any) -> Any:
        if counts:
            given = (*map(as_index, given[: len(counts)]), *given[len(counts) :])
            named = {word: as_index(each) if word in counts else each for word, each in named.items()}
        if not script_calls():
            return old(self, *given, **named)
        if "dtype" in named:
            named["dtype"] = meant(named["dtype"])
        drawn = old(self, *given, **named)
        if name in _UNBOUNDED and np.any(drawn == 2**31 - 1):
            raise OverflowError(f"{name} drew a number that does not fit into int32: use np.random.default_rng()")
        return widened(drawn)

    return method
