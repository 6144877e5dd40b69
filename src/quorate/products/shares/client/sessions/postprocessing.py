"""The steps that the client computes on the revealed outputs of a plan: division, roots, logarithms, linear systems.

The steps are plain data, stored with the job's keys, so another process can finish the job. Each names a function in
`ON_CLIENT`. Small arrays are computed in fractions, so a difference of large sums loses no precision.
"""

from __future__ import annotations

import importlib
import math
import operator
from collections.abc import Callable, Sequence
from fractions import Fraction
from types import ModuleType
from typing import Any, NamedTuple

import numpy as np

from quorate.client.user_text.user_warnings import print_warning
from quorate.errors import InvalidField
from quorate.guest.values import pack, unpack

EXACT_ELEMENTS_MAX = 4096
EXACT_EQUATIONS_MAX = 24
EXACT_BITS_MAX = 4096
"""A fraction with more bits becomes a float, because a loop can double its length in each iteration."""
SUPPRESSED = (
    "the operators suppressed some results, which are NaN, because they rest on too few rows or would reveal a group "
    "that does; preview on similar tables names the rule; merge small groups, omit rare categories and covariates, or "
    "let the owners clean rare cells themselves"
)
_DENOMINATOR_MAX = 10**6
_KEEP_NAN = frozenset({
    "suppressible", "add", "subtract", "multiply", "divide", "negative", "absolute", "matmul", "sum", "cumsum", "var",
    "max", "min", "maximum", "minimum", "sqrt", "exp", "log", "log2", "log10", "round", "reshape", "transpose",
    "broadcast_to", "concatenate", "getitem",
})  # fmt: skip
"""The steps of numpy whose result is NaN wherever it depends on a suppressed element."""


class Earlier(NamedTuple):
    """A reference from a step or the result to an earlier value: an output of the plan, or a previous step."""

    number: int


def fraction_of(number: Any) -> Fraction:
    """Return the fraction that a number was meant to be: the float 0.1 gives a tenth, and 1 / 3 a third."""
    if isinstance(number, float | np.floating):
        written = Fraction(str(number))
        simple = written.limit_denominator(_DENOMINATOR_MAX)
        return simple if float(simple) == float(written) else written
    return Fraction(number.item() if isinstance(number, np.generic) else number)


def sigmoid(x: Any) -> Any:
    return np.exp(-np.logaddexp(0, np.negative(x)))


