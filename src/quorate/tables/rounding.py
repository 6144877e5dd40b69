"""Chooses the decimal places of a column, and rounds to them exactly, with ties going to the even neighbour."""

from __future__ import annotations

import math
from collections.abc import Callable
from typing import Any, NamedTuple

import numpy as np

from quorate.errors import BadTable, Fix
from quorate.tables.numbers import Numbers

PLACES_MAX = 18
FOUND_PLACES_MAX = 9
"""The most places that are kept regardless of magnitude. Numbers with more are tiny, or come from a computation."""
KEPT_DIGITS = 12  # the significant digits that automatically chosen places aim to keep
KEPT_DIGITS_MIN = 6
RANGED_DIGITS_MIN = 3  # the fewest digits that the largest number must keep if the user states a range
FLOAT_DIGITS = 15
WHOLE_LIMIT = 2**63  # scaled integers must fit in int64
SUM_LIMIT = 2**60
Where = Callable[[int], str]
"""A function that describes the position of the cell with an index, such as `row 7 of a.csv, column age`."""


class PlacesAdvice(Fix):
    """A fix that advises more decimal places. A caller whose user cannot choose the places must replace it."""


class Rounded(NamedTuple):
    """Numbers as scaled integers. `is_cut` means that automatically chosen places lost more than float noise."""

    integers: Any
    places: int
    is_cut: bool = False


def rounded(numbers: Numbers, places: int | None, name: str, where: Where) -> Rounded:
    top = int(np.abs(numbers.floats).argmax())
    largest = abs(float(numbers.floats[top]))
    if largest > WHOLE_LIMIT:
        raise _too_large(largest, places or 0, where(top))
    digits = _digits(largest)
    if places is None:
        found = _short_decimals(numbers.floats, digits) or _long_decimals(numbers, largest, digits, where)
        if found.is_cut and digits + PLACES_MAX < KEPT_DIGITS_MIN:
            limit = f"{PLACES_MAX} decimal places"
            raise BadTable(
                f"the largest value, {largest:g}, is too small to represent",
                field=where(top),
                limit=limit,
                fix="use a smaller unit",
            )
        return found
    integers = _integers(numbers, places, where)
    if largest and not integers.any():
        needed = rounded(numbers, None, name, where).places
        message = f"with {places} decimal places, {numbers.floats[top]:g} and all other numbers of {name} round to 0"
        raise BadTable(message, field=where(top), fix=PlacesAdvice(f"pass --places {needed} (places= in Python)"))
    return Rounded(integers, places)


def rounded_for_range(numbers: Numbers, bound: float, where: Where) -> Rounded:
    """Round to a number of places that is derived from `bound`, the magnitude of the user's stated range.

    Operators see the number of places, so it should not depend on the cells.
    """
    top = int(np.abs(numbers.floats).argmax())
    largest = abs(float(numbers.floats[top]))
    places = _most_places(max(bound, largest), len(numbers.floats))
    if _digits(largest) + places < RANGED_DIGITS_MIN:
        message = f"the specified range leaves {places} decimal places, too few for numbers up to {largest:g}"
        raise BadTable(message, field=where(top), fix="specify a narrower range, or pass --places (places= in Python)")
    return Rounded(_integers(numbers, places, where), places, is_cut=True)


def _digits(size: float) -> int:
    return math.floor(math.log10(size)) + 1 if size else 0


def _most_places(size: float, count: int) -> int:
    """Return the most decimal places that leave room for the sum of `count` numbers of this size."""
    room = math.floor(math.log10(SUM_LIMIT / count) - math.log10(size))
    return max(0, min(max(FOUND_PLACES_MAX, KEPT_DIGITS - _digits(size)), room, PLACES_MAX))


def _short_decimals(floats: Any, digits: int) -> Rounded | None:
    """Convert the floats with the fewest places that lose nothing, or return None if too many are needed."""
    places_max = min(max(FOUND_PLACES_MAX, KEPT_DIGITS - digits), FLOAT_DIGITS - digits, PLACES_MAX)
    for places in range(places_max + 1):
        for part in (floats[:100], floats):
            whole = np.multiply(part, 10.0**places, dtype=float)
            integers = np.rint(whole, out=whole).astype(np.int64)
            if places:
                whole /= 10.0**places
            if not np.array_equal(whole.astype(part.dtype, copy=False), part):
                break
        else:
            return Rounded(integers, places)
    return None


def _long_decimals(numbers: Numbers, largest: float, digits: int, where: Where) -> Rounded:
    places_max = _most_places(largest, len(numbers.floats))
    for tried in sorted({max(0, min(places_max, FLOAT_DIGITS - digits)), places_max}):
        integers = _integers(numbers, tried, where)
        places = tried
        while places and not (integers % 10).any():
            integers //= 10
            places -= 1
        if tried - places >= 3:  # digits after 3 zeros in every cell are float noise, as in 18.430000000000007
            break
    lost = np.abs(integers / 10.0**places - numbers.floats).max()
    return Rounded(integers, places, bool(lost > largest * (1e-13 if tried - places >= 3 else 3e-16)))


def _integers(numbers: Numbers, places: int, where: Where) -> Any:
    scaled = numbers.floats.astype(float) * 10.0**places
    whole = np.rint(scaled)
    error = np.abs(scaled) * 2 * max(float(np.finfo(numbers.floats.dtype).eps), 2.0**-52)
    is_unsure = 0.5 - np.abs(scaled - whole) <= error
    integers = np.where(is_unsure, 0, whole).astype(np.int64)
    for at in np.flatnonzero(is_unsure).tolist():
        integer = round(numbers.exact(at) * 10**places)
        if not -WHOLE_LIMIT <= integer < WHOLE_LIMIT:
            raise _too_large(numbers.floats[at], places, where(at))
        integers[at] = integer
    return integers


def _too_large(number: float, places: int, place: str) -> BadTable:
    limit = f"64 bits, including {places} decimal places"
    fix = "use a larger unit, or fewer decimal places"
    return BadTable(f"the value {number:g} is too large", field=place, limit=limit, fix=fix)
