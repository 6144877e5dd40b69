"""Starts a detached map, which is a batch (docs/adr/batches.md) whose runs are the calls of a function."""

from __future__ import annotations

import os
import sys
import time
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from typing import NamedTuple

import msgspec

from quorate import errors
from quorate.api.error_codes import error_named
from quorate.client.batches import batch_process
from quorate.client.batches.map_store import MapStore
from quorate.client.batches.records import UNFINISHED, Batch, BatchOrder, BatchRun
from quorate.client.batches.starting import BatchRequest, launch_batch
from quorate.client.batches.terms import compute_most_micro, describe_odds, describe_readers, list_operators
from quorate.client.blocking import connect
from quorate.client.draft import Draft
from quorate.client.drafting.defaults import Fitted
from quorate.client.functions.call_drafts import CallDrafts, PackedCalls
from quorate.client.functions.map_names import name_detached_map
from quorate.client.functions.map_parts import make_receipts_folder
from quorate.client.functions.options import FunctionOptions
from quorate.home.config import home_folder
from quorate.market.amount_formatting import in_credits
from quorate.model.runs.trap import RunStatus

CALLS_MAX = 100_000
JOB_SIZES = (1, 2, 4, 8, 16, 32, 64)
"""Limits and timeouts depend on the number of calls in a job, so a draft is stored for each of these numbers."""
RETRY_OPTIONS = ("memory_mib", "fuel", "hours", "budget")


class Retry(NamedTuple):
    """A retry of the map in `batch`, which began with `first_options`. The `repeated` calls may have a result."""

    batch: Batch
    first_options: FunctionOptions
    repeated: Collection[int]


def require_same_values(before: FunctionOptions, after: FunctionOptions) -> None:
    """Raise InvalidField if a retry changes more than limits. The batch keeps its id, so it must keep its values."""
    for name, value in msgspec.structs.asdict(after).items():
        if name not in RETRY_OPTIONS and value != getattr(before, name):
            message = f"a retry of a detached map can change only {', '.join(RETRY_OPTIONS)}"
            raise errors.InvalidField(
                message, field=name, fix="call spawn_map with that option, which starts a new map"
            )


def start_map(calls: PackedCalls, options: FunctionOptions, retry: Retry | None = None) -> Batch:
    """Start the map, or continue the one that was started with the same code, arguments and options."""
    _require_detachable(calls, options)
    with connect(options.home) as compute:
        compute.providers()  # the feeder needs this right, which a token may lack
        drafts = CallDrafts(calls, range(len(calls.inputs)), options)
        fitted, sized = drafts.draft_sizes(compute, max(calls.inputs, key=len), JOB_SIZES)
    name = name_detached_map(sized[0], calls.inputs, retry.first_options if retry else options)
    if retry and name != retry.batch.read_order().digest:
        message = "the code, a file or the runtime has changed since the map began, so its calls cannot be retried"
        raise errors.UnreadableFile(message, field="retry", fix="call spawn_map again, which starts a new map")
    repeated = set(retry.repeated if retry else ())
    batch, outcome, logout_note = launch_batch(_MapRequest(name, calls, options, fitted, sized, repeated))
    if logout_note:
        _say(calls, logout_note)
    if outcome == "started":
        _await_first_job(batch)
    else:
        state = "is running" if outcome == "running" else "has ended"
        _say(calls, f"batch {batch.id} was started before, and {state}; nothing was added")
    return batch


