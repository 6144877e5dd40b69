"""Prints the outcome of a contract call, in the same format for local and network calls."""

from __future__ import annotations

from typing import TYPE_CHECKING

from quorate import errors
from quorate.api import error_codes
from quorate.cli.jobs.bytecode_output import outcome_as_data
from quorate.cli.terminal import render
from quorate.client.formatting.units import readable

if TYPE_CHECKING:
    from quorate.model.contracts.contract_call import CallOutcome


def exit_code(outcome: CallOutcome) -> int:
    return error_codes.OK if outcome.status == "ok" else error_codes.TABLE[errors.JobFailed].exit_code


def as_data(outcome: CallOutcome, reason: str) -> dict[str, object]:
    return outcome_as_data(outcome) | ({"reason": reason} if reason else {})


def show(outcome: CallOutcome, unresolved: str, reason: str = "", line: str = "") -> None:
    """Print the outcome. `unresolved` is the advice to print if the contract read a balance that was not provided.
    `reason` is the message of a failed `assert` or `raise`, and `line` is its source location."""
    if outcome.status == "trap":
        where = f"at {line or outcome.pc}"
        if outcome.trap == "aborted":
            why = f'"{reason}"' if reason else f"code {outcome.code}"
            where = f"{why} {where}" if line else why
        render.say(f"{outcome.trap.replace('_', ' ')}, {where}: nothing was changed")
        if (outcome.trap, outcome.code, outcome.pc) == ("aborted", 0, 0):  # only WebAssembly aborts at position 0
            render.note("in Rust or C, this is a panic, a trap, or an argument or result that does not fit its type")
    elif outcome.status == "unresolved":
        render.say(f"unresolved: the contract read a balance that was not provided; {unresolved}")
    render.say(f"{'cycles':<9} {outcome.cycles}")
    if outcome.results:
        render.say(f"{'results':<9} {', '.join(map(str, outcome.results))}")
    for record in outcome.logs:
        render.say(f"{'log':<9} {readable(record)}")
    if outcome.emitted:
        render.say(f"{'emitted':<9} {readable(outcome.emitted)}")
    for change in outcome.changes:
        value = "removed" if change.value is None else readable(change.value)
        render.say(f"{'changed':<9} {readable(change.key)} = {value}")
    for transfer in outcome.transfers:
        render.say(f"{'paid out':<9} {render.money(transfer.amount_micro)} to 0x{transfer.to.hex()}")
