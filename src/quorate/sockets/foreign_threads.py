"""Keeps a thread of a Rust library from aborting this process at its exit.

obstore and rattler wake the event loop from threads of their own, and release the interpreter lock in the middle of
that call. If the process exits before such a thread is scheduled again, Python terminates the thread, and Rust aborts.
"""

from __future__ import annotations

import atexit
import functools
import sys
import threading
import time

WAIT_S_MAX = 5
POLL_S = 0.005


@functools.cache
def wait_for_foreign_threads_at_exit() -> None:
    """Delay the exit until every thread that Python did not start has returned from Python code."""
    atexit.register(_wait_for_foreign_threads)


def _wait_for_foreign_threads() -> None:
    deadline = time.monotonic() + WAIT_S_MAX
    while time.monotonic() < deadline:
        if sys._current_frames().keys() <= {thread.ident for thread in threading.enumerate()}:
            return
        time.sleep(POLL_S)