@dataclass
class _MapRequest(BatchRequest):
    """A map whose jobs have the `drafts`, one for each size. The calls in `repeated` run even if they have a result."""

    digest: str
    calls: PackedCalls
    options: FunctionOptions
    fitted: Fitted
    drafts: Sequence[Draft]
    repeated: set[int]

    def __post_init__(self) -> None:
        self.home = home_folder(self.options.home or "")

    def require_same(self, batch: Batch) -> None:
        order = batch.read_order()
        if self.options.budget != (order.most_micro if order.has_budget else None):
            message = f"batch {batch.id} is already running this map, with another budget"
            fix = f"wait until it ends, or run quorate cancel {batch.id}; then start it again"
            raise errors.WorldError(message, field="budget", fix=fix)

    def plan(self, batch: Batch) -> list[BatchRun] | None:
        runs = _plan_runs(batch, self.digest, len(self.calls.inputs), self.repeated, self.options)
        is_complete = not any(run.state in UNFINISHED for run in runs) and batch.read_activity().state == "ended"
        return None if is_complete else runs

    def store(self, batch: Batch, runs: Sequence[BatchRun]) -> BatchOrder:
        order = _make_order(batch, self.calls.name, self.options, self.fitted, self.digest)
        receipts = bytes(make_receipts_folder(self.options.receipts)) if self.options.receipts else None
        MapStore(batch.folder).write_map(self.drafts, self.calls.inputs, receipts)
        return order

    def report_start(self, batch: Batch, runs: Sequence[BatchRun]) -> None:
        draft, quote = self.fitted
        for line in filter(None, (describe_readers(quote, draft), describe_odds(quote, draft))):
            _say(self.calls, line)
        missing = sum(run.state in UNFINISHED for run in runs)
        count = f"{missing:,} of {len(runs):,}" if missing < len(runs) else f"{missing:,}"
        most = in_credits(batch.read_order().most_micro, rough=True)
        _say(self.calls, f"batch {batch.id}: {count} call{'s' * (len(runs) > 1)}, at most {most}; this program may end")


def _require_detachable(calls: PackedCalls, options: FunctionOptions) -> None:
    for option in ("here", "parts", "shared_interpreter"):
        if getattr(options, option):
            message = f"spawn_map cannot be used with the option {option}"
            raise errors.ContradictoryOptions(message, field=option, fix="omit that option, or use map")
    if len(calls.inputs) > CALLS_MAX:
        message = f"a detached map cannot have {len(calls.inputs):,} calls"
        fix = "let each call take a list of items, or use several maps"
        raise errors.InvalidField(message, field="map", limit=f"{CALLS_MAX:,}", fix=fix)


def _say(calls: PackedCalls, line: str) -> None:
    print(f"quorate: {calls.name}: {line}", file=sys.stderr)


def _plan_runs(batch: Batch, name: str, count: int, repeated: set[int], options: FunctionOptions) -> list[BatchRun]:
    """Return the runs of the batch. A call that has a result keeps it, even if that is an exception.

    Calls without any result are repeated if the batch was over, and not if only its feeder was killed. A budget also
    limits the fuel of the calls, so a higher one repeats those that ran out of fuel.
    """
    runs = [BatchRun(place, f"call {place}", name) for place in range(count)]
    if not batch.exists():
        return runs
    store = MapStore(batch.folder)
    is_over = batch.read_progress().is_over
    order = batch.read_order()
    has_higher_budget = order.has_budget and (options.budget is None or options.budget > order.most_micro)
    may_have_more_fuel = has_higher_budget and options.fuel is None
    for run in batch.list_runs():
        call = store.read_call(run.place, run.job)
        if run.state in ("waiting", "running"):
            runs[run.place] = run
        elif run.place in repeated or (call and call.status == RunStatus.OUT_OF_FUEL and may_have_more_fuel):
            continue
        elif call or (run.state == "failed" and not is_over):
            runs[run.place] = run
        elif run.state == "done":  # its file was lost, so it is fetched again from its job
            runs[run.place] = run._replace(state="waiting")
    return runs


def _make_order(batch: Batch, function: str, options: FunctionOptions, fitted: Fitted, digest: str) -> BatchOrder:
    if fitted.quote.error:
        raise error_named(fitted.quote.error, fitted.quote.detail)
    return BatchOrder(
        name=options.name or fitted.draft.name,
        directory=os.getcwd(),
        words=(fitted.draft.name,),
        options={},
        pattern="",
        out=None,
        results=str(batch.folder),
        has_budget=options.budget is not None,
        most_micro=options.budget or 0,
        run_most_micro=compute_most_micro(fitted),
        function=function,
        digest=digest,
        proof=fitted.draft.proof,
        operators=list_operators(fitted.quote),
    )


def _await_first_job(batch: Batch) -> None:
    """Wait until the feeder has a job or says why it has none, so that the caller sees a refusal of the first job."""
    while not any(run.job or run.state == "running" for run in batch.list_runs(("waiting", "running"))):
        batch_process.resume(batch)
        progress = batch.read_progress()
        if progress.error:
            raise progress.error.rebuild()
        if progress.is_over or progress.waits_for:
            return
        time.sleep(batch_process.POLL_S)
