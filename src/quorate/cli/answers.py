"""Prints what a function on shares has returned, and who could read its data."""

from __future__ import annotations

import json
import math
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Any

from quorate.cli import render
from quorate.cli.everywhere import OutputOptions
from quorate.model.session import TWO_CAN_READ

if TYPE_CHECKING:
    from quorate.client.results import Result

PLACES = 6


def operators_line(operators: Sequence[str], verb: str = "compute") -> str:
    return f"3 operators {verb}{': ' * bool(operators)}{', '.join(sorted(operators))}. {TWO_CAN_READ}"


def operators_as_data(operators: Sequence[str]) -> dict[str, Any]:
    return {"privacy": "shares", "operators": sorted(operators), "who_could_read": TWO_CAN_READ}


def print_result(result: Result, output: OutputOptions) -> None:
    paid = result.paid_micro if result.outcome.settlement else None
    about = {"job": result.job, **operators_as_data(result.operators), "wrong": result.wrong, "paid_micro": paid}
    print_value(result.value(), output, about)
    for operator in () if output.json else result.wrong:
        render.note_field("warning", f"{operator} gave a wrong share; this result is from the other two, and is right")


def print_value(value: Any, output: OutputOptions, about: dict[str, Any]) -> None:
    if output.json:
        render.say_json({**about, "value": _plain(value)})
    else:
        render.say("\n".join(_lines(_plain(value))))


def _plain(value: Any) -> Any:
    """JSON has no NaN, so a number that is not defined becomes None."""
    value = value.tolist() if hasattr(value, "tolist") else value
    if isinstance(value, dict):
        return {str(name): _plain(item) for name, item in value.items()}
    if isinstance(value, list | tuple):
        return [_plain(item) for item in value]
    return None if isinstance(value, float) and not math.isfinite(value) else value


def _lines(value: Any) -> Iterator[str]:
    """One line for each name or row."""
    if isinstance(value, dict):
        width = max(map(len, value), default=0)
        for name, item in value.items():
            is_deep = isinstance(item, dict) or (isinstance(item, list) and any(isinstance(x, list) for x in item))
            for at, line in enumerate(_lines(item) if is_deep else [_row(item)]):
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
