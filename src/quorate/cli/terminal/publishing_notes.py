"""Prints what `quorate.publishing` reports while it works."""

from __future__ import annotations

import sys
from collections.abc import Callable

from quorate.cli.terminal import render
from quorate.files.user_notes import ImportantNote, WaitingNote


def print_progress(*, is_json: bool) -> Callable[[str, str], None]:
    """Return a `Progress` that writes to standard error. With --json, it writes only the important notes."""

    def show(label: str, line: str) -> None:
        is_wanted = sys.stderr.isatty() if isinstance(line, WaitingNote) else not is_json
        if is_wanted or isinstance(line, ImportantNote):
            render.note_field(label, line)

    return show
