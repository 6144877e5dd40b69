"""Computes chart geometry for SVG attributes, because the Content Security Policy allows no inline style."""

from __future__ import annotations

from collections.abc import Sequence

GRID_LINES = 4


def along(value: float, low: float, high: float, length: float = 100) -> float:
    """Scale `value` from the range `low` to `high` to the range 0 to `length`, and clamp it."""
    return round(length * min(1, max(0, (value - low) / (high - low))), 1) if high > low else 0


def top(values: Sequence[int | None]) -> int:
    """Return an axis maximum that covers the values, and gives a round number at each grid line."""
    largest, power = max(filter(None, values), default=0), 1
    while GRID_LINES * 5 * power < largest:
        power *= 10
    return next(end for step in (1, 2, 3, 5) if (end := GRID_LINES * step * power) >= largest)


def line(values: Sequence[int | None], width: int, height: int, end: int | None = None) -> str:
    """Return an SVG path through the values. None leaves a gap, and a value between two gaps becomes a dot.

    `end` is the axis maximum, if the values share their axis with others.
    """
    end, parts = end or top(values), []
    for at, value in enumerate(values):
        if value is not None:
            point = f"{along(at, 0, len(values) - 1, width):g} {height - along(value, 0, end, height):g}"
            parts.append(f"L{point}" if at and values[at - 1] is not None else f"M{point}h0")
    return "".join(parts)


def brief(number: int) -> str:
    """Format a round number for an axis label, such as 40, 1.5k or 20M."""
    units = (("G", 10**9), ("M", 10**6), ("k", 10**3))
    return next((f"{number / factor:g}{unit}" for unit, factor in units if number >= factor), str(number))
