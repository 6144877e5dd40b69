"""Prints the progress messages of `quorate.publishing`."""

from __future__ import annotations

import sys
from collections.abc import Callable

from quorate.cli.terminal import render
from quorate.cli.terminal.transfer_display import CLEAR_LINE
from quorate.files.user_notes import ImportantNote, StatusNote, WaitingNote


def print_progress(*, is_json: bool) -> Callable[[str, str], None]:
    """Return a progress callback that writes to standard error. With --json, it omits routine notes."""
    status = ""

    def redraw(line: str) -> None:
        nonlocal status
        if line != status:
            status = line
            print(CLEAR_LINE + line, end="", file=sys.stderr, flush=True)

    def show(label: str, line: str) -> None:
        if isinstance(line, StatusNote):
            if render.wants_motion(sys.stderr) and not is_json:
                redraw(line and f"{label:<{render.NOTE_NAMES}} {line}")
            return
        redraw("")
        is_wanted = sys.stderr.isatty() if isinstance(line, WaitingNote) else not is_json
        if is_wanted or isinstance(line, ImportantNote):
            render.note_field(label, line)

    return show
