"""Binary fixed-point arrays for routines. Unlike the tracer's values, they are rounded only where the code says so."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from fractions import Fraction
from typing import Any, TypeAlias

from quorate.model.job_parts.mpc_plan import PlanOperation
from quorate.mpc.plans.circuit import MASKED_BITS_MAX, Gate
from quorate.products.shares.client.tracing.recorder import Recording

ROUNDED_BITS_MAX = MASKED_BITS_MAX[2]
"""The width of the widest value that can be rounded or compared."""
Operand: TypeAlias = "Fixed | Fraction | int"


@dataclass(frozen=True)
class Fixed:
    """The integers of the gate `at`, divided by 2^`point`. A public number as an operand is rounded to that unit."""

    recording: Recording
    at: int
    point: int = 0

    @property
    def gate(self) -> Gate:
        return self.recording.gates[self.at]

    @property
    def shape(self) -> tuple[int, ...]:
        return self.gate.shape

    @property
    def low(self) -> Fraction:
        return self.gate.low * Fraction(2) ** -self.point

    @property
    def high(self) -> Fraction:
        return self.gate.high * Fraction(2) ** -self.point

    def step(self, operation: PlanOperation, *others: Fixed, attributes: Sequence[int] = ()) -> Fixed:
        at = self.recording.step(operation, [x.at for x in (self, *others)], *attributes)
        return Fixed(self.recording, at, self.point)

    def constant(self, integers: Any, point: int = 0) -> Fixed:
        return Fixed(self.recording, self.recording.constant(integers), point)

    def number(self, value: Fraction | int, point: int) -> Fixed:
        return self.constant(round(value * Fraction(2) ** point), point)

    def with_point(self, point: int) -> Fixed:
        """Return the same integers with the binary point at another place, which scales the value."""
        return Fixed(self.recording, self.at, point)

    def round(self, point: int) -> Fixed:
        """Return the value with `point` bits after the point. Dropping bits errs by up to two units, even for 0."""
        if point >= self.point:
            return (self * (1 << point - self.point)).with_point(point)
        shifted = self.step("shift", attributes=[self.point - point]).with_point(point)
        return shifted.step("subtract", self.constant(1))  # The carries of a shift add 1 on average.

    def shorten(self, bits: int) -> Fixed:
        """Round the value if it is wider than `bits`."""
        return self if self.gate.bits <= bits else self.round(self.point - (self.gate.bits - bits + 1))

    def _combine(self, operation: PlanOperation, other: Operand) -> Fixed:
        x, y = align(self, other)
        return x.step(operation, y)

    def __add__(self, other: Operand) -> Fixed:
        return self._combine("add", other)

    def __sub__(self, other: Operand) -> Fixed:
        return self._combine("subtract", other)

    def __rsub__(self, other: int) -> Fixed:
        return self.number(other, self.point) - self

    def __neg__(self) -> Fixed:
        return self.step("negate")

    def __mul__(self, other: Fixed | int) -> Fixed:
        if isinstance(other, int):
            return self if other == 1 else self.step("multiply", self.constant(other))
        return self.step("multiply", other).with_point(self.point + other.point)

    def __matmul__(self, other: Fixed) -> Fixed:
        return self.step("matmul", other).with_point(self.point + other.point)

    def dot(self, other: Fixed) -> Fixed:
        return self.step("dot", other).with_point(self.point + other.point)

    def less(self, other: Operand) -> Fixed:
        return self._combine("less", other).with_point(0)

    def at_least(self, low: Fraction | int) -> Fixed:
        return self if self.low >= low else self._combine("maximum", low)

    def at_most(self, high: Fraction | int) -> Fixed:
        return self if self.high <= high else self._combine("minimum", high)

    def clamp(self, low: Fraction | int, high: Fraction | int) -> Fixed:
        """Limit the value. This is also the only way to show the checker a range that its intervals overstate."""
        return self.at_least(low).at_most(high)

    def select(self, if_true: Operand, if_false: Operand) -> Fixed:
        x, y = align(self.constant(0), if_true, if_false)[1:]
        return self.step("select", x, y).with_point(x.point)

    def sum(self, axis: int = 0) -> Fixed:
        return self.step("sum", attributes=[axis])

    def sum_all(self) -> Fixed:
        return self.reshape(self.gate.size).sum()

    def cumsum(self) -> Fixed:
        return self.step("cumsum", attributes=[0])

    def reshape(self, *shape: int) -> Fixed:
        return self if shape == self.shape else self.step("reshape", attributes=shape)

    def broadcast(self, *shape: int) -> Fixed:
        return self if shape == self.shape else self.step("broadcast", attributes=shape)

    def as_column(self) -> Fixed:
        return self.reshape(self.gate.size, 1)

    def transpose(self) -> Fixed:
        return self.step("transpose", attributes=[1, 0])

    def rows(self, first: int, count: int, stride: int = 1) -> Fixed:
        return self.step("slice", attributes=[0, first, count, stride if count > 1 else 1])

    def reverse(self) -> Fixed:
        return self.rows(self.shape[0] - 1, self.shape[0], -1)

    def permute(self, positions: Fixed, *, is_inverse: bool = False) -> Fixed:
        return positions.step("permute", self, attributes=[is_inverse]).with_point(self.point)


def align(first: Fixed, *others: Operand) -> list[Fixed]:
    """Return the values with one binary point, without rounding a secret."""
    point = max(x.point for x in (first, *others) if isinstance(x, Fixed))
    return [x.round(point) if isinstance(x, Fixed) else first.number(x, point) for x in (first, *others)]


def concatenate(parts: Sequence[Fixed], axis: int = 0) -> Fixed:
    first, *others = align(*parts)
    return first.step("concatenate", *others, attributes=[axis]) if others else first


def stack_columns(columns: Sequence[Fixed]) -> Fixed:
    return concatenate([x.as_column() for x in columns], 1)


def multiply_rounded(x: Fixed, y: Fixed, point: int, *, is_matmul: bool = False) -> Fixed:
    """Return the product, rounded to `point`. If it would be too wide for that, the wider factor is rounded first."""
    terms = x.shape[-1] if is_matmul else 1
    room = ROUNDED_BITS_MAX - (terms - 1).bit_length()
    x = x.shorten(max(room - y.gate.bits, room // 2))
    y = y.shorten(room - x.gate.bits)
    product = x @ y if is_matmul else x * y
    return product.round(min(point, product.point))


def count_halvings(x: Fixed, limits: Fixed) -> Fixed:
    """Return 2^-j, where j is the number of `limits` that x reaches. The limits ascend along their only axis."""
    count = limits.shape[0]
    is_below = x.as_column().less(limits)
    weights = x.constant([[1 << count - 1 - at] for at in range(count)])
    return (is_below @ weights + 1).reshape(*x.shape).at_most(1 << count).with_point(count)
