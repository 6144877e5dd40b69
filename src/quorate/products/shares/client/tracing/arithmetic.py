"""Fixed-point arithmetic: each value is an integer times a unit. It is exact unless `Recording.fraction_bits` is set.

A product multiplies the units, so a public factor costs nothing. A sum first converts its terms to a common unit. A
value's `gate` has the range of its integers, and its `kind` is numpy's: "b" (boolean), "i" (integer) or "f" (float).
"""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence
from dataclasses import replace
from fractions import Fraction
from typing import Any

import numpy as np

from quorate.errors import CouldOverflow
from quorate.model.job_parts.mpc_plan import PlanOperation
from quorate.products.shares.client.sessions.postprocessing import EXACT_ELEMENTS_MAX, fraction_of
from quorate.products.shares.client.tracing.leak_check import UNMARKED_MAX
from quorate.products.shares.client.tracing.public_numbers import scaled_of
from quorate.products.shares.client.tracing.recorder import Scaled

SPARE_BITS = 2
"""Rounding is off by up to two units, so two more bits are kept than the decimal places need."""
DROPPED_BITS_MIN = 3
"""Dropping fewer bits is not worth the rounds of communication that it costs."""
WIPED_UNITS = 16
"""A number that is smaller than this many units has no reliable digit after rounding."""
WIPED_PRODUCT_MAX = 0.01
"""The largest error that rounding a near-zero number may cause in a product. Large arrays always have such numbers."""
TIE_TOLERANCE = Fraction(1, 5_000_000)
"""An approximate value, such as a quotient, equals a public number if it is within this fraction of it. From 0 and from
another secret, it may differ by this much."""


def bits_for(places: int) -> int:
    return math.ceil(places * math.log2(10)) + SPARE_BITS


def widest(*kinds: str) -> str:
    return max(kinds, key="bif".index)


def _bits_finer(unit: Fraction, fraction_bits: int) -> int:
    """Return by how many bits `unit` is finer than `2 ** -fraction_bits`, or -1 if it is coarser."""
    return int(1 / (unit * 2**fraction_bits)).bit_length() - 1


def drop_bits(x: Scaled, dropped: int) -> Scaled:
    """Round a secret by dropping its lowest `dropped` bits, unless that is too few to be worthwhile."""
    if dropped < DROPPED_BITS_MIN or not x.gate.secret:
        return x
    # The carries of a shift add 1 on average.
    return x.after("shift", attributes=[dropped]).after("subtract", x.constant(1)).read_as("f", x.unit * 2**dropped)


def rescale(x: Scaled, places: int) -> Scaled:
    return drop_bits(x, min(_bits_finer(x.unit, bits_for(places)), x.gate.bits - 1))


def coarse(x: Scaled) -> Scaled:
    """Round `x` if the recording rounds. A range below 1 keeps its significant bits, as a large factor may follow."""
    return x if x.at in x.recording.fitted else _coarse_term(x)


def _coarse_term(x: Scaled) -> Scaled:
    """Round even a fitted coefficient, because it is only added to rows."""
    bits = x.recording.fraction_bits
    rounded = x if bits is None else drop_bits(x, min(_bits_finer(x.unit, bits), x.gate.bits - 1 - bits))
    for sizes in () if rounded is x else _input_sizes(x):
        if 0 < sizes.max() < WIPED_UNITS * float(rounded.unit):
            raise _erasure_error(sizes.max())
    return rounded


def _input_sizes(x: Scaled) -> list[Any]:
    return [np.ravel(sizes) * float(x.unit) for sizes in x.recording.input_sizes(x.at)]


def _erasure_error(size: float) -> CouldOverflow:
    return CouldOverflow(
        f"exact arithmetic would overflow, and rounding would turn a secret value of about {size:.3g} into 0",
        fix="choose units in which the columns and weights are of similar size, or specify narrower ranges",
    )


def _coarse_factor(x: Scaled, other: Scaled) -> Scaled:
    """Round the factor `x`. Raises CouldOverflow if that would erase a small weight of a large column `other`."""
    rounded = coarse(x)
    if rounded is x:
        return x
    unit = float(rounded.unit)
    given = _input_sizes(other) if other.public is None else [np.abs(other.public.astype(float))]
    largest = max((sizes.max() for sizes in given), default=0)
    for sizes in _input_sizes(x):
        lost = sizes[sizes < WIPED_UNITS * unit].max(initial=0)
        if lost and unit * largest > WIPED_PRODUCT_MAX:
            raise _erasure_error(lost)
    return rounded


