"""Implements `status`, `logs`, `result` and `cancel` for a detached run (--on or --slurm), which a *ticket* records."""

from __future__ import annotations

import contextlib
import json
from pathlib import Path
from typing import Any

from quorate import errors
from quorate.cli.hosts.collecting import collect
from quorate.cli.hosts.connection import Connection, connect
from quorate.cli.hosts.messages import Status
from quorate.cli.hosts.tickets import Ticket
from quorate.cli.terminal import foreground, render

_REPEAT = "repeat the command that started it; finished steps and elements do not run again"
_ENDS = {
    "absent": "its directory is gone, as after the cleaning of a scratch disk, or it was never started",
    "lost": "its process was killed, as by a restart or by the host's rules for logins",
    "cancelled": "it was cancelled",
}


def describe_detachment(ticket: Ticket) -> str:
    watch, cancel = map(ticket.write_command, ("status --watch", "cancel"))
    return f"interrupted; the run goes on: {watch} (or stop it: {cancel})"


def finish(
    connection: Connection, ticket: Ticket, *, is_json: bool, out: Path | None = None, saves: bool = True
) -> int:
    """Print the run's output until it ends, save its results if `saves` is set, and return its exit code."""
    status, stdout, stderr = _follow(connection, ticket, waits=True, shows=(not is_json, True))
    code = _require_end(ticket, status)
    facts = collect(connection, ticket, code, out, is_json=is_json) if saves else {}
    if is_json:
        printed = {"stdout": stdout.decode(errors="replace"), "log": stderr.decode(errors="replace")}
        with contextlib.suppress(ValueError, TypeError):
            printed = dict(json.loads(stdout)) if ticket.is_json else printed
        render.say_json(_describe(ticket, status) | printed | facts | {"job": ticket.id})
    return code


def show_status(ticket: Ticket, *, watch: bool, is_json: bool) -> int:
    with connect(ticket, is_quiet=is_json) as connection:
        if watch:
            return finish(connection, ticket, is_json=is_json, saves=ticket.owes_bundle or not ticket.is_collected)
        status = connection.ask_status()
    facts = _describe(ticket, status)
    if is_json:
        render.say_json(facts)
        return 0
    render.say(f"{ticket.id} on {ticket.title}: {facts['state']} after {render.duration(1000 * status.elapsed_s)}")
    render.say(render.printable(f"{_ENDS[status.state]}; {_REPEAT}" if status.state in _ENDS else status.last_line))
    if status.state == "ended" and not ticket.is_collected:
        render.say(f"{ticket.write_command('result')} saves its results")
    return 0


def show_logs(ticket: Ticket, *, follow: bool, is_json: bool) -> int:
    with connect(ticket, is_quiet=is_json) as connection:
        status, _, stderr = _follow(connection, ticket, waits=follow, shows=(follow and not is_json,) * 2)
    code = _require_end(ticket, status) if follow or status.state == "absent" else 0
    if is_json:
        render.say_json(_describe(ticket, status) | {"log": stderr.decode(errors="replace")})
    elif not follow:
        render.write_output(stderr)
    return code


def save_result(ticket: Ticket, out: Path | None, *, is_json: bool) -> int:
    with connect(ticket, is_quiet=is_json) as connection:
        if connection.ask_status().state == "running":
            fix = f"wait for it with {ticket.write_command('status --watch')}"
            raise errors.InvalidField("the run has not ended", field="job", fix=fix)
        return finish(connection, ticket, is_json=is_json, out=out)


def cancel(ticket: Ticket, *, is_json: bool) -> int:
    with connect(ticket, is_quiet=is_json) as connection:
        status = connection.cancel(ticket)
    ticket.is_collected = True
    ticket.save()
    if is_json:
        render.say_json(_describe(ticket, status))
    elif status.state == "cancelled":
        render.say(f"cancelled {ticket.id} on {ticket.title}")
    else:
        render.say(f"{ticket.id} has no process left; the next run on {ticket.title} replaces it")
    return 0


def _follow(
    connection: Connection, ticket: Ticket, *, waits: bool, shows: tuple[bool, bool]
) -> tuple[Status, bytes, bytes]:
    """Return the run's last status, stdout and stderr. `shows` selects which of the two streams are also printed."""
    foreground.on_interruption(describe_detachment(ticket))
    stdout, stderr = bytearray(), bytearray()
    while True:
        fix = f"the run goes on; continue with {ticket.write_command('status --watch')}"
        with errors.ReplaceFix(errors.WorldError, fix=fix):
            status = connection.ask_status((len(stdout), len(stderr)), waits=waits)
        if status.key not in ("", ticket.key):
            raise errors.JobFailed("a later command has replaced this run", field="job", fix="follow that one")
        stdout += status.stdout
        stderr += status.stderr
        render.write_output(status.stdout if shows[0] else b"")
        render.write_log(status.stderr if shows[1] else b"")
        if not (status.stdout or status.stderr or (waits and status.state == "running")):
            return status, bytes(stdout), bytes(stderr)


def _require_end(ticket: Ticket, status: Status) -> int:
    """Return the run's exit code. Raise JobFailed if it has none, for example because it was cancelled or killed."""
    if status.exit_code is None:
        message = f"the run on {ticket.title} has no result, because {_ENDS.get(status.state)}"
        raise errors.JobFailed(message, field="job", fix=_REPEAT)
    if status.exit_code and not (ticket.bundle_id or ticket.is_json or "quorate: " in status.last_line):
        render.note_field("note", f"if no cause is shown above, check the free space and your quota on {ticket.title}")
    return status.exit_code


def _describe(ticket: Ticket, status: Status) -> dict[str, Any]:
    state = status.state if status.exit_code is None else "failed" if status.exit_code else "completed"
    return {"job": ticket.id, "host": ticket.host, "state": state, "elapsed_ms": 1000 * status.elapsed_s}
