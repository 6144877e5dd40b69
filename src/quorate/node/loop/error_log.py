"""Counts and logs errors, with a rate limit: protocol violations by others, and unexpected errors of this program.

A peer may trigger an error a thousand times a second. The log gets the first error of each kind, and then one line a
minute with the number of suppressed errors.
"""

from __future__ import annotations

import logging
import traceback
from collections.abc import Callable
from pathlib import Path

from quorate.errors import DiskFull, QuorateError, WorldError
from quorate.model.units import Millis

log = logging.getLogger("quorate.node")

QUIET_MS = 60_000  # the minimum time between two lines with the same source and kind of error
KINDS_MAX = 1_000
"""If more kinds of errors than this are tracked, the rate limits are reset."""


class ErrorLog:
    """A rate-limited error log. `refused` counts expected errors (QuorateError), and `faults` counts bugs."""

    def __init__(self, now: Callable[[], Millis]) -> None:
        self._now = now
        self.told: dict[tuple[str, str], tuple[Millis, int]] = {}  # last line's time, and errors suppressed since
        self.refused = 0
        self.faults = 0

    def note(self, source: bytes, fault: Exception) -> None:
        """Count and log an error. `source` is the id of the peer or job that caused it."""
        source_id = source.hex()[:8]
        if isinstance(fault, QuorateError):
            self.refused += 1
            self.write(logging.WARNING, source_id, f"{type(fault).__name__}: {fault}", kind=type(fault).__name__)
        else:
            self.faults += 1
            place = _describe_location(fault)
            self.write(logging.ERROR, source_id, f"a bug in this program, please report it: {place}", kind=place)

    def write(self, level: int, whose: str, text: str, *, kind: str) -> None:
        """Write a log line, unless one with the same source and `kind` was written in the last minute."""
        now, key = self._now(), (whose, kind)
        last = self.told.get(key)
        if last is not None and now < last[0] + QUIET_MS:
            self.told[key] = last[0], last[1] + 1
            return
        if len(self.told) > KINDS_MAX:
            self.told.clear()
        self.told[key] = now, 0
        more = f" (and {last[1]} more like it since the last such line)" if last and last[1] else ""
        log.log(level, "%s: %s%s", whose, text, more)


def ends_node(error: Exception) -> bool:
    """Return whether an error is fatal. The only I/O of handlers is the disk, so a WorldError means that the disk is
    damaged or gone. A full disk is not fatal: only the current work fails."""
    return isinstance(error, WorldError) and not isinstance(error, DiskFull)


def _describe_location(error: Exception) -> str:
    """Return an exception's class and stack locations. Its text is omitted, because it may quote private data."""
    frames = traceback.extract_tb(error.__traceback__)
    return f"{type(error).__name__} at {' > '.join(f'{Path(one.filename).name}:{one.lineno}' for one in frames)}"
