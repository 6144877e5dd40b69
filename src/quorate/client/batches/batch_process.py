"""Starts and stops the *feeder* of a batch, the process that submits its jobs (`cli/jobs/batch_feeder.py`).

Whoever changes a batch holds the lock of its directory. The kernel releases it when the process dies, so a batch that
is not over, and whose lock is free, has lost its feeder.
"""

from __future__ import annotations

import contextlib
import fcntl
import os
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from typing import IO

from quorate.client.batches.records import UNDER_WAY, Batch, BatchProgress, StoredError
from quorate.client.blocking import Quorate, connect
from quorate.client.keys.keyring import keyring_of
from quorate.errors import UnknownJob, WorldError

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
            command,
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=log,
            pass_fds=[lock.fileno()],
            start_new_session=True,
            env=os.environ | {"QUORATE_HOME": str(batch.home)},
        )


def await_start(batch: Batch, feeder: subprocess.Popen[bytes]) -> None:
    """Wait until the feeder has read its runs, so that the caller can report what keeps it from starting."""
    while batch.read_activity().state == "starting" and feeder.poll() is None:
        time.sleep(POLL_S)
    activity = batch.read_activity()
    if activity.error:
        raise activity.error.rebuild()
    if activity.state == "starting" and is_wanted(batch):
        fix = f"see {batch.folder / LOG_FILE}, and submit the batch again"
        raise WorldError("the background process of the batch has ended", field="each", fix=fix)


def resume(batch: Batch) -> bool:
    """Start the feeder again if a kill or a reboot has ended it, and return whether that was so."""
    if batch.read_activity().state not in UNDER_WAY:
        return False
    with try_lock(batch) as lock:
        if lock is None or batch.read_activity().state not in UNDER_WAY:
            return False
        if not is_wanted(batch):  # `cancel` has ended the feeder, and was then interrupted or could not reach the node
            fix = f"run quorate cancel {batch.id} again"
            error = WorldError("the batch was stopped, but its jobs were not cancelled", field="job", fix=fix)
            batch.update_activity(state="stopped", waits_for="", error=StoredError.of(error))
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


def cancel_batch(batch: Batch) -> BatchProgress:
    """Stop the feeder and cancel the batch's jobs. The results that are saved stay."""
    if batch.read_activity().state in ("ended", "cancelled"):
        return batch.read_progress()
    with stop_feeder(batch), connect(batch.home) as compute:
        if batch.read_activity().state != "ended":
            _cancel_jobs(batch, compute)
            batch.update_activity(state="cancelled", waits_for="", error=None)
    return batch.read_progress()


def _cancel_jobs(batch: Batch, compute: Quorate) -> None:
    keyring = keyring_of(batch.home)
    places: dict[str, list[int]] = {}
    for run in batch.list_runs(("waiting", "running")):
        if run.key and (job := keyring.job_under(run.key)):
            places.setdefault(job.hex(), []).append(run.place)
    jobs = []
    for name in places:
        with contextlib.suppress(UnknownJob):  # the feeder ended before the node had the job
            jobs.append(compute.cancel(name).job)
    for view in compute.wait_all(jobs):
        batch.record_payment(view.job, view.paid_micro)
        if not view.has_result:  # a job with a result is kept, so that a later command fetches it for free
            batch.record_key(places[view.job], "", 0)
