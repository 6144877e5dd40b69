"""How the commands of services print the lines of a log."""

from __future__ import annotations

from datetime import UTC, datetime
from typing import TYPE_CHECKING

from quorate.cli import render
from quorate.cli.everywhere import OutputOptions

if TYPE_CHECKING:
    from quorate.client.services.log_lines import MessageLine

REQUEST_CHARACTERS = 120


def say_line(line: MessageLine, output: OutputOptions) -> None:
    """A tick that has nothing to say is left out: a game has twenty of them in a second."""
    if line.is_quiet_tick:
        return
    if output.json:
        render.say_json_line(line)
        return
    moment = datetime.fromtimestamp(line.time_ms / 1000, UTC).astimezone()
    request = {"timer": "tick", "owner": "new version"}.get(line.origin) or line.request[:REQUEST_CHARACTERS]
    number = "read" if line.number is None else line.number
    render.say(f"{number:>6}  {moment:%H:%M:%S}  {line.status}  {render.printable(request)}")
    for printed in line.log.splitlines():
        render.say(f"{'':8}{printed}")
