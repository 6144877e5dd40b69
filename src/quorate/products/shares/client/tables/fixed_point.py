"""Turns numbers into the whole numbers that shares hold. Each refusal names the cell."""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from decimal import Decimal
from fractions import Fraction
from typing import Any

import numpy as np

from quorate.errors import BadTable, InvalidField

PLACES_MAX = 18
FOUND_PLACES_MAX = 9
"""Numbers with more places come from a computation. Only their owner knows how many of them matter."""
EXACT_FLOAT = 2**50
WHOLE_LIMIT = 2**63
Where = Callable[[int], str]
"""Says where the cell with this index is, such as `row 7 of a.csv, column age`."""


@dataclass(frozen=True, eq=False)
class Column:
    """`integers`, `low` and `high` are the numbers times 10 ** `places`. A category is its index in `categories`."""

    name: str
    integers: Any = field(repr=False)
    places: int
    low: int
    high: int
    categories: tuple[Any, ...] = ()

    @property
    def values(self) -> Any:
        """The numbers as a plain array."""
        return self.integers / 10**self.places if self.places else self.integers

    def __str__(self) -> str:
        if self.categories:
            return f"{self.name}: {len(self.categories)} categories"
        places = f", {self.places} place{'s' if self.places > 1 else ''}" if self.places else ""
        return f"{self.name}: {_shown(self.low, self.places)} to {_shown(self.high, self.places)}{places}"


def column_of(
    values: Any, name: str, places: int | None = None, within: Sequence[Any] | None = None, where: Where | None = None
) -> Column:
    """`values` may have any shape. They are rounded to `places`; without it they must be exact with a few places.
    Without the range `within`, the column gets the next power of two. Raises BadTable."""
    if places is not None and (type(places) is not int or not 0 <= places <= PLACES_MAX):
        raise InvalidField(f"{places!r} for {name}", field="places", limit=f"0 to {PLACES_MAX}", fix="such as 2")
    array = array_of(values)
    where = where or (lambda at: f"{name}{list(map(int, np.unravel_index(at, array.shape))) or ''}")
    if not array.size:
        raise BadTable("has no numbers", field=name, fix="give at least one row")
    integers, places = _at_once(array.ravel(), places) or _one_by_one(array.ravel(), places, name, where)
    low, high = _range_around(integers, places) if within is None else _stated_range(within, places, name)
    for at in np.flatnonzero((integers < low) | (integers > high))[:1]:
        raise BadTable(
            f"{_shown(int(integers[at]), places)} is outside its range",
            field=where(at),
            limit=f"{_shown(low, places)} to {_shown(high, places)}",
            fix="correct it, or state a wider range",
        )
    return Column(name, integers.reshape(array.shape), places, low, high)


def array_of(values: Any) -> Any:
    """Keeps each cell as it is. numpy would drop a mask, and turn a mixed list into texts or floats."""
    if hasattr(values, "filled"):
        values = values.tolist()
    return np.asarray(values, dtype=None if hasattr(values, "__array__") else object)


def categories_of(cells: Sequence[Any], name: str, listed: Sequence[Any], where: Where) -> Column:
    codes = {str(category): code for code, category in enumerate(listed)}
    if isinstance(listed, str) or not codes or len(codes) < len(listed):
        raise InvalidField(f"those of {name} are no list of different names", field="categories", fix="name each once")
    integers = np.array([codes.get(str(cell).strip(), -1) for cell in cells], dtype=np.int64)
    for at in np.flatnonzero(integers < 0)[:1]:
        require_present(cells[at], where(at))
        said, limit = f"{str(cells[at])[:40]!r} is not among the categories", ", ".join(codes)[:200]
        raise BadTable(said, field=where(at), limit=limit, fix="correct it, or add it to the list")
    return Column(name, integers, 0, 0, len(codes) - 1, tuple(listed))


def require_present(cell: Any, place: str) -> None:
    text = str(cell).strip()
    if cell is None or text in ("", "<NA>", "nan", "NaN"):
        what = "NaN" if text.lower() == "nan" else "missing"
        raise BadTable(f"the cell is {what}", field=place, fix="fill it in, or remove the row")


def _at_once(flat: Any, places: int | None) -> tuple[Any, int] | None:
    """The usual case, where floats lose nothing."""
    if flat.dtype.kind not in "biuf":
        return None
    wide = flat.astype(np.float64)
    largest = float(np.abs(wide).max())
    for tried in range(FOUND_PLACES_MAX + 1) if places is None else (places,):
        if not largest * 10**tried < EXACT_FLOAT:
            return None
        whole = np.rint(wide * 10**tried)
        if places is not None or np.array_equal((whole / 10**tried).astype(flat.dtype), flat):
            return whole.astype(np.int64), tried
    return None


def _one_by_one(flat: Any, places: int | None, name: str, where: Where) -> tuple[Any, int]:
    numbers = [_exactly(cell, at, where) for at, cell in enumerate(flat)]
    if places is None:
        places = 0
        for at, number in enumerate(numbers):
            if 10**FOUND_PLACES_MAX % number.denominator:
                fix = f"say how many matter: --places 6 for all columns, --places {name}=6, or places=6 in Python"
                raise BadTable(f"{flat[at]} has more than {FOUND_PLACES_MAX} places", field=where(at), fix=fix)
            while 10**places % number.denominator:
                places += 1
    whole = [round(number * 10**places) for number in numbers]
    for at, integer in enumerate(whole):
        if not -WHOLE_LIMIT <= integer < WHOLE_LIMIT:
            said, fix = f"{str(flat[at])[:40]} is too large", "use a larger unit, or fewer places"
            raise BadTable(said, field=where(at), limit=f"64 bits with its {places} places", fix=fix)
    return np.array(whole, dtype=np.int64), places


def _exactly(cell: Any, at: int, where: Where) -> Fraction:
    if isinstance(cell, int | np.integer | np.bool_) and not isinstance(cell, np.timedelta64):
        return Fraction(int(cell))
    if isinstance(cell, float | np.floating | Decimal | Fraction) and math.isfinite(cell):
        return Fraction(str(cell))
    require_present(cell, where(at))
    fix = "correct it, or list the categories of this column"
    raise BadTable(f"{str(cell)[:40]!r} is no number", field=where(at), fix=fix)


def _range_around(integers: Any, places: int) -> tuple[int, int]:
    """Operators see the range, so it must not give away the smallest or the largest number."""
    least, most = int(integers.min()), int(integers.max())
    size = -(-max(-least, most, 1) // 10**places)
    high = 10**places << (size - 1).bit_length()
    return -high if least < 0 else 0, high


def _stated_range(within: Sequence[Any], places: int, name: str) -> tuple[int, int]:
    try:
        low, high = (Fraction(str(end)) * 10**places for end in within)
        if low <= high:
            return math.floor(low), math.ceil(high)
    except (TypeError, ValueError, ZeroDivisionError):
        pass
    raise InvalidField(f"{within!r} for {name}", field="range", fix="give two numbers, the lower one first")


def _shown(integer: int, places: int) -> str:
    return f"{Decimal(integer).scaleb(-places).normalize():,f}"
