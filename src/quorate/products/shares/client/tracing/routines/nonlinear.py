"""Division, the square root, log, exp and the sigmoid on each element, from comparisons, products and rounding.

Each reduces its argument to a short interval, and evaluates a polynomial there. The caller makes sure that the argument
is in the domain. docs/guides/privacy/studies.md states the errors.
"""

from __future__ import annotations

import decimal
import math
from collections.abc import Callable
from decimal import Decimal
from fractions import Fraction
from functools import cache
from typing import NamedTuple

from quorate.mpc.plans.gate_rules import require
from quorate.products.shares.client.tracing.routines.fixed import ROUNDED_BITS_MAX, Fixed, multiply_rounded

POINT = 30
ARGUMENT_BITS_MAX = 34
"""The most bits, without the sign, of a divisor or of the argument of `sqrt` and `log`."""
DIVIDEND_BITS_MAX = 66
EXP_ARGUMENT_MAX = 16
EXP_SPAN = 32
"""`exp` treats an argument that is further below the top of its range as if it were this far below."""
SIGMOID_ARGUMENT_MAX = 18
_SQUARINGS = 5
_FACTOR_BITS = 34
_LEADING_BITS = 42
"""Only this many bits of a dividend can be multiplied by the reciprocal at once."""

_EXACT = decimal.Context(prec=40)
"""Unlike those of floats, the functions of decimals are correctly rounded, and so the same on every machine."""
_LN_2 = Fraction(_EXACT.ln(2))
_ROOT_2 = Fraction(_EXACT.sqrt(2))
_HALF = Fraction(1, 2)
_NODES = (0, 141, 270, 378, 455, 495)
"""With their negatives, the Chebyshev nodes of degree 10 from -0.5 to 0.5, in thousandths."""
_CURVES: dict[str, Callable[[Decimal], Decimal]] = {
    "reciprocal": lambda mantissa: _EXACT.divide(1, mantissa),
    "sqrt": _EXACT.sqrt,
    "log": _EXACT.ln,
}


@cache
def _interpolate(curve: str) -> list[Fraction]:
    """Return the coefficients, from the constant one, of a polynomial in t that approximates the curve at 1.5 + t."""
    nodes = sorted({sign * node for node in _NODES for sign in (1, -1)})
    total = [Fraction(0)] * len(nodes)
    for node in nodes:
        basis = [Fraction(_CURVES[curve](_EXACT.divide(1500 + node, 1000)))]
        for other in (other for other in nodes if other != node):
            pairs = zip([Fraction(0), *basis], [*basis, Fraction(0)], strict=True)
            basis = [Fraction(1000 * raised - other * kept, node - other) for raised, kept in pairs]
        total = [so_far + term for so_far, term in zip(total, basis, strict=True)]
    return total


