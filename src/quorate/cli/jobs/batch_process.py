"""Starts and stops the *feeder* of a batch, the background process that submits its jobs (`batch_feeder.py`).

Whoever changes a batch holds the lock of its directory. The kernel releases it when the process dies, so a batch that
is not over, and whose lock is free, has lost its feeder.
"""

from __future__ import annotations

import contextlib
import fcntl
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from typing import IO

from quorate.client.batches.records import UNDER_WAY, Batch
from quorate.errors import WorldError

CANCEL_FILE = "cancel"
LOG_FILE = "log.txt"
STOP_S = 120
POLL_S = 0.05


@contextlib.contextmanager
def try_lock(batch: Batch, keeps_waiting: Callable[[], bool] = bool) -> Iterator[IO[bytes] | None]:
    """Yield the batch's lock, or None if another process holds it. Wait up to `STOP_S` while `keeps_waiting()`."""
    deadline = time.monotonic() + STOP_S
    with (batch.folder / "lock").open("ab") as lock:
        while not (is_held := _take(lock)) and keeps_waiting() and time.monotonic() < deadline:
            time.sleep(POLL_S)
        yield lock if is_held else None


def _take(lock: IO[bytes]) -> bool:
    try:
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    return True


def is_wanted(batch: Batch) -> bool:
    """Return whether the batch was neither cancelled nor removed."""
    return batch.folder.exists() and not (batch.folder / CANCEL_FILE).exists()


def start_feeder(batch: Batch, lock: IO[bytes]) -> subprocess.Popen[bytes]:
    """Start the feeder in its own session, so that closing the terminal does not end it. It inherits the `lock`."""
    command = [sys.executable, "-P", "-m", "quorate.cli.jobs.batch_feeder", str(batch.folder), str(lock.fileno())]
    with (batch.folder / LOG_FILE).open("ab") as log:
        return subprocess.Popen(
            command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, pass_fds=[lock.fileno()], start_new_session=True
        )


def resume(batch: Batch) -> bool:
    """Start the feeder again if a kill or a reboot has ended it, and return whether that was so."""
    if batch.read_activity().state not in UNDER_WAY:
        return False
    with try_lock(batch) as lock:
        if lock is None or not is_wanted(batch) or batch.read_activity().state not in UNDER_WAY:
            return False
        start_feeder(batch, lock)
        return True


@contextlib.contextmanager
def stop_feeder(batch: Batch) -> Iterator[None]:
    """Make the feeder end, and hold the batch's lock. Only a new `submit` starts it again."""
    (batch.folder / CANCEL_FILE).touch()  # an empty file can be created even if the disk is full
    with try_lock(batch, lambda: True) as lock:
        if lock is None:
            raise WorldError("the batch is still being stopped", field="job", fix="run quorate cancel again")
        yield
