"""Division, roots, logarithms, exponentials and quantiles that the operators compute, for the tracer's values.

The routines take integers of a limited width. These functions fit their arguments to that, and keep track of the units.
An argument whose range leaves the domain is refused while tracing, and so is one that would lose its digits.
The range of a summary, such as a variance, says little, so for that a `Check` can test the actual value instead.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence
from fractions import Fraction
from typing import TypeAlias

from quorate.errors import BadPlan, NotOnShares
from quorate.model.shares.study_outline import ATTRIBUTES_MAX
from quorate.products.shares.client.sessions.postprocessing import fraction_of
from quorate.products.shares.client.tracing.arithmetic import coarse, drop_bits, negative, times, where
from quorate.products.shares.client.tracing.recorder import Scaled
from quorate.products.shares.client.tracing.routines.catalogue import ARGUMENT_POINT, call_routine
from quorate.products.shares.client.tracing.routines.fixed import ROUNDED_BITS_MAX
from quorate.products.shares.client.tracing.routines.nonlinear import (
    ARGUMENT_BITS_MAX,
    DIVIDEND_BITS_MAX,
    EXP_ARGUMENT_MAX,
)

Check: TypeAlias = Callable[[Scaled, str], None] | None
"""Makes the job's result an error with this message if any element of the secret is 1."""
ROUNDED_UNITS_MIN = 1 << 14
"""An argument that had to be rounded needs this many units, or too few of its digits would remain."""
QUOTIENT_ERROR_MAX = Fraction(1, 10**6)
ROOT_UNIT_MAX = Fraction(1, 1 << 24)
"""Near 0, the error of a root is the root of its argument's error."""
LEVEL_DENOMINATOR_MAX = 10**6
_NARROW = "declare a narrower range for the column, or limit the value with clip"