def _evaluate(coefficients: list[Fraction], t: Fixed) -> Fixed:
    """Evaluate a polynomial. Powers by doubling take fewer rounds than Horner's rule."""
    powers = {1: t}
    value = t * t.number(coefficients[1], POINT + 2) + coefficients[0]
    for degree in range(2, len(coefficients)):
        powers[degree] = (powers[degree // 2] * powers[degree - degree // 2]).round(POINT)
        value += powers[degree] * t.number(coefficients[degree], POINT + 2)
    return value.round(POINT)


class _Normalized(NamedTuple):
    """The integers of a value as (1.5 + `offset`) * 2^e, with an offset from -0.5 to 0.5.

    e is `lowest` plus the sizes of the `steps` whose bit is 0. `inverse_power` is 2^-e.
    """

    offset: Fixed
    lowest: int
    steps: list[tuple[int, Fixed]]
    inverse_power: Fixed


def _normalize(x: Fixed) -> _Normalized:
    """Find the highest bit of positive integers by binary search."""
    x = x.with_point(0)
    top = x.gate.high.bit_length() - 1
    require(x.gate.low > 0 and top < ARGUMENT_BITS_MAX, "the argument of a routine is not positive, or is too wide")
    lowest = x.gate.low.bit_length() - 1
    power = x.constant(1 << lowest)
    filler = x.constant(1)
    steps = []
    left = top - lowest
    while size := (left + 1) // 2:
        is_below = x.less(power * (1 << size))
        power *= is_below.select(1, 1 << size)
        filler *= is_below.select(1 << size, 1)
        steps.append((size, is_below))
        left -= size
    mantissa = (x * filler).with_point(top)
    mantissa = mantissa.round(min(top, POINT)).clamp(1, 2).round(POINT)
    return _Normalized(mantissa - 3 * _HALF, lowest, steps, filler.with_point(top))


def divide(x: Fixed, y: Fixed) -> Fixed:
    parts = _normalize(y)
    x = x.shorten(DIVIDEND_BITS_MAX)
    leading = x.shorten(_LEADING_BITS)
    inverse = _evaluate(_interpolate("reciprocal"), parts.offset).shorten(ROUNDED_BITS_MAX - leading.gate.bits)
    scaled = (leading * inverse).shorten(ROUNDED_BITS_MAX - 1 - parts.inverse_power.gate.bits)
    if leading is not x and scaled.point > leading.point:
        rounding_error = 4 * Fraction(2) ** -leading.point
        scaled += multiply_rounded((x - leading).clamp(-rounding_error, rounding_error), inverse, scaled.point)
    quotient = scaled * parts.inverse_power
    return quotient.with_point(quotient.point - y.point)


def reciprocal(x: Fixed) -> Fixed:
    return divide(x.constant(1), x)


def log(x: Fixed) -> Fixed:
    parts = _normalize(x)
    value = _evaluate(_interpolate("log"), parts.offset) + (parts.lowest - x.point) * _LN_2
    for size, is_below in parts.steps:
        value += is_below.select(0, x.number(size * _LN_2, POINT))
    return value


def sqrt(x: Fixed) -> Fixed:
    require(x.gate.low >= 0, "the argument of a root could be negative")
    parts = _normalize(x.with_point(0).at_least(1))
    exponent = parts.lowest - x.point
    value = _evaluate([one * (_ROOT_2 if exponent % 2 else 1) for one in _interpolate("sqrt")], parts.offset)
    power = x.constant(1) if x.gate.low else x.constant(0).less(x)
    for size, is_below in parts.steps:
        power *= is_below.select(1, 1 << size // 2)
        if size % 2:
            value = multiply_rounded(value, is_below.select(1, x.number(_ROOT_2, POINT)), POINT)
    return (value * power).with_point(POINT - exponent // 2)


def exp(x: Fixed) -> Fixed:
    """Evaluate Taylor's polynomial for a small fraction of x, and square the result repeatedly."""
    require(x.high <= EXP_ARGUMENT_MAX + 1, "the argument of exp could be too large")
    x = x.at_least(math.floor(x.high) - EXP_SPAN + 1)
    doublings = round((x.low + x.high) / 2 / _LN_2)
    point = max(x.point, POINT)
    centred = x.round(point) - doublings * _LN_2
    t = centred.with_point(point + _SQUARINGS).round(POINT)
    value = _evaluate([Fraction(1, math.factorial(degree)) for degree in range(10)], t)
    for _ in range(_SQUARINGS):
        value = value.shorten(_FACTOR_BITS)
        value *= value
    return value.with_point(value.point - doublings)


def sigmoid(x: Fixed) -> Fixed:
    """Return 1 / (1 + exp(-x)), by symmetry from an exponential between 0 and 1."""
    is_negative = x.less(0)
    size = is_negative.select(-x, x).clamp(0, SIGMOID_ARGUMENT_MAX)
    upper = _evaluate(_interpolate("reciprocal"), exp(-size).round(POINT) - _HALF)
    return is_negative.select(1 - upper, upper)
