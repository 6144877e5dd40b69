"""Starts a batch of any kind, or continues the one that the same request has started before."""

from __future__ import annotations

import contextlib
import subprocess
from abc import ABC, abstractmethod
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import IO, Literal, NamedTuple

import msgspec

from quorate.client.batches import batch_process, old_copies
from quorate.client.batches.login_sessions import describe_logout
from quorate.client.batches.records import ID_CHARACTERS, UNFINISHED, Batch, BatchOrder, BatchRun, open_batch
from quorate.client.batches.sweeps import Sweep
from quorate.client.batches.terms import compute_batch_most_micro
from quorate.errors import WorldError
from quorate.home import processes
from quorate.home.paths import RESTORED_BATCH


class BatchRequest(ABC):
    """What a command asks of the batch with the full id `digest`. `launch_batch` calls the methods in this order."""

    digest: str
    home: Path | None = None
    variables: Sequence[str] = ()
    """The names of the environment variables whose values the user has passed to the program."""
    sweep: Sweep | None = None

    @abstractmethod
    def require_same(self, batch: Batch) -> None:
        """Raise WorldError unless the batch, which is running already, does what this request asks for."""

    @abstractmethod
    def plan(self, batch: Batch) -> list[BatchRun] | None:
        """Return all runs of the batch, with their earlier jobs, or None to leave the batch as it is."""

    @abstractmethod
    def store(self, batch: Batch, runs: Sequence[BatchRun]) -> BatchOrder:
        """Store what the feeder needs besides the runs and the order, and return the order."""

    @abstractmethod
    def report_start(self, batch: Batch, runs: Sequence[BatchRun]) -> None:
        """Tell the user what is needed now that the batch goes on without this process."""


class Launch(NamedTuple):
    """A batch, and whether a request has `started` it, or has found it `running` or `ended`.

    `logout_note` says what to do if a logout would pause the batch that was started.
    """

    batch: Batch
    outcome: Literal["started", "running", "ended"]
    logout_note: str = ""


def launch_batch(request: BatchRequest) -> Launch:
    """Claim, plan, store and start the batch. Raises the error that keeps its feeder from starting, if there is one."""
    batch = open_batch(request.digest[:ID_CHARACTERS], request.home)
    with claim_batch(batch, request.digest) as lock:
        if lock is None:
            request.require_same(batch)
            return Launch(batch, "running")
        if batch.exists() and not old_copies.convert(batch, cancels=True):
            raise WorldError(f"the copies of batch {batch.id} have not ended", field="job", fix="try again")
        runs = request.plan(batch)
        if runs is None:
            return Launch(batch, "ended")
        order = request.store(batch, runs)
        feeder = start_batch(batch, lock, order, runs, request.variables, request.sweep)
        request.report_start(batch, runs)
    batch_process.await_start(batch, feeder)
    if feeder.poll() is not None:
        return Launch(batch, "started")
    nodes = [process.pid for process in processes.recorded(batch.home) if processes.is_alive(process)]
    return Launch(batch, "started", describe_logout(feeder.pid, nodes, batch.id))


@contextlib.contextmanager
def claim_batch(batch: Batch, digest: str) -> Iterator[IO[bytes] | None]:
    """Yield the lock of the batch whose full id is `digest`, or None if its feeder is running. Raises WorldError."""

    def is_idle() -> bool:
        return not batch.exists() or batch.read_progress().is_over

    # The feeder of a batch that is over is about to exit, and a process that is storing the batch is about to finish.
    with batch_process.try_lock(batch, is_idle) as lock:
        if batch.exists() and batch.read_order().digest != digest:
            fix = f"if you no longer need that batch, cancel it and remove {batch.folder}"
            raise WorldError(f"another batch already has the id {batch.id}", field="job", fix=fix)
        if lock is None and is_idle():
            raise WorldError("another program is changing this batch", field="job", fix="see quorate list")
        yield lock


def start_batch(
    batch: Batch,
    lock: IO[bytes],
    order: BatchOrder,
    runs: Sequence[BatchRun],
    variables: Sequence[str] = (),
    sweep: Sweep | None = None,
) -> subprocess.Popen[bytes]:
    """Store the batch and start its feeder. Without a budget, this sets the order's highest price."""
    unfinished = [run for run in runs if run.state in UNFINISHED]
    paid_micro = 0
    if batch.exists():
        # The user may have edited or removed an input whose job is still under way. The new runs do not refer to that
        # job, so nothing would ever collect it. Cancel it now, and count its price.
        kept = {"", *(run.key for run in unfinished)}
        if dropped := [run for run in batch.list_runs(UNFINISHED) if run.key not in kept]:
            batch_process.cancel_jobs(batch, dropped)
        paid_micro = sum(batch.read_payments().values())
    if not order.has_budget:
        are_chains = bool(order.checkpoint_exit_code)
        more_micro = compute_batch_most_micro(len(unfinished), order.run_most_micro, are_chains=are_chains)
        order = msgspec.structs.replace(order, most_micro=paid_micro + more_micro)
    batch_process.store_environment(batch, variables)
    batch.begin(order, runs, sweep)
    for name in (batch_process.CANCEL_FILE, RESTORED_BATCH):
        (batch.folder / name).unlink(missing_ok=True)
    return batch_process.start_feeder(batch, lock)
