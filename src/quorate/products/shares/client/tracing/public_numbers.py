"""Turns public numbers into fixed-point constants for a computation on secret shares: integers times a unit."""

from __future__ import annotations

import math
from decimal import Decimal
from fractions import Fraction
from typing import Any

import numpy as np

from quorate.errors import BadPlan
from quorate.products.shares.client.sessions.postprocessing import EXACT_ELEMENTS_MAX, fraction_of
from quorate.products.shares.client.tracing.recorder import Recording, Scaled

DECIMAL_PLACES_MAX = 9
SIGNIFICANT_BITS = 48
"""The bits kept of an array's largest number, if the array has long decimals and the recording does not round."""
FRACTION_BITS = 32
"""The minimum number of bits kept after the binary point, in the same case."""
_WHOLE = int | np.integer | np.bool_


def public_array(value: Any) -> tuple[Any, str]:
    """Return the value as an array, with numpy's letter for its kind. Raises BadPlan unless all is finite."""
    array = np.asarray(value)
    kind = array.dtype.kind.replace("u", "i")
    if kind == "O" and all(isinstance(cell, _WHOLE | float | Fraction | Decimal) for cell in array.flat):
        kind = "i" if all(isinstance(cell, _WHOLE) for cell in array.flat) else "f"
    if kind not in "bif" or not array.size or (kind == "f" and not np.isfinite(array.astype(float)).all()):
        raise BadPlan(
            f"{repr(value)[:60]} is not a finite number or an array of finite numbers", fix="pass only finite numbers"
        )
    return array, kind


def within_reach(bounds: Any, reach: float) -> Any:
    """Clip float bounds, even infinite ones, without changing how they compare with numbers up to `reach`."""
    array = np.asarray(bounds)
    return np.clip(array, -2 * reach - 1, 2 * reach + 1) if array.dtype.kind == "f" else array


def scaled_of(recording: Recording, value: Any, factor_bits: int = 0) -> Scaled:
    """Record a public value as a constant. `factor_bits` is the bit length of what it will be multiplied by."""
    array, kind = public_array(value)
    if kind != "f":
        integers = array
        unit = Fraction(1)
    elif array.ndim:
        integers, unit = _fixed_point(array, recording.fraction_bits, factor_bits)
    else:
        number = fraction_of(array[()])
        integers, unit = (number > 0) - (number < 0), abs(number) or Fraction(1)
    return Scaled(recording, recording.constant(integers), unit, kind, array)


def _bits_to_keep(array: Any, fraction_bits: int | None, factor_bits: int) -> int:
    """Return how many bits to keep after the point. A small weight needs more if it multiplies a large number."""
    sizes = np.abs(array[array != 0]) if array.any() else np.ones(1)
    low, high = math.frexp(sizes.min())[1], math.frexp(sizes.max())[1]
    usual = SIGNIFICANT_BITS - high if fraction_bits is None else fraction_bits - min(high, 0)
    return max(usual, (fraction_bits or FRACTION_BITS) + min(factor_bits, -low))


def _fixed_point(array: Any, fraction_bits: int | None, factor_bits: int) -> tuple[Any, Fraction]:
    """Return integers and their unit. They are exact for short decimals, and for a small common denominator."""
    floats = array.astype(float)
    bits = _bits_to_keep(floats, fraction_bits, factor_bits)
    for places in range(min(DECIMAL_PLACES_MAX, math.floor(bits * math.log10(2))) + 1):
        whole = np.rint(floats * 10**places)
        if np.array_equal(whole / 10**places, floats):
            return _integers(whole), Fraction(1, 10**places)
    if array.size <= EXACT_ELEMENTS_MAX and (common := _denominator(array, bits)):
        exact = np.array([int(fraction_of(cell) * common) for cell in array.flat], object)
        return exact.reshape(array.shape), Fraction(1, common)
    return _integers(np.rint(np.ldexp(floats, bits))), Fraction(2) ** -bits


def _denominator(array: Any, bits_max: int) -> int | None:
    common = 1
    for cell in array.flat:
        common = math.lcm(common, fraction_of(cell).denominator)
        if common.bit_length() > bits_max:
            return None
    return common


def _integers(whole: Any) -> Any:
    return whole.astype(np.int64) if np.abs(whole).max() < 2.0**63 else np.frompyfunc(int, 1, 1)(whole)
