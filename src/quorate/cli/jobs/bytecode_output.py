"""Shows the outcome of a job that ran a bytecode function: its results, its log and its trap."""

from __future__ import annotations

import dataclasses
from typing import TYPE_CHECKING, Any

from quorate.cli.terminal import render
from quorate.client.formatting.units import readable
from quorate.errors import JobFailed
from quorate.language import abort_texts
from quorate.model.contracts.contract_call import CallOutcome
from quorate.model.serialization.codec import decode

if TYPE_CHECKING:
    from quorate.client.results.array_elements import Element


def shown_call(run: Element, *, with_notes: bool) -> tuple[tuple[Element, ...], dict[str, Any], JobFailed | None]:
    """Decode a bytecode call. Return the run with one output line per result, JSON data, and a trap's error or None."""
    if not run.written:
        return (run,), {}, None
    outcome = decode(run.written, CallOutcome)
    for name, text in _notes(outcome) if with_notes else ():
        render.note_field(name, text)
    lines = "".join(f"{result}\n" for result in outcome.results).encode()
    return (dataclasses.replace(run, written=lines),), {"call": outcome_as_data(outcome)}, _trap_error(outcome)


def _notes(outcome: CallOutcome) -> list[tuple[str, str]]:
    notes = [("log", readable(record)) for record in outcome.logs]
    notes += [("emitted", readable(outcome.emitted))] if outcome.emitted else []
    if outcome.changes or outcome.transfers:
        notes.append(
            (
                "note",
                (
                    "the function began with an empty state, which is not kept; quorate contract deploy gives it a "
                    "lasting one"
                ),
            )
        )
    return notes


def _trap_error(outcome: CallOutcome) -> JobFailed | None:
    if outcome.status == "ok":
        return None
    if outcome.trap == "out_of_cycles":
        fix = "increase --fuel, or the cycle limit that the program declares"
        return JobFailed(f"the function used up its {outcome.cycles:,} cycles", field="job", fix=fix)
    if outcome.status == "unresolved":
        return JobFailed(
            "the function read a balance, which only a deployed contract can do",
            field="job",
            fix="run quorate contract deploy, then quorate contract call",
        )
    if abort_texts.may_have_text(outcome.code):
        message = f"the function aborted with code {outcome.code}"
        return JobFailed(
            message, field="job", fix="run it with quorate contract run to see the text of its `assert` or `raise`"
        )
    where = f"code {outcome.code}" if outcome.trap == "aborted" else f"at code byte {outcome.pc}"
    message = f"the function ended with {outcome.trap.replace('_', ' ')}, {where}"
    return JobFailed(message, field="job", fix="check its arguments; --here without --proof tries them for free")


def outcome_as_data(outcome: CallOutcome) -> dict[str, Any]:
    changes = [(change.key.hex(), None if change.value is None else change.value.hex()) for change in outcome.changes]
    return {
        "status": outcome.status,
        "trap": outcome.trap,
        "code": outcome.code,
        "pc": outcome.pc,
        "cycles": outcome.cycles,
        "results": list(outcome.results),
        "logs": [record.hex() for record in outcome.logs],
        "emitted": outcome.emitted.hex(),
        "state": outcome.state.hex(),
        "changes": changes,
        "transfers": [[transfer.to.hex(), transfer.amount_micro] for transfer in outcome.transfers],
    }
