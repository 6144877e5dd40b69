"""The values and errors of CEL edition 2, and the meter that limits the cost of an evaluation.

A number is an `int` if it is whole, and otherwise a `Fraction`. Floats in lists and maps are converted when read.
"""

from __future__ import annotations

import math
from decimal import Decimal
from fractions import Fraction
from typing import Any, NamedTuple

OPERATIONS_MAX = 250_000
"""This limit and the individual charges affect results, so changing any of them requires a new edition."""
NUMBER_BITS_MAX = 4096
NUMBERS = (int, Fraction)


class NoAnswer(Exception):
    """An error that is ignored if the other operand of `&&` is false or that of `||` is true, as CEL specifies."""


class Abort(Exception):
    """An error that always ends the evaluation."""


class Time(NamedTuple):
    """A timestamp or duration in the library's text form. Python's own types would lose the nanoseconds."""

    kind: str
    text: str


class BoolKey(NamedTuple):
    """Wraps a boolean map key, because a dict would treat `true` and 1 as the same key."""

    value: bool


_KINDS = {
    bool: "bool",
    int: "number",
    Fraction: "number",
    str: "string",
    bytes: "bytes",
    list: "list",
    dict: "map",
    frozenset: "type",
    type(None): "null_type",
}


class Meter:
    """Counts the work of one evaluation. One operation is about as much work as reading one field."""

    def __init__(self) -> None:
        self.left = OPERATIONS_MAX

    def charge(self, operations: int) -> None:
        self.left -= operations
        if self.left < 0:
            raise Abort(f"the answer takes more than {OPERATIONS_MAX:,} operations; let a step compute it")

    def read(self, value: Any) -> Any:
        """Convert an item of a list or map to an edition 2 value. The cost depends on its value, not its notation."""
        if type(value) is float:
            if abs(value) >= 1 << 63:  # the JSON parser refuses the same number if written as an integer
                raise Abort("a number has more than 64 bits")
            value = exact(value)
        elif type(value) is BoolKey:
            return value.value
        elif type(value) is tuple:
            return list(value)
        return self.number(value) if type(value) in NUMBERS else value

    def number(self, value: int | Fraction) -> int | Fraction:
        above, below = value.as_integer_ratio()
        bits = above.bit_length() + below.bit_length()
        if bits > NUMBER_BITS_MAX:
            raise NoAnswer(f"a number has more than {NUMBER_BITS_MAX:,} bits")
        self.charge(bits // 48 + (0 if below == 1 else 3))
        return above if below == 1 else value


def kind_of(value: Any) -> str:
    return value.kind if type(value) is Time else _KINDS.get(type(value), "unknown")


def exact(value: float) -> int | Fraction:
    """Return the shortest decimal that rounds to this float, so that 0.1 and 0.10000000000000001 both give 1/10."""
    if not math.isfinite(value):
        raise NoAnswer("NaN and infinity are no numbers")
    if abs(value) < 1 << 53 and value == int(value):
        return int(value)
    above, below = Decimal(repr(value)).as_integer_ratio()
    return above if below == 1 else Fraction(above, below)


def spelled_number(text: str, bits: int = 64) -> int | float:
    """Parse a number that has a point or an exponent. A float would drop the last digits of 9007199254740993.0, so such
    a number becomes an int, if it fits into a signed integer of `bits` bits."""
    value = float(text)
    end = 1 << (bits - 1)
    if 1 << 53 <= abs(value) <= end and (whole := int(Decimal(text))) == Decimal(text) and -end <= whole < end:
        return whole
    return value


def fits_64_bits(value: int) -> bool:
    return -(1 << 63) <= value < 1 << 63
