"""Turns public numbers into integers with a unit."""

from __future__ import annotations

import math
from decimal import Decimal
from fractions import Fraction
from typing import Any

import numpy as np

from quorate.client.sessions.finishing import EXACT_ELEMENTS_MAX, fraction_of
from quorate.client.shares.tracing.recording import Recording, Scaled
from quorate.errors import BadPlan

DECIMAL_PLACES_MAX = 9
SIGNIFICANT_BITS = 48
"""How many bits of the largest number of a public array are kept, if they are no short decimals and there is room."""
_WHOLE = int | np.integer | np.bool_


def public_array(value: Any) -> tuple[Any, str]:
    """The array and the letter of its kind. Raises BadPlan for anything but finite numbers."""
    array = np.asarray(value)
    kind = array.dtype.kind.replace("u", "i")
    if kind == "O" and all(isinstance(cell, _WHOLE | float | Fraction | Decimal) for cell in array.flat):
        kind = "i" if all(isinstance(cell, _WHOLE) for cell in array.flat) else "f"
    if kind not in "bif" or not array.size or (kind == "f" and not np.isfinite(array.astype(float)).all()):
        raise BadPlan(f"{repr(value)[:60]} is not made of finite numbers", fix="give numbers")
    return array, kind


def finite_bounds(value: Any) -> Any:
    """In a comparison, the largest float is as good as infinity. Only a small array is compared number by number."""
    return np.nan_to_num(value, nan=np.nan) if np.size(value) <= EXACT_ELEMENTS_MAX else value


def scaled_of(recording: Recording, value: Any) -> Scaled:
    array, kind = public_array(value)
    if kind != "f":
        integers, unit = array, Fraction(1)
    elif array.ndim:
        integers, unit = _fixed_point(array.astype(float), recording.fraction_bits)
    else:
        number = fraction_of(array[()])
        integers, unit = (number > 0) - (number < 0), abs(number) or Fraction(1)
    return Scaled(recording, recording.constant(integers), unit, kind, array)


def _fixed_point(array: Any, fraction_bits: int | None) -> tuple[Any, Fraction]:
    exponent = math.frexp(np.abs(array).max())[1]
    bits = SIGNIFICANT_BITS - exponent
    if fraction_bits is not None:
        bits = min(bits, fraction_bits - min(exponent, 0))
    for places in range(min(DECIMAL_PLACES_MAX, math.floor(bits * math.log10(2))) + 1):
        whole = np.rint(array * 10**places)
        if np.array_equal(whole / 10**places, array):
            return whole.astype(np.int64), Fraction(1, 10**places)
    return np.rint(np.ldexp(array, bits)).astype(np.int64), Fraction(2) ** -bits
