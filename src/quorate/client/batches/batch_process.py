"""Starts and stops the *feeder* of a batch, the process that submits its jobs (`cli/jobs/batch_feeder.py`).

Whoever changes a batch holds the lock of its directory. The kernel releases it when the process dies, so a batch that
is not over, and whose lock is free, has lost its feeder.
"""

from __future__ import annotations

import contextlib
import json
import os
import subprocess
import sys
import time
from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from typing import IO

from quorate.client.batches import old_copies
from quorate.client.batches.login_sessions import move_out_of_login
from quorate.client.batches.records import (
    ENVIRONMENT_FILE,
    UNDER_WAY,
    Batch,
    BatchKind,
    BatchProgress,
    BatchRun,
    StoredError,
)
from quorate.client.blocking import connect
from quorate.errors import PolicyRefused, QuorateError, UnknownJob, UserError, WorldError
from quorate.files.operating_system import build_detached_options, open_locked
from quorate.files.private import replace_file
from quorate.home.paths import RESTORED_BATCH

CANCEL_FILE = "cancel"
LOG_FILE = "log.txt"
STOP_S = 120
POLL_S = 0.05
KEPT_VARIABLES = (
    *("PATH", "HOME", "XDG_CACHE_HOME", "XDG_CONFIG_HOME", "QUORATE_AS", "QUORATE_NATIVE", "QUORATE_RUNTIMES"),
    *("TZ", "TZDIR", "LANG", "LC_ALL", "LC_COLLATE", "LC_CTYPE", "LC_NUMERIC", "LC_TIME"),
    *("VIRTUAL_ENV", "CONDA_PREFIX", "PYTHONPATH", "PYTHONUSERBASE", "PYENV_VERSION"),
    *("R_LIBS", "R_LIBS_USER", "R_LIBS_SITE", "R_PROFILE_USER", "RENV_PROFILE"),
)
"""The variables that decide what is drafted. Others are not stored, because they may have passwords."""


@contextlib.contextmanager
def try_lock(batch: Batch, keeps_waiting: Callable[[], bool] = bool) -> Iterator[IO[bytes] | None]:
    """Yield the batch's lock, or None if another process holds it. Wait up to `STOP_S` while `keeps_waiting()`."""
    deadline = time.monotonic() + STOP_S
    while not (lock := _take_lock(batch)) and keeps_waiting() and time.monotonic() < deadline:
        time.sleep(POLL_S)
    with lock or contextlib.nullcontext():
        yield lock


def _take_lock(batch: Batch) -> IO[bytes] | None:
    try:
        return open(open_locked(batch.folder / "lock", os.O_RDWR | os.O_CREAT), "rb")
    except BlockingIOError:
        return None


def is_wanted(batch: Batch) -> bool:
    """Return whether the batch was neither cancelled nor removed."""
    return batch.folder.exists() and not (batch.folder / CANCEL_FILE).exists()


def store_environment(batch: Batch, passed: Sequence[str]) -> None:
    """Store the variables that a later feeder needs, including those that are `passed` to the program."""
    values = {name: os.environ.get(name) for name in (*KEPT_VARIABLES, *passed)}
    replace_file(batch.folder / ENVIRONMENT_FILE, json.dumps(values).encode())


def _restore_environment(batch: Batch) -> dict[str, str]:
    """Return this process's environment, with the stored variables set or unset as they were at the batch's start."""
    try:
        stored = json.loads((batch.folder / ENVIRONMENT_FILE).read_bytes())
    except (OSError, ValueError):  # the feeder still compares each job with what was submitted
        stored = {}
    values = {**os.environ, **stored, "QUORATE_HOME": str(batch.home)}
    return {name: value for name, value in values.items() if value is not None}


