"""Counts and logs faults: broken rules of others, and unforeseen errors of this program. The rate of log lines is
limited.

A stranger may repeat a fault a thousand times a second. The log has the first one of each kind, and then one line a
minute with the number of those left out.
"""

from __future__ import annotations

import logging
import traceback
from collections.abc import Callable
from pathlib import Path

from quorate.errors import DiskFull, QuorateError, WorldError
from quorate.model.units import Millis

log = logging.getLogger("quorate.node")

QUIET_MS = 60_000
KINDS_MAX = 1_000
"""If there are more kinds, all of them are forgotten and logged again."""


class FaultLog:
    """`refused` counts broken rules, which are normal. `faults` counts unforeseen errors of this program, which are
    bugs to report."""

    def __init__(self, now: Callable[[], Millis]) -> None:
        self._now = now
        self.told: dict[tuple[str, str], tuple[Millis, int]] = {}
        self.refused = 0
        self.faults = 0

    def note(self, source: bytes, fault: Exception) -> None:
        """Counts and logs a fault. `source` is the peer or the job that caused it."""
        whose = source.hex()[:8]
        if isinstance(fault, QuorateError):
            self.refused += 1
            self.write(logging.WARNING, whose, f"{type(fault).__name__}: {fault}", kind=type(fault).__name__)
        else:
            self.faults += 1
            place = _place(fault)
            self.write(logging.ERROR, whose, f"a bug in this program, please report it: {place}", kind=place)

    def write(self, level: int, whose: str, text: str, *, kind: str) -> None:
        """Writes one log line, unless there was one of the same `kind` about the same `whose` in the last minute."""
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


def ends_node(fault: Exception) -> bool:
    """Whether a fault must end the node. Handlers use nothing of the outside world but the disk, so a WorldError means
    that the disk is damaged or gone. A full disk does not end the node: only the present work fails."""
    return isinstance(fault, WorldError) and not isinstance(fault, DiskFull)


def _place(fault: Exception) -> str:
    """The class of an unforeseen exception, and the lines of code that it passed. Its text is left out, because it may
    quote a message or an input."""
    frames = traceback.extract_tb(fault.__traceback__)
    return f"{type(fault).__name__} at {' > '.join(f'{Path(one.filename).name}:{one.lineno}' for one in frames)}"
