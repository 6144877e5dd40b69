"""`quorate tenant log`: shows or exports the node's access log."""

from __future__ import annotations

from collections.abc import Callable
from datetime import UTC, datetime

from cyclopts import App

from quorate import errors
from quorate.api.endpoints import access
from quorate.cli.options.global_options import PLAIN, OutputOptions
from quorate.cli.options.help_pages import SYSTEM_ERRORS, epilogue
from quorate.cli.terminal import foreground, render
from quorate.client.node_address import api_client_for
from quorate.home.config import home_folder
from quorate.model.responses.access_views import AccessLine

SHOWN = 10  # the default number of lines
EXAMPLE = "quorate tenant log --refused\nquorate tenant log --export > access.jsonl"

app = App(name="log", help_epilogue=epilogue(EXAMPLE, errors.InvalidField, errors.NotAllowed, *SYSTEM_ERRORS))


@app.default
def log(*, limit: int | None = None, refused: bool = False, export: bool = False, output: OutputOptions = PLAIN) -> int:
    """Show the requests to the node in the last 30 days, newest first. A manager sees only their own tenant.

    Parameters
    ----------
    limit
        The maximum number of lines (default: 10; with --export: all).
    refused
        Show only requests that failed.
    export
        Print each line as a JSON document of its own.
    """
    if limit is not None and limit < 1:
        raise errors.InvalidField(
            f"a limit of {limit} lines is too small", field="limit", limit="at least 1", fix="pass a number such as 100"
        )
    if export:
        foreground.run(lambda: _read(render.say_json_line, limit, refused=refused))
        return 0
    lines: list[AccessLine] = []
    foreground.run(lambda: _read(lines.append, limit or SHOWN, refused=refused))
    titles = ("UTC", "tenant", "caller", "via", "verb", "about", "outcome")
    return output.table({"lines": lines}, titles, map(_row, lines), "no matching log entries")


async def _read(emit: Callable[[AccessLine], None], limit: int | None, *, refused: bool) -> None:
    api = api_client_for(home_folder())
    before = 0
    taken = 0
    try:
        while True:
            page = await api.ask(access.access_log, access.AccessPlace(access.LINES_MAX, before))
            wanted = [line for line in page.lines if not refused or line.outcome != "ok"]
            for line in wanted[: limit - taken if limit else None]:
                emit(line)
                taken += 1
            if not (before := page.before) or taken == limit:
                return
    finally:
        await api.close()


def _row(line: AccessLine) -> tuple[str, ...]:
    when = datetime.fromtimestamp(line.time_ms // 1000, UTC).strftime("%m-%d %H:%M:%S")
    return when, line.tenant or "-", line.caller, line.via, line.verb or "-", line.about[:12] or "-", line.outcome
