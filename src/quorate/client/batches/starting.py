"""Starts a batch or continues an earlier one, for both `quorate submit --each` and `spawn_map`."""

from __future__ import annotations

import contextlib
import subprocess
from collections.abc import Iterator, Sequence
from typing import IO

import msgspec

from quorate.client.batches import batch_process
from quorate.client.batches.records import Batch, BatchOrder, BatchRun
from quorate.client.batches.terms import compute_batch_most_micro
from quorate.errors import WorldError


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
    batch: Batch, lock: IO[bytes], order: BatchOrder, runs: Sequence[BatchRun], variables: Sequence[str] = ()
) -> subprocess.Popen[bytes]:
    """Store the batch and start its feeder. Without a budget, this sets the order's highest price.

    `variables` names the environment variables whose values the user has passed to the program.
    """
    unfinished = [run for run in runs if run.state in ("waiting", "running")]
    paid_micro = 0
    if batch.exists():
        # No run would lead to the jobs of files that were edited or removed, so their prices are recorded now.
        kept = {"", *(run.key for run in unfinished)}
        if dropped := [run for run in batch.list_runs(("waiting", "running")) if run.key not in kept]:
            batch_process.cancel_jobs(batch, dropped)
        paid_micro = sum(batch.read_payments().values())
    if not order.has_budget:
        are_chains = bool(order.checkpoint_exit_code)
        more_micro = compute_batch_most_micro(len(unfinished), order.run_most_micro, are_chains=are_chains)
        order = msgspec.structs.replace(order, most_micro=paid_micro + more_micro)
    batch_process.store_environment(batch, variables)
    batch.begin(order, runs)
    (batch.folder / batch_process.CANCEL_FILE).unlink(missing_ok=True)
    return batch_process.start_feeder(batch, lock)
