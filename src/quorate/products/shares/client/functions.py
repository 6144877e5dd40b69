# ruff: noqa: A001
"""The functions of `quorate.shares`. Each takes secret values inside a program, and plain arrays anywhere."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, NoReturn, TypeVar

from quorate.errors import InvalidField, NotOnShares
from quorate.model.mpc_plan import STEPS_MAX
from quorate.products.shares.client.tables import column_of
from quorate.products.shares.client.tables.fixed_point import PLACES_MAX
from quorate.products.shares.client.tracing.leak_check import marked
from quorate.products.shares.client.tracing.refusals import unsupported
from quorate.products.shares.client.tracing.secret import SUPPORTED, TRACING, Secret, apply, secrets_in, shared
from quorate.products.shares.client.tracing.tracer import PublicValue, require_weights_kept

T = TypeVar("T")


def _as_in_numpy(name: str, note: str = "") -> Callable[..., Any]:
    def function(*arguments: Any, **keywords: Any) -> Any:
        return apply(name, *arguments, **keywords)

    function.__name__ = function.__qualname__ = name
    function.__doc__ = f"Like numpy's `{name}`, also for secret values. {note}".strip()
    return function


sum, mean, var, std, cumsum = map(_as_in_numpy, ("sum", "mean", "var", "std", "cumsum"))
min, max, argmin, argmax, any, all = map(_as_in_numpy, ("min", "max", "argmin", "argmax", "any", "all"))
abs, minimum, maximum, clip = map(_as_in_numpy, ("abs", "minimum", "maximum", "clip"))
dot, outer, stack, concatenate = map(_as_in_numpy, ("dot", "outer", "stack", "concatenate"))
histogram, cov, corrcoef = map(_as_in_numpy, ("histogram", "cov", "corrcoef"))
median, quantile, percentile = map(_as_in_numpy, ("median", "quantile", "percentile"))
sqrt, log, exp, round, solve, inv = (
    _as_in_numpy(name, "Your machine does it, after the operators have finished.")
    for name in ("sqrt", "log", "exp", "round", "solve", "inv")
)


def secret(values: Any, *, places: int | None = None, range: Sequence[Any] | None = None) -> Any:  # noqa: A002
    """Makes a number, a list or an array secret. Operators see its shape and its `range`, which is (lowest, highest);
    without it, the next power of two. `places` says how many decimal places to keep."""
    if isinstance(values, Secret) and places is None and range is None:
        return values
    column = column_of(values, "secret", places, range)
    if places is None:
        require_weights_kept(column, values)
    return shared(column) if TRACING.get() else column


def public(values: Any) -> Any:
    """Marks an array that the operators may see. Numbers and lists of up to 16 are public without it."""
    if secrets_in(values):
        raise NotOnShares("a secret value cannot become public", fix="return it to see it")
    return marked(values) if TRACING.get() else PublicValue(values)


def where(condition: Any, a: Any, b: Any) -> Any:
    """`a` where the condition holds, and `b` elsewhere. Both are computed, so the choice stays secret."""
    return apply("where", condition, a, b)


def relu(x: Any) -> Any:
    """`x` where it is above 0, and 0 elsewhere."""
    return apply("maximum", x, 0)


def sigmoid(x: Any) -> Any:
    """1 / (1 + exp(-x)). Your machine does it, after the operators have finished."""
    return apply("sigmoid", x)


def convolve(a: Any, kernel: Any, mode: str = "full") -> Any:
    """Like `np.convolve`. A kernel with two axes runs over the last two axes of `a`, such as a stack of images."""
    return apply("convolve", a, kernel, mode)


def one_hot(index: Any, count: int) -> Any:
    """A new last axis of `count` elements: 1 at `index`, and 0 elsewhere."""
    return apply("one_hot", index, count)


def lookup(table: Any, index: Any) -> Any:
    """`table[index]` for a secret index, or 0 if it lies outside the table. Every row is read in the same way."""
    return apply("lookup", table, index)


def rescale(x: Any, places: int) -> Any:
    """Drops the digits beyond `places`, which makes later comparisons cheaper. The error is below 10 ** -places."""
    return apply("rescale", x, whole_number(places, "places", PLACES_MAX))


def repeat(count: int, step: Callable[[T], T], state: T) -> T:
    """Does `state = step(state)` a public number of times."""
    for _ in range(whole_number(count, "count", STEPS_MAX)):
        state = step(state)
    return state


def missing(name: str) -> NoReturn:
    """For `qs.name`. Inside a program, the tracer raises the cause."""
    cause = None if name.startswith("_") else unsupported(name, SUPPORTED)
    if name in SUPPORTED:
        cause = NotOnShares(f"there is no qs.{name}", fix=f"numpy's {name} takes secret values")
    raise AttributeError(f"module 'quorate.shares' has no attribute {name!r}") from cause


def whole_number(value: Any, field: str, most: int) -> int:
    if not hasattr(value, "__index__") or not 0 <= value.__index__() <= most:
        raise InvalidField(repr(value), field=field, limit=f"0 to {most}", fix="give a whole number")
    return int(value)