def _fit_argument(x: Scaled, what: str, check: Check, *, allows_zero: bool = False) -> Scaled:
    """Return x with a range that the routines accept."""
    is_in_domain = x.gate.low >= (0 if allows_zero else 1)
    rounded = drop_bits(x, max(x.gate.high.bit_length() - ARGUMENT_BITS_MAX + 1, 3)) if _is_wide(x) else x
    least = ROUNDED_UNITS_MIN if rounded is not x else 1
    if check and x.unit < 1 and not allows_zero:  # Otherwise the quotient's range would leave no bits for products.
        least = max(least, rounded.gate.high // ROUNDED_UNITS_MIN)
    if allows_zero and (rounded is x or (not check and rounded.unit <= ROOT_UNIT_MAX)):
        least = 0
    if rounded.gate.low >= least:
        return rounded
    if check:
        message = f"{what} is negative, 0, or too small for the declared ranges of its columns"
        check(rounded.after("less", rounded.constant(least)), message)
    elif not is_in_domain:
        reach = "negative" if allows_zero else "0 or negative"
        raise NotOnShares(f"{what} could be {reach} in some row, by the ranges of its columns", fix=_NARROW)
    elif least:
        raise NotOnShares(f"{what} has too wide a range for secret shares", limit="a ratio of 500,000", fix=_NARROW)
    return rounded.after("maximum", rounded.constant(least))


def _is_wide(x: Scaled) -> bool:
    return x.gate.high.bit_length() > ARGUMENT_BITS_MAX


def divide(x: Scaled, y: Scaled, check: Check) -> Scaled:
    if y.gate.high < 0:
        x, y = negative(x), negative(y)
    elif y.gate.low < 0 and check:
        x, y = where(y.after("less", y.constant(0)).read_as("b", 1), negative(x), x), y.after("absolute")
    y = _fit_argument(y, "a divisor", check)
    (quotient,) = call_routine("divide", [x, y])
    # The routine rounds a wide dividend to multiples of about this many of its units.
    step = max(
        quotient.unit * y.gate.high,
        Fraction(2) ** (x.gate.bits - DIVIDEND_BITS_MAX) * (x.gate.bits > DIVIDEND_BITS_MAX),
    )
    if step * ROUNDED_UNITS_MIN > 1 and step * x.unit / (y.gate.low * y.unit) > QUOTIENT_ERROR_MAX:
        if not check:
            raise NotOnShares("the dividend has too wide a range for secret shares", fix=_NARROW)
        size = x.after("absolute")
        is_small = size.after("less", x.constant(math.ceil(step * ROUNDED_UNITS_MIN)))
        message = "a dividend is too small for the declared ranges of its columns"
        check(is_small.after("multiply", x.constant(0).after("less", size)), message)
    return quotient.read_as("f", quotient.unit * x.unit / y.unit)


def sqrt(x: Scaled, check: Check) -> Scaled:
    x = _fit_argument(x, "the argument of a root", check, allows_zero=True)
    (root,) = call_routine("sqrt", [x])
    unit = Fraction(math.isqrt(x.unit.numerator), math.isqrt(x.unit.denominator))
    if unit * unit != x.unit:
        mantissa, exponent = math.frexp(math.sqrt(x.unit))
        unit = round(mantissa * 2**30) * Fraction(2) ** (exponent - 30)
    return times(root, unit, "f")


def log(x: Scaled, check: Check) -> Scaled:
    x = _fit_argument(x, "the argument of a logarithm", check)
    (value,) = call_routine("log", [x])
    return value if x.unit == 1 else value.after("add", value.constant(round(math.log(x.unit) / value.unit)))


def to_binary_point(x: Scaled) -> Scaled:
    """Return the same numbers in the unit that `exp`, `sigmoid` and offsets take."""
    unit = Fraction(1, 1 << ARGUMENT_POINT)
    if (x.unit / unit).denominator == 1:
        return x.after("multiply", x.constant(int(x.unit / unit))).read_as("f", unit)
    x = drop_bits(x, x.gate.bits - 38)
    spare_bits = ROUNDED_BITS_MAX - 3 - int(max(-x.gate.low, x.gate.high) * x.unit / unit).bit_length()
    if spare_bits < 3:
        raise NotOnShares("the argument has too wide a range for secret shares", fix=_NARROW)
    finer = unit / (1 << spare_bits)
    return drop_bits(x.after("multiply", x.constant(round(x.unit / finer))).read_as("f", finer), spare_bits)


def exp(x: Scaled, _: Check) -> Scaled:
    if x.gate.high * x.unit > EXP_ARGUMENT_MAX + Fraction(1, 2):
        message = f"the argument of exp could be {float(x.gate.high * x.unit):.3g}, by the ranges of its columns"
        raise NotOnShares(message, limit=str(EXP_ARGUMENT_MAX), fix=f"{_NARROW}; qs.sigmoid takes any range")
    return call_routine("exp", [to_binary_point(x)])[0]


def sigmoid(x: Scaled, _: Check) -> Scaled:
    return call_routine("sigmoid", [to_binary_point(x)])[0]


def require_exact(x: Scaled, purpose: str) -> Scaled:
    """Return x, unless it was rounded at random, which would separate equal values."""
    if x.at in x.recording.rounded:
        fix = "use the column before a division, root or logarithm, or compute it before you share the table"
        raise NotOnShares(f"{purpose} needs exact values, because rounding would break their ties", fix=fix)
    return x


def mark_all(x: Scaled) -> Scaled:
    """Return True for each element of x. It is derived from x, so that it is a secret with the same rows."""
    return x.after("multiply", x.constant(0)).after("add", x.constant(1)).read_as("b", 1)


def find_quantiles(x: Scaled, masks: Scaled, levels: Sequence[float]) -> Scaled:
    """Return the quantiles of the rows of x in each column of `masks`, with the axes level and group."""
    fractions = [fraction_of(level) for level in levels]
    denominator = math.lcm(*(one.denominator for one in fractions))
    is_valid = all(0 <= one <= 1 for one in fractions) and denominator <= LEVEL_DENOMINATOR_MAX
    if not (is_valid and 0 < len(fractions) < ATTRIBUTES_MAX):
        limit = f"1 to {ATTRIBUTES_MAX - 1} levels from 0 to 1, with up to six decimal places"
        raise BadPlan("the quantile q is out of range", limit=limit, fix="pass a q within the limit")
    x = coarse(x)
    (found,) = call_routine("quantiles", [masks, x], [denominator, *(int(one * denominator) for one in fractions)])
    return found.read_as("f", x.unit / denominator)


UNARY: dict[str, Callable[[Scaled, Check], Scaled]] = {"sqrt": sqrt, "log": log, "exp": exp, "sigmoid": sigmoid}