def _solve(a: Any, b: Any) -> Any:
    """Solve `a @ x = b`, in fractions if possible. Floats can miss dependent equations and give any number."""
    if a.dtype != object or a.ndim != 2 or b.ndim > 2 or len(a) > EXACT_EQUATIONS_MAX:
        if np.any(np.linalg.matrix_rank(_balanced(a.astype(float))) < a.shape[-1]):
            raise np.linalg.LinAlgError("the matrix is not square, or singular")
        return np.linalg.solve(a.astype(float), b.astype(float))
    # Bareiss's elimination stays in whole numbers, which is ten times as fast.
    exact = np.column_stack([a, b])
    common, before = math.lcm(*(cell.denominator for cell in exact.flat)), 1
    rows = np.frompyfunc(lambda cell: cell.numerator * (common // cell.denominator), 1, 1)(exact)
    for at in range(len(a)):
        pivot = at + int(np.argmax(abs(rows[at:, at])))
        if not rows[pivot, at]:
            raise np.linalg.LinAlgError
        chosen = rows[pivot, at:].copy()
        rows[pivot] = rows[at]
        rows[:, at:] = (rows[:, at:] * chosen[0] - np.outer(rows[:, at], chosen)) // before
        rows[at, at:], before = chosen, chosen[0]
    return rows[:, len(a) :].reshape(b.shape) * Fraction(1, before)


def _balanced(a: Any) -> Any:
    """Scale the rows and columns to at most 1, so that columns in very different units do not look singular."""
    for axis in (-1, -2):
        a = a / np.maximum(abs(a).max(axis, keepdims=True), np.finfo(float).tiny)
    return a


def _of_numpy(names: str) -> dict[str, Callable[..., Any]]:
    return {name: getattr(np, name) for name in names.split()}


_IN_FRACTIONS = _of_numpy(
    "add subtract multiply divide floor_divide remainder power negative absolute floor ceil trunc matmul "
    "less less_equal greater greater_equal equal not_equal maximum minimum where sum cumsum var max min argmax argmin"
) | {"solve": _solve}
_IN_FLOATS = _of_numpy(
    "sqrt cbrt exp exp2 expm1 log log2 log10 log1p rint quantile "
    "sin cos tan arcsin arccos arctan sinh cosh tanh arcsinh arccosh arctanh"
) | {"sigmoid": sigmoid, "det": np.linalg.det}
_AS_THEY_ARE = _of_numpy("reshape transpose broadcast_to concatenate") | {
    "sliding_window_view": np.lib.stride_tricks.sliding_window_view,
    "getitem": operator.getitem,
    "astype": lambda x, dtype: x.astype(dtype),
    "round": lambda a, decimals=0: np.round(a.astype(float) if a.dtype == object else a, decimals),
    "rescale": lambda x, places: x,
}
ON_CLIENT: dict[str, Callable[..., Any]] = _IN_FRACTIONS | _IN_FLOATS | _AS_THEY_ARE


def operand_count(name: str) -> int:
    """Return how many leading arguments of a function are arrays. The others are axes, shapes and the like."""
    return getattr(ON_CLIENT[name], "nin", {"where": 3, "solve": 2}.get(name, 1))


def packed(values: Sequence[tuple[Any, ...]], result: Any) -> bytes:
    """Serialize the steps: (kind, "output", index, unit) or (kind, function, arguments, keywords). Kinds are numpy's,
    and "O" is an object of pandas. In place of "output", "suppressible" reads a study's output whose lowest bit says
    whether each element is shown."""
    return pack(([_tagged(value) for value in values], _tagged(result)), "the result")


def finished(finish: bytes, arrays: Sequence[Any], *, warns: bool = True) -> Any:
    """Apply the serialized steps `finish` to the plan's integer outputs, and return the program's value."""
    steps, result = unpack(finish)
    values = _Values(arrays)
    for step in steps:
        values.add(step)
    if values.suppressed and warns:
        print_warning(SUPPRESSED)
    return _untagged(result, values.show)


class _Values:
    """The values of the steps so far.

    A suppressed element is NaN. If a step could hide that, as a comparison or a sum in pandas would, its whole result
    is NaN instead, and counts as *lost*.
    """

    def __init__(self, arrays: Sequence[Any]) -> None:
        self.suppressed: set[int] = set()
        self._lost: set[int] = set()
        self._arrays = arrays
        self._values: list[Any] = []
        self._kinds: list[str] = []

    def show(self, number: int) -> Any:
        if self._kinds[number] == "O":
            return self._values[number]
        array = _as_kind(self._values[number], self._kinds[number])
        return array if array.ndim else array.item()

    def add(self, step: tuple[str, Any]) -> None:
        used: list[int] = []
        kind, name, first, _ = _untagged(step, lambda number: used.append(number))
        number = len(self._values)
        may_have_gaps = name == "suppressible" or not self.suppressed.isdisjoint(used)
        if not self._lost.isdisjoint(used) or (may_have_gaps and not _keeps_suppression(kind, name, first)):
            self._lost.add(number)
            kind = "f"
            found = math.nan
        else:
            found = self._compute(*_untagged(step, self.show if kind == "O" else self._values.__getitem__))
        if may_have_gaps and _has_gaps(found, kind):
            self.suppressed.add(number)
            kind = "O" if kind == "O" else "f"
        self._values.append(found if kind == "O" else np.asarray(found) if kind == "f" else _as_kind(found, kind))
        self._kinds.append(kind)

    def _compute(self, kind: str, name: str, first: Any, second: Any) -> Any:
        if name == "output":
            return _apply_unit(np.asarray(self._arrays[first]), second, kind)
        if name == "suppressible":
            flagged = np.asarray(self._arrays[first])
            found = _apply_unit(np.asarray(flagged >> 1), second, kind)
            return found if np.all(flagged & 1) else np.where(flagged & 1, _as_kind(found, "f"), math.nan)
        if name == "require_none":
            if np.any(first[0]):
                raise InvalidField(second["message"], field=second["line"], fix=second["fix"])
            return False
        return import_pandas_results().STEPS[name](*first) if kind == "O" else _run_step(name, first, second)


def import_pandas_results() -> ModuleType:
    return importlib.import_module("quorate.products.shares.client.sessions.pandas_results")  # pandas is optional


def _keeps_suppression(kind: str, name: str, arguments: Any) -> bool:
    if kind == "O":
        return bool(import_pandas_results().keeps_suppression(name, arguments))
    return name in _KEEP_NAN


def _has_gaps(value: Any, kind: str) -> bool:
    return bool(import_pandas_results().has_gaps(value) if kind == "O" else np.isnan(_as_kind(value, "f")).any())


def _apply_unit(integers: Any, unit: Fraction, kind: str) -> Any:
    if kind != "f":
        return integers if unit == 1 else integers.astype(object) * int(unit)
    if integers.size <= EXACT_ELEMENTS_MAX:
        return integers.astype(object) * unit
    if max(unit.numerator, unit.denominator) < 2**53:  # 7 / 100 is 0.07, but 7 * 0.01 is not
        return integers.astype(float) * unit.numerator / unit.denominator
    return integers.astype(float) * float(unit)


def _as_kind(value: Any, kind: str) -> Any:
    array = np.asarray(value)
    try:
        return array.astype({"b": bool, "i": np.int64, "f": float}[kind])
    except OverflowError:
        return np.asarray(
            np.frompyfunc(int if kind == "i" else _float_of, 1, 1)(array), object if kind == "i" else float
        )


def _float_of(number: Any) -> float:
    try:
        return float(number)
    except OverflowError:
        return math.inf if number > 0 else -math.inf


def _run_step(name: str, arguments: Sequence[Any], keywords: dict[str, Any]) -> Any:
    if name in _AS_THEY_ARE:
        return ON_CLIENT[name](*arguments, **keywords)
    count = operand_count(name)
    operands, options = [np.asarray(x) for x in arguments[:count]], arguments[count:]
    try:
        with np.errstate(all="ignore"):
            return _compute(name, operands, options, keywords)
    except np.linalg.LinAlgError:
        fix = "omit any column that is constant, or is a linear combination of the others"
        raise InvalidField("the equations have no unique solution", field=name, fix=fix) from None


def _compute(name: str, operands: list[Any], options: Sequence[Any], keywords: dict[str, Any]) -> Any:
    is_root = name == "power" and operands[1].dtype.kind not in "iu"
    if name in _IN_FRACTIONS and not is_root and all(map(_can_be_exact, operands)):
        try:
            return ON_CLIENT[name](*map(_exact, operands), *options, **keywords)
        except ZeroDivisionError:  # numpy returns inf or nan instead, and 0 for integers
            if all(x.dtype != object for x in operands):
                return ON_CLIENT[name](*operands)
    return ON_CLIENT[name](*(_as_kind(x, "f") for x in operands), *options, **keywords)


def _can_be_exact(x: Any) -> bool:
    if x.dtype != object:
        return x.dtype.kind != "f" or (x.size <= EXACT_ELEMENTS_MAX and bool(np.isfinite(x).all()))
    return all(
        isinstance(cell, int | Fraction) and (abs(cell.numerator) | cell.denominator).bit_length() < EXACT_BITS_MAX
        for cell in x.flat
    )


def _exact(x: Any) -> Any:
    if x.size > EXACT_ELEMENTS_MAX:
        return x.astype(object)
    return np.array([fraction_of(cell) for cell in x.flat], object).reshape(x.shape)


def _tagged(value: Any) -> tuple[str, Any]:
    match value:
        case Earlier():
            return "earlier", value.number
        case dict():
            return "dict", [_tagged(pair) for pair in value.items()]
        case list() | tuple():
            return "list" if isinstance(value, list) else "tuple", [_tagged(item) for item in value]
        case slice():
            return "slice", [_tagged(part) for part in (value.start, value.stop, value.step)]
        case Fraction():
            return "fraction", [_tagged(part) for part in value.as_integer_ratio()]
        case range():
            return "plain", list(value)
    return ("ellipsis", []) if value is ... else ("plain", value.item() if isinstance(value, np.generic) else value)


_OF_PARTS: dict[str, Callable[[list[Any]], Any]] = {
    "dict": dict,
    "list": list,
    "tuple": tuple,
    "slice": lambda parts: slice(*parts),
    "fraction": lambda parts: Fraction(*parts),
    "ellipsis": lambda _: ...,
}


def _untagged(tagged: tuple[str, Any], earlier: Callable[[int], Any]) -> Any:
    tag, body = tagged
    if tag in _OF_PARTS:
        return _OF_PARTS[tag]([_untagged(part, earlier) for part in body])
    return earlier(body) if tag == "earlier" else body
