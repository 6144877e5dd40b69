"""Explains the result of a job that ran a `@quorate.job` function, whose value is in a file of Quorate's own format."""

from __future__ import annotations

import contextlib
import reprlib
from collections.abc import Sequence

from quorate.cli.terminal import render
from quorate.client.results.array_elements import Element
from quorate.client.results.large_files import list_contents
from quorate.guest.chunks import ENDS
from quorate.guest.values import RAISED, RETURNED, unpack

SHOWN_BYTES_MAX = 100_000


def note_call_result(function: str, job: str, parts: Sequence[Element]) -> None:
    """Show the value of a single call if it is small, and say how Python reads it."""
    if len(parts) > 1 or ENDS in parts[0].files:
        render.note_field("note", "this job is a part of a map; spawn_map starts a map whose values can be read later")
        return
    files = list_contents(parts[0].files)
    if isinstance(returned := files.get(RETURNED), bytes) and len(returned) <= SHOWN_BYTES_MAX:
        with contextlib.suppress(ValueError, ImportError):  # the value may need the user's classes, or a library
            render.note_field("value", render.printable(" ".join(reprlib.repr(unpack(returned)).splitlines())))
    if name := next((name for name in (RETURNED, RAISED) if name in files), ""):
        reading = f'{render.printable(function)}.from_id("{render.short(job)}").result()'
        render.note_field("note", f"{name} is in Quorate's own format; in Python, read it with {reading}")
