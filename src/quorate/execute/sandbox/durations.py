"""Reads what the shim has noted about the durations that a container measured (`determinism/c/image_durations.c`)."""

from __future__ import annotations

import re
import stat

from quorate.execute.sandbox import scratch
from quorate.model.units import MIB

FILE_NAME = ".pins-durations"


def record_durations() -> bytes:
    """Return the entry for the run's record, or nothing if it has measured no duration. The jail must have ended.

    Like that of a script, the entry has the shortest duration in milliseconds. It is voted on, and parallel processes
    move the clock a little differently in each run, so it is rounded down to seconds.
    """
    path = scratch.SHARED / FILE_NAME
    try:
        if not stat.S_ISREG(path.lstat().st_mode):  # the program may have put a link or a pipe there
            return b""
        with path.open("rb") as file:
            entries = re.findall(rb"([IJY])\0([0-9]{0,15})\0", file.read(MIB))
    except OSError:
        return b""
    kinds = {kind for kind, _ in entries}
    lengths_ms = [int(text) for kind, text in entries if kind == b"I" and text]
    if b"J" in kinds and b"Y" not in kinds:  # `durations.c` explains these
        lengths_ms.append(0)
    return b"durations\0%d\0" % (min(lengths_ms) // 1000 * 1000) if lengths_ms else b""