def start_feeder(batch: Batch, lock: IO[bytes]) -> subprocess.Popen[bytes]:
    """Start the feeder in its own session, so that closing the terminal does not end it. It inherits the `lock`."""
    command = [sys.executable, "-P", "-m", "quorate.cli.jobs.batch_feeder", str(batch.folder), str(lock.fileno())]
    with (batch.folder / LOG_FILE).open("ab") as log:
        return subprocess.Popen(
            move_out_of_login(command, batch.id),
            stdout=log,
            stderr=log,
            env=_restore_environment(batch),
            **build_detached_options(lock),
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
    """Start the feeder again if a kill or a reboot has ended it, and return whether that was so. For a batch that has
    stopped, record what its last jobs have cost instead."""
    if old_copies.has_copies(batch):
        with try_lock(batch) as lock:
            if lock:
                old_copies.convert(batch)
    state = batch.read_activity().state
    if state == "stopped":
        with try_lock(batch) as lock:
            if lock and batch.read_activity().state == "stopped":
                record_last_jobs(batch)
    if state not in UNDER_WAY:
        return False
    with try_lock(batch) as lock:
        if lock is None or batch.read_activity().state not in UNDER_WAY:
            return False
        if not is_wanted(batch):  # `cancel` has ended the feeder, and was then interrupted or could not reach the node
            fix = f"run quorate cancel {batch.id} again"
            error = WorldError("the batch was stopped, but its jobs were not cancelled", field="job", fix=fix)
            record_stop(batch, error)
            return False
        if (batch.folder / RESTORED_BATCH).exists():
            record_stop(batch, _explain_restore(batch))
            return False
        start_feeder(batch, lock)
        return True


def _explain_restore(batch: Batch) -> PolicyRefused:
    again = "call spawn_map again" if batch.read_order().kind is BatchKind.CALLS else "repeat its command"
    return PolicyRefused(
        f"batch {batch.id} was restored from a backup, and may have run on and paid for more runs after that backup",
        field="job",
        fix=f"look for its results and its jobs in quorate list; to run the rest, which may pay twice, {again}",
    )


def record_stop(batch: Batch, error: QuorateError) -> None:
    """Record that the batch has stopped without collecting its jobs. The caller holds the batch's lock."""
    record_last_jobs(batch)
    batch.update_activity(state="stopped", waits_for="", error=StoredError.of(error))


def record_last_jobs(batch: Batch) -> None:
    """Record the prices of the jobs that no feeder collects, as far as they have ended. The caller holds the lock.

    Their runs keep their keys, so that the next `submit` fetches the results for free.
    """
    runs: dict[str, list[BatchRun]] = defaultdict(list)
    for run in batch.list_unsettled_runs():
        runs[run.key].append(run)
    if not runs:
        return
    # While the node cannot be asked, the batch's progress counts these jobs as unsettled.
    with contextlib.suppress(WorldError, UserError), connect(batch.home) as compute:
        for key, shared in runs.items():
            view = None
            if job := batch.find_job(key):
                with contextlib.suppress(UnknownJob):  # the feeder ended before the node had the job
                    view = compute.status(job)
            if view is None:
                batch.record_key([run.place for run in shared], "", shared[0].redraws)
            elif view.settled:
                batch.record_payment(view.job, view.paid_micro)
                batch.record_states((run.place, "waiting", view.job, None) for run in shared)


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
    with stop_feeder(batch):
        if batch.read_activity().state != "ended":
            try:
                old_copies.convert(batch, cancels=True)
                cancel_jobs(batch, batch.list_runs(("waiting", "running")))
            except WorldError as error:
                error.extend_fix("the batch starts no more jobs, but cancel it again to stop those under way")
                raise
            batch.update_activity(state="cancelled", waits_for="", error=None)
            if batch.read_order().kind is BatchKind.JOB:  # no command continues it
                old_copies.release_inputs(batch)
    return batch.read_progress()


def cancel_jobs(batch: Batch, runs: Sequence[BatchRun]) -> None:
    """Cancel the jobs of these runs, and record their prices. The caller holds the batch's lock."""
    places: dict[str, list[int]] = {}
    for run in runs:
        if run.key and (job := batch.find_job(run.key)):
            places.setdefault(job, []).append(run.place)
    jobs = []
    with connect(batch.home) as compute:
        for name in places:
            with contextlib.suppress(UnknownJob):  # the feeder ended before the node had the job
                jobs.append(compute.cancel(name).job)
        views = compute.wait_all(jobs)
    for view in views:
        batch.record_payment(view.job, view.paid_micro)
        if view.has_result:  # the job is kept, so that a later command fetches its result for free
            batch.record_states((place, "waiting", view.job, None) for place in places[view.job])
        else:
            batch.record_key(places[view.job], "", 0)