def _common_unit(values: Sequence[Scaled]) -> Fraction:
    units = [x.unit for x in values if x.gate.low or x.gate.high] or [Fraction(1)]
    return Fraction(math.gcd(*(unit.numerator for unit in units)), math.lcm(*(unit.denominator for unit in units)))


def aligned(*values: Scaled) -> list[Scaled]:
    """Convert the values to a common unit and kind."""
    bits, unit = values[0].recording.fraction_bits, _common_unit(values)
    if bits is not None:
        arrays = [x for x in values if not x.is_number]
        if _bits_finer(_common_unit(arrays), bits) >= 0:
            unit = _common_unit(arrays)  # fine enough that scalars can be rounded to it
        if _bits_finer(unit, 2 * bits) > 2 * DROPPED_BITS_MIN and any(x.unit != unit for x in arrays):
            has_rows = any(x.gate.secret and x.at not in x.recording.fitted for x in values)
            values = tuple(map(_coarse_term if has_rows else coarse, values))
            unit = max(_common_unit(values), _near_unit(values, bits))
    kind = widest(*(x.kind for x in values))
    return [_in_unit(x, unit).read_as(kind, unit) for x in values]


def _near_unit(values: Sequence[Scaled], bits: int) -> Fraction:
    """Return a unit so fine that the units of `values` are nearly multiples of it."""
    least = min((x.unit for x in values if x.gate.secret), default=Fraction(1))
    return least / (1 << max(bits, int(least * 4**bits).bit_length()))


def _in_unit(x: Scaled, unit: Fraction) -> Scaled:
    if x.is_number:
        return x.constant(round(x.gate.low * x.unit / unit))
    return x if x.unit == unit else x.after("multiply", x.constant(round(x.unit / unit)))


def _on_one_unit(operation: PlanOperation, x: Scaled, y: Scaled) -> Scaled:
    x, y = aligned(x, y)
    return x.after(operation, y)


def counted(x: Scaled) -> Scaled:
    """Return `x` with booleans reinterpreted as the integers 0 and 1."""
    return x.read_as(widest("i", x.kind))


def add(x: Scaled, y: Scaled) -> Scaled:
    """Return `x + y`. As in numpy, the sum of two booleans is their logical or."""
    return maximum(x, y) if x.kind == y.kind == "b" else _on_one_unit("add", x, y)


def subtract(x: Scaled, y: Scaled) -> Scaled:
    return counted(_on_one_unit("subtract", x, y))


def negative(x: Scaled) -> Scaled:
    return counted(x.after("negate"))


def factors_of(x: Scaled, y: Scaled) -> tuple[Scaled, Scaled]:
    """Return the two factors of a product, each with as much precision as the other requires."""
    return _as_factor(x, y), _as_factor(y, x)


def _as_factor(x: Scaled, other: Scaled) -> Scaled:
    bits = x.recording.fraction_bits
    # After many products, the range of `other` overstates its size, so it should not set the precision of `x`.
    is_fine = bits is not None and _bits_finer(other.unit, bits) >= 0
    if x.public is None or x.kind != "f" or (is_fine and not _input_sizes(other) and not _has_small_weight(x)):
        return _coarse_factor(x, other)
    return scaled_of(x.recording, x.public, int(max(-other.gate.low, other.gate.high) * other.unit).bit_length())


def _has_small_weight(x: Scaled) -> bool:
    """Return whether rounding a short public array, such as weights, would leave a number fewer than three digits."""
    sizes = np.abs(x.public.astype(float))
    return bool(1 < sizes.size <= UNMARKED_MAX and np.any((sizes > 0) & (sizes < 1000 * float(x.unit))))


def product(operation: PlanOperation, x: Scaled, y: Scaled) -> Scaled:
    return x.after(operation, y).read_as(widest(x.kind, y.kind), x.unit * y.unit)


def times(x: Scaled, factor: Fraction, kind: str) -> Scaled:
    """Multiply by a public scalar, which changes only the unit and possibly the sign."""
    if not factor:
        return x.after("multiply", x.constant(0)).read_as(kind, 1)
    return (x if factor > 0 else negative(x)).read_as(kind, x.unit * abs(factor))


def multiply(x: Scaled, y: Scaled) -> Scaled:
    x, y = (y, x) if x.is_number else (x, y)
    if y.is_number:
        return times(x, y.gate.low * y.unit, widest(x.kind, y.kind))
    return product("multiply", *factors_of(x, y))


