"""Describes the segments of a single chain, for the command line and the dashboard."""

from __future__ import annotations

import msgspec

from quorate.client.batches.records import Batch
from quorate.client.chains.store import Chain


class SegmentView(msgspec.Struct, frozen=True):
    """A segment that counts is `agreed` or `unchecked`. The one after those has the state of the run.
    `elapsed_ms` and `paid_micro` are None until they are known."""

    number: int
    state: str
    job: str
    elapsed_ms: int | None
    paid_micro: int | None
    error: str = ""


def list_segments(batch: Batch, limit: int) -> list[SegmentView]:
    """Return the latest `limit` segments of the batch's only chain, oldest first."""
    (run,) = batch.list_runs()
    payments = batch.read_payments()
    rows = Chain(batch, run.digest).list_latest(limit)
    views = [
        SegmentView(
            row.number, "agreed" if row.agreed > 1 else "unchecked", row.job, row.elapsed_ms, payments.get(row.job)
        )
        for row in rows
    ]
    if not (rows and rows[-1].is_last):
        error = run.read_error()
        job = "" if rows and rows[-1].job == run.job else run.job  # between two segments, the run has its last job
        state = "not done" if batch.read_activity().state in ("stopped", "cancelled") and not error else run.state
        number = rows[-1].number + 1 if rows else 1
        views.append(SegmentView(number, state, job, None, payments.get(job), error.message if error else ""))
    return views[-limit:]
