"""An flock(2) lock for processes that share a directory. It only avoids duplicate work, and is not needed for safety.

The kernel releases the lock of a dead process, but a frozen process would keep it. The holder therefore touches the
directory every second, and the others stop waiting when these updates stop.
"""

from __future__ import annotations

import asyncio
import os
import sys
import time
from pathlib import Path
from typing import Self

if sys.platform != "win32":  # a client on Windows imports this module, but never runs a job
    import fcntl

TOUCH_S = 1.0
SILENCE_S = 10.0  # a holder that has not touched the directory for this long counts as frozen


class FolderLock:
    """One process's handle for the lock. Leaving the `with` block releases the lock."""

    def __init__(self, folder: Path, silence_s: float = SILENCE_S) -> None:
        self._descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        self._silence_s = silence_s
        self._touched_ns, self._noticed_s = 0, 0.0
        self._next_touch: asyncio.TimerHandle | None = None

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        if self._next_touch is not None:
            self._next_touch.cancel()
        os.close(self._descriptor)

    def take(self) -> bool:
        """Try to take the lock without waiting. Return True on success, or if the holder appears to be frozen."""
        try:
            fcntl.flock(self._descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            touched_ns = os.fstat(self._descriptor).st_mtime_ns
            if touched_ns != self._touched_ns:
                self._touched_ns = touched_ns
                self._noticed_s = time.monotonic()
            if time.monotonic() - self._noticed_s < self._silence_s:
                return False
        self._touch()
        return True

    def _touch(self) -> None:
        os.utime(self._descriptor)
        self._next_touch = asyncio.get_running_loop().call_later(TOUCH_S, self._touch)