def _bound(x: Scaled, y: Scaled, rounded: Callable[[Fraction], int]) -> Scaled:
    """Return the public `y` as integers in the unit of `x`, clamped to at most 1 outside the range of `x`."""
    whole = [min(max(rounded(fraction_of(cell) / x.unit), x.gate.low - 1), x.gate.high + 1) for cell in y.public.flat]
    return x.constant(np.array(whole, object).reshape(y.shape))


def _is_bound(y: Scaled) -> bool:
    """Return whether `y` is a public array that is small enough to convert exactly."""
    return y.public is not None and y.public.size <= EXACT_ELEMENTS_MAX


def _is_approximate(*values: Scaled) -> bool:
    return any(x.at in x.recording.approximate for x in values)


def _nudge(bound: Scaled, sign: int) -> Scaled:
    """Return a public bound, moved by its tolerance."""
    cells = [cell + sign * TIE_TOLERANCE * (abs(cell) or 1) for cell in map(fraction_of, bound.public.flat)]
    return replace(bound, public=np.array(cells, object).reshape(bound.shape))


def less(x: Scaled, y: Scaled) -> Scaled:
    """Return `x < y`. A public side is converted to the other's unit, which is exact and needs no more bits."""
    if _is_approximate(x, y):  # Otherwise an exact tie, such as 6 / 3 < 2, would go either way.
        if _is_bound(x) or _is_bound(y):
            x, y = (x, _nudge(y, -1)) if _is_bound(y) else (_nudge(x, 1), y)
        else:
            x, y = aligned(x, y)
            x = x.after("add", x.constant(round(TIE_TOLERANCE / x.unit)))
    if _is_bound(y):
        y = _bound(x, y, math.ceil)
    elif _is_bound(x):
        x = _bound(y, x, math.floor)
    else:
        x, y = aligned(x, y)
    return x.after("less", y).read_as("b", 1)


def equal(x: Scaled, y: Scaled) -> Scaled:
    if _is_approximate(x, y):
        return product("multiply", _not(less(x, y)), _not(less(y, x)))
    x, y = (y, x) if _is_bound(x) else (x, y)
    if _is_bound(y):
        y = _bound(x, y, lambda number: int(number) if number.denominator == 1 else x.gate.high + 1)
    else:
        x, y = aligned(x, y)
    if x.gate.low - y.gate.high >= -1 and x.gate.high - y.gate.low <= 1:  # one product instead of two comparisons
        difference = x.after("subtract", y)
        return _not(difference.after("multiply", difference))
    return x.after("equal", y).read_as("b", 1)


def _not(x: Scaled) -> Scaled:
    return x.constant(1).after("subtract", x).read_as("b", 1)


def truth(x: Scaled) -> Scaled:
    """Return the boolean array `x != 0`."""
    if x.public is not None:
        return x.constant(x.public != 0).read_as("b", 1)
    if x.gate.low < 0:
        return _not(equal(x, x.constant(0)))
    return (x if x.gate.high <= 1 else x.constant(0).after("less", x)).read_as("b", 1)


def where(condition: Scaled, x: Scaled, y: Scaled) -> Scaled:
    x, y = aligned(x, y)
    return truth(condition).after("select", x, y).read_as(x.kind, x.unit)


def _extreme(operation: PlanOperation, x: Scaled, y: Scaled) -> Scaled:
    """Return the maximum or minimum. Against a scalar, round first, which makes a ReLU cheaper. Two arrays are not
    rounded, so that `x == x.max()` holds for some element."""
    return _on_one_unit(operation, *(map(coarse, (x, y)) if x.is_number or y.is_number else (x, y)))


def maximum(x: Scaled, y: Scaled) -> Scaled:
    return where(x, x.constant(1), y) if x.kind == y.kind == "b" else _extreme("maximum", x, y)


def minimum(x: Scaled, y: Scaled) -> Scaled:
    return multiply(x, y) if x.kind == y.kind == "b" else _extreme("minimum", x, y)


def absolute(x: Scaled) -> Scaled:
    return x if x.gate.low >= 0 else x.after("absolute")


def astype(x: Scaled, dtype: Any) -> Scaled | None:
    """Convert `x` to the kind of `dtype`. Return None if decimal places would have to be cut off."""
    kind = np.dtype(dtype).kind.replace("u", "i")
    if kind == "b":
        return truth(x)
    return x.read_as(kind) if kind == "f" or x.unit.denominator == 1 else None
