"""Prints the result of a function on secret shares, and who could read its data."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

from quorate.cli.jobs.run_summary import operators_line
from quorate.cli.options.global_options import OutputOptions
from quorate.cli.terminal import render
from quorate.client.formatting.mpc_results import format_value, plain_value
from quorate.client.results.result import Result
from quorate.model.shares.mpc_session import TWO_CAN_READ

if TYPE_CHECKING:
    from quorate.tables import DataTable


def operators_as_data(operators: Sequence[str]) -> dict[str, Any]:
    return {"privacy": "shares", "operators": sorted(operators), "who_could_read": TWO_CAN_READ}


def report_tables(tables: Sequence[DataTable], output: OutputOptions) -> dict[str, Any]:
    """Print which rows were used or dropped, and return the same for --json. Call it after the columns are read."""
    for table in () if output.json else tables:
        render.note_field("read", table.reading)
    return {"tables": [{"name": t.name, "rows": t.rows, "dropped": t.dropped, "reading": t.reading} for t in tables]}


def print_with_operators(result: Result, output: OutputOptions) -> None:
    if not output.json:
        render.note(operators_line(result.operators, "computed"))
    print_result(result, output)


def print_result(result: Result, output: OutputOptions, **more: Any) -> None:
    paid = result.paid_micro if result.outcome.settlement else None
    about = {"job": result.job, **operators_as_data(result.operators), "wrong": result.wrong, "paid_micro": paid}
    print_value(result.value(), output, about | more)
    for operator in () if output.json else result.wrong:
        render.note_field(
            "warning",
            f"{operator} returned a wrong share; this result comes from the other two operators, and is correct",
        )


def print_value(value: Any, output: OutputOptions, about: dict[str, Any]) -> None:
    if output.json:
        render.say_json({**about, "value": plain_value(value)})
    else:
        render.say(format_value(value))
