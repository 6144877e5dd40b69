"""The values of a condition in edition 2, their faults, and the meter that bounds its cost.

A number is an `int` if it is whole, and else a `Fraction`. Lists and maps keep their floats until an item is read.
"""

from __future__ import annotations

import math
from decimal import Decimal
from fractions import Fraction
from typing import Any, NamedTuple

OPERATIONS_MAX = 250_000
"""This limit and every charge against it decide answers. Other figures need another edition."""
NUMBER_BITS_MAX = 4096
NUMBERS = (int, Fraction)


class NoAnswer(Exception):
    """A fault that `false && ...` and `true || ...` overrule, from either side, as CEL defines."""


class Abort(Exception):
    """A fault that nothing overrules."""


class Time(NamedTuple):
    """A timestamp or a duration, as the library writes it. Python's own types would lose the nanoseconds."""

    kind: str
    text: str


class BoolKey(NamedTuple):
    """A dict would take the key `true` for the key 1."""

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
    """Counts the work for one answer. An operation is about as much work as reading one field."""

    def __init__(self) -> None:
        self.left = OPERATIONS_MAX

    def charge(self, operations: int) -> None:
        self.left -= operations
        if self.left < 0:
            raise Abort(f"the answer takes more than {OPERATIONS_MAX:,} operations; let a step compute it")

    def read(self, value: Any) -> Any:
        """An item of a list or a map. The charge follows from its value, never from its spelling."""
        if type(value) is float:
            if abs(value) >= 1 << 63:  # the reader of JSON refuses the same number in digits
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
    """The shortest decimal that gives this float. So 0.1 is a tenth, also if C has written 0.10000000000000001."""
    if not math.isfinite(value):
        raise NoAnswer("NaN and infinity are no numbers")
    if abs(value) < 1 << 53 and value == int(value):
        return int(value)
    above, below = Decimal(repr(value)).as_integer_ratio()
    return above if below == 1 else Fraction(above, below)


def spelled_number(text: str, bits: int = 64) -> int | float:
    """Reads a number that has a point or an exponent. A float would drop the last digits of 9007199254740993.0, so
    such a number becomes an integer, if it fits `bits` with its sign."""
    value = float(text)
    end = 1 << (bits - 1)
    if 1 << 53 <= abs(value) <= end and (whole := int(Decimal(text))) == Decimal(text) and -end <= whole < end:
        return whole
    return value


def fits_64_bits(value: int) -> bool:
    return -(1 << 63) <= value < 1 << 63
