"""Parses the numbers, sizes and durations that people type on the command line and in the dashboard.

The name of an option determines the unit of a bare number: `memory-mib`, `run-seconds`, `days`. The parsers raise
InvalidField for invalid text.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from fractions import Fraction

from quorate.errors import InvalidField

CHARACTERS_MAX = 400
ROUNDING_MAX = Fraction(1, 10)
"""The largest relative change by which a size is rounded. A size in MB is rarely a whole number of MiB."""

_MS_OF_UNIT = {
    word: ms
    for words, ms in (
        ("ms msec millisecond milliseconds", 1),
        ("s sec secs second seconds", 1_000),
        ("m min mins minute minutes", 60_000),
        ("h hr hrs hour hours", 3_600_000),
        ("d day days", 86_400_000),
        ("w week weeks", 7 * 86_400_000),
        ("y year years", 365 * 86_400_000),
    )
    for word in words.split()
}
_BYTES_OF_UNIT: dict[str, int] = dict.fromkeys(("b", "byte", "bytes"), 1) | {
    letter + ending: base**power
    for power, letter in enumerate("kmgt", 1)
    for ending, base in (("b", 1000), ("ib", 1024), ("i", 1024), ("", 1024))
}
_SPAN_UNITS = ("ms", "seconds", "minutes", "hours", "days")
_SIZE_UNITS = {"bytes": "bytes", "kib": "KiB", "mib": "MiB", "gib": "GiB"}
_UNIT_OF_NAME = {"wait": "seconds", "every": "seconds", "keep": "days", "upload-day": "bytes", "uptime": "percent"}
"""The units of the options whose names do not end with their unit."""

_GROUPED = r"[+-]?[1-9]\d{0,2}([,'\u2019\s])\d{3}(\1\d{3})*(\.\d+)?"
_PLAIN = r"[+-]?(\d+(\.\d*)?|\.\d+)([eE][+-]?0*\d{1,2})?"
_OTHER_BASE = r"(?i)[+-]?0(x[0-9a-f]+|o[0-7]+|b[01]+)"
_WITH_UNIT = r"([\d.][\d.,_'\u2019\s]*+(?:[eE][+-]?\d+)?+)\s*([A-Za-z]++)\s*"


def unit_of(name: str) -> str:
    """Return the unit of the option `name`, or an empty string if it takes a plain number."""
    last = name.rpartition("-")[2]
    return last if last in (*_SPAN_UNITS, *_SIZE_UNITS, "percent") else _UNIT_OF_NAME.get(name, "")


def whole_number(text: str, name: str, note: Callable[[str], object] | None = None) -> int:
    """Parse an integer in the unit of the option `name`. Call `note` with a message if a size is rounded."""
    unit = unit_of(name)
    _refuse_ambiguous(text, name, r"\.\d{3}")
    value = _quantity(text, name, "pass an integer, such as 5000, 5,000 or 5e3")
    nearest = round(value)
    if value == nearest:
        return nearest
    if unit in _SIZE_UNITS and _parse_bare(text) is None and abs(nearest - value) <= ROUNDING_MAX * value:
        if note:
            note(f"{name}: {text.strip()} is rounded to {nearest:,} {_SIZE_UNITS[unit]}")
        return nearest
    problem = f"is not an integer number of {_SIZE_UNITS.get(unit, unit)}" if unit else "is not an integer"
    raise _invalid(text, problem, name, f"pass an integer, such as {value // 1 + 1}")


def real_number(text: str, name: str) -> float:
    """Parse a finite number in the unit of the option `name`."""
    if unit_of(name) != "percent":
        # For seconds and ms, "3,600" is clearly 3600. Elsewhere "1,099" is refused, because it may mean 1.099: as a
        # privacy parameter (epsilon), 1099 would protect nothing.
        is_fine = unit_of(name) in ("ms", "seconds")
        _refuse_ambiguous(text, name, r"\.000" if is_fine else r"\.000|,\d{3}")
    try:
        return float(_quantity(text, name, "pass a number, such as 2, 0.5 or 1e3"))
    except OverflowError:
        raise _invalid(text, "is too large", name, "pass a smaller number") from None


def span_ms(text: str, name: str) -> Fraction | None:
    """Parse a duration such as 90m, 1.5h or 1h 30min. Return None if the text is not a duration with units."""
    text = text.strip().removeprefix("+")
    if len(text) > CHARACTERS_MAX or not re.fullmatch(f"(?:{_WITH_UNIT})+", text):
        return None
    total = Fraction()
    for digits, unit in re.findall(_WITH_UNIT, text):
        if unit == "M":
            raise _invalid(text, "is ambiguous: minutes or months", name, "write m for minutes, or d for days")
        if (count := _parse_bare(digits)) is None or unit.lower() not in _MS_OF_UNIT:
            return None
        _refuse_ambiguous(digits, name, r"\.\d{3}")
        total += count * _MS_OF_UNIT[unit.lower()]
    return total


def _size_bytes(text: str, name: str) -> Fraction | None:
    is_rate = name.startswith("bandwidth")
    found = re.fullmatch(_WITH_UNIT, text.strip().removesuffix("/s" if is_rate else ""))
    if not found or (count := _parse_bare(found[1])) is None or found[2].lower() not in _BYTES_OF_UNIT:
        return None
    if is_rate and re.fullmatch("[KMGT]b", found[2]):
        raise _invalid(text, "is ambiguous: bits or bytes", name, "specify bytes, with a capital B")
    _refuse_ambiguous(found[1], name, r"\.\d{3}")
    return count * _BYTES_OF_UNIT[found[2].lower()]


def _quantity(text: str, name: str, fix: str) -> Fraction:
    unit = unit_of(name)
    if (value := _parse_bare(text.strip().removesuffix("%") if unit == "percent" else text)) is not None:
        return value
    if unit in _SPAN_UNITS:
        if (value := span_ms(text, name)) is None:
            raise _invalid(text, "is not a valid duration", name, f"pass a number of {unit}, or write 90m, 1.5h or 2d")
        return value / _MS_OF_UNIT[unit]
    if unit in _SIZE_UNITS:
        if (value := _size_bytes(text, name)) is None:
            raise _invalid(
                text, "is not a valid size", name, f"pass a number of {_SIZE_UNITS[unit]}, or write 2GB or 1.5GiB"
            )
        return value / _BYTES_OF_UNIT[unit]
    raise _invalid(text, "is not a valid number", name, fix)


def _parse_bare(text: str) -> Fraction | None:
    """Parse a number without a unit, or return None. Exponents are limited to two digits to keep parsing cheap."""
    text = text.strip().replace("_", "")
    if len(text) > CHARACTERS_MAX:
        return None
    if re.fullmatch(_OTHER_BASE, text):
        return Fraction(int(text, 0))
    if grouped := re.fullmatch(_GROUPED, text):
        text = text.replace(grouped[1], "")
    return Fraction(text) if re.fullmatch(_PLAIN, text) else None


def _refuse_ambiguous(text: str, name: str, ending: str) -> None:
    """Refuse a number such as 1.500, whose separator is a decimal mark or a thousands mark depending on the country."""
    if found := re.fullmatch(rf"([+-]?[1-9]\d{{0,2}})({ending})", text.strip()):
        head, digits = found[1], found[2][1:]
        small = f"{head}.{digits}".rstrip("0").rstrip(".") if digits.endswith("0") else f"{head}.{digits}0"
        raise _invalid(text, f"is ambiguous: {head}{digits} or {small}", name, "write the one that you mean")


def _invalid(text: str, problem: str, name: str, fix: str) -> InvalidField:
    return InvalidField(f"{text[:40]!a} {problem}", field=name, fix=fix)
