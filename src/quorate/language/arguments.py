"""Validates the arguments of a call to a bytecode or WebAssembly contract, and lays them out in its memory."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from quorate.errors import WrongArguments
from quorate.language.binary import ALIGNMENT
from quorate.language.host import Argument
from quorate.language.opcodes import CELL_MAX, CELL_MIN


class Placed(NamedTuple):
    """The arguments as cells (64-bit integers; bytes become address and length), and the `data` to load by address."""

    cells: list[int]
    data: list[tuple[int, bytes]]


def _check_argument(name: str, takes_bytes: bool, argument: Argument) -> None:
    if takes_bytes is not isinstance(argument, bytes):
        raise WrongArguments(
            f"the argument is not of kind {'bytes' if takes_bytes else 'int'}, which the contract's function declares "
            "for it",
            field=name,
        )
    if isinstance(argument, int) and not CELL_MIN <= argument <= CELL_MAX:
        raise WrongArguments(
            "the argument does not fit a cell (a signed 64-bit integer)", field=name, limit="-2^63 to 2^63 - 1"
        )


def check_arguments(function: str, parameters: Sequence[tuple[str, bool]], arguments: Sequence[Argument]) -> None:
    """Raise WrongArguments unless the arguments match `parameters`, which are pairs of name and "takes bytes"."""
    if len(arguments) != len(parameters):
        raise WrongArguments(
            f"the contract's function was called with {len(arguments)} arguments, which is the wrong number",
            field=function,
            limit=f"exactly {len(parameters)}",
        )
    for (name, takes_bytes), argument in zip(parameters, arguments, strict=True):
        _check_argument(name, takes_bytes, argument)


def place_arguments(arguments: Sequence[Argument], at: int, end: int) -> Placed:
    """Lay out bytes arguments from address `at`, aligned to eight. Raises WrongArguments if they extend past `end`."""
    placed = Placed([], [])
    for argument in arguments:
        if isinstance(argument, int):
            placed.cells.append(argument)
            continue
        if at + len(argument) > end:
            raise WrongArguments("the arguments do not fit the memory of the contract", limit=f"{end} bytes")
        placed.cells.extend((at, len(argument)))
        placed.data.append((at, argument))
        at += len(argument) + -len(argument) % ALIGNMENT
    return placed
