"""Formats the result of a function on secret shares as JSON data or as lines of text."""

from __future__ import annotations

import json
import math
from collections.abc import Iterator
from typing import Any

PLACES = 6  # the decimal places shown of a float, or its significant digits if it is smaller than 0.1


def plain_value(value: Any) -> Any:
    """Convert a value to JSON types. NaN and infinity become None, because JSON cannot represent them."""
    if _is_from_pandas(value):
        value = dict(value.iterrows() if value.ndim > 1 else value.items())
    value = value.tolist() if hasattr(value, "tolist") else value
    if isinstance(value, dict):
        return {str(name): plain_value(item) for name, item in value.items()}
    if isinstance(value, list | tuple):
        return [plain_value(item) for item in value]
    return None if isinstance(value, float) and not math.isfinite(value) else value


def _is_from_pandas(value: Any) -> bool:
    return hasattr(value, "to_string") and hasattr(value, "index")


def format_value(value: Any) -> str:
    """Return a program's value as text. The objects of pandas among its parts are printed as tables."""
    if _is_from_pandas(value):
        return str(value.to_string())
    if isinstance(value, dict) and any(map(_is_from_pandas, value.values())):
        return "\n\n".join(f"{name}\n{format_value(part)}" for name, part in value.items())
    if isinstance(value, list | tuple) and any(map(_is_from_pandas, value)):
        return "\n\n".join(map(format_value, value))
    return "\n".join(value_lines(plain_value(value)))


def value_lines(value: Any) -> Iterator[str]:
    """Yield one line for each dict key or list row."""
    if isinstance(value, dict):
        width = max(map(len, value), default=0)
        for name, item in value.items():
            is_deep = isinstance(item, dict) or (isinstance(item, list) and any(isinstance(x, list) for x in item))
            for at, line in enumerate(value_lines(item) if is_deep else [_row(item)]):
                yield f"{'' if at else name:<{width}}  {line}"
    else:
        yield from map(_row, value if isinstance(value, list) else [value])


def _row(value: Any) -> str:
    return " ".join(map(_cell, value if isinstance(value, list) else [value]))


def _cell(value: Any) -> str:
    if isinstance(value, float):
        return repr(round(value, PLACES)).removesuffix(".0") if abs(value) >= 0.1 else f"{value + 0:.{PLACES}g}"
    if isinstance(value, list | dict):
        return json.dumps(value, default=str)
    return "undefined" if value is None else str(value)
