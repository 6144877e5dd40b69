"""`run`, `submit` and `result` for a single job with `--proof confirm`, which is a batch of one run."""

from __future__ import annotations

import dataclasses
import os
import secrets
from collections.abc import Sequence
from typing import TYPE_CHECKING

import msgspec

from quorate import errors
from quorate.cli.jobs import batch_commands, batch_submission
from quorate.cli.jobs.batch_submission import Submitted
from quorate.cli.jobs.confirmed_copies import list_copies
from quorate.cli.jobs.result_output import Confirmed, Destination, ended, write_result
from quorate.cli.options.global_options import OutputOptions
from quorate.cli.options.job_options import JobOptions
from quorate.cli.terminal import foreground, render
from quorate.cli.terminal.transfer_display import TransferDisplay
from quorate.client.batches.confirmer import Confirmer
from quorate.client.batches.copy_store import CopyStore
from quorate.client.batches.records import Batch, BatchOrder, BatchRun
from quorate.client.batches.starting import BatchRequest, launch_batch
from quorate.client.blocking import connect
from quorate.client.client import COLLUDERS_PER_MILLE
from quorate.client.draft import Draft
from quorate.client.each.confirmed_runs import SINGLE_RUN
from quorate.client.local.missing_file_reruns import RunAllowance
from quorate.client.results.remarks import split_off_remarks
from quorate.market.amount_formatting import in_credits

if TYPE_CHECKING:
    from quorate.client.client import Client


class _JobRequest(BatchRequest):
    """Like any single job, it is new for each command."""

    def __init__(self, draft: Draft, options: JobOptions, output: OutputOptions) -> None:
        self.digest = secrets.token_hex(32)
        request = draft.request
        assert request is not None
        self._words = [*([] if options.container else [os.fspath(request.program)]), *request.arguments]
        self._options = options
        self._output = output
        self._fitted = batch_submission.fit_first_job(draft, COLLUDERS_PER_MILLE)
        self._confirm = batch_submission.find_confirm_terms(self._fitted)

    def require_same(self, batch: Batch) -> None:
        raise errors.WorldError(f"another batch already has the id {batch.id}", field="job", fix="try again")

    def plan(self, batch: Batch) -> list[BatchRun]:
        return [BatchRun(0, self._fitted.draft.name, SINGLE_RUN)]

    def store(self, batch: Batch, runs: Sequence[BatchRun]) -> BatchOrder:
        assert self._confirm is not None
        if not self._output.json:
            batch_submission.announce(self._fitted, 1, self._confirm)
        order = batch_submission.build_order(self.digest, self._words, self._options, self._fitted, self._confirm)
        store = CopyStore(batch)
        store.begin(self._confirm.pool)
        with connect() as compute, TransferDisplay(json=self._output.json) as display:
            compute.report_uploads(display)
            confirmer = Confirmer(compute, store, None)
            confirmer.add(SINGLE_RUN, confirmer.hold_inputs(self._fitted.draft), order.run_most_micro)
        return order

    def report_start(self, batch: Batch, runs: Sequence[BatchRun]) -> None:
        foreground.on_interruption(f"interrupted; batch {batch.id} goes on, and quorate cancel {batch.id} stops it")


def start_confirmed(draft: Draft, options: JobOptions, output: OutputOptions) -> Submitted:
    launch = launch_batch(_JobRequest(draft, options, output))
    return batch_submission.describe_started(launch, f"batch {launch.batch.id}: 1 run")


def run_confirmed(
    draft: Draft,
    options: JobOptions,
    where: Destination,
    output: OutputOptions,
    allowance: RunAllowance,
) -> int:
    """Start the job, wait until it is confirmed, and deliver its result. Raises RunAgain."""
    # The draft of a repeated attempt has only the rest of the budget.
    options = dataclasses.replace(options, budget=options.budget and draft.budget_micro)
    submitted = start_confirmed(draft, options, output)
    if not output.json:
        render.note_field(submitted.label, submitted.line.partition("; ")[0])
    allowance.paid_micro.append(batch_commands.watch_batch(submitted.batch, as_notes=True).paid_micro)
    return deliver_confirmed(submitted.batch, where, output, has_run=True)


def deliver_confirmed(batch: Batch, where: Destination, output: OutputOptions, *, has_run: bool = False) -> int:
    """Deliver the result from a copy that the others confirm. A command that `has_run` it also prints its log."""
    progress = batch_commands.read_progress(batch)
    if not progress.is_over:
        message = f"the result is not confirmed yet: {batch_commands.describe_progress(progress)}"
        raise errors.NotFinished(message, field="job", fix=f"wait for it with quorate status {batch.id} --watch")
    assert progress.confirmation is not None
    copies = list_copies(batch).get(0, [])
    facts = {"batch": batch.id, "confirmation": progress.confirmation, "copies": [one._asdict() for one in copies]}
    facts["paid_micro"] = progress.paid_micro
    right = [copy for copy in copies if copy.agrees and copy.has_output]
    if progress.is_provisional or not right:
        error = batch_commands.find_error(batch, progress)
        if output.json:
            render.say_json(msgspec.structs.asdict(progress) | facts | {"error": str(error)})
        return ended(error, (), where, output)
    line = f"confirmed by {', '.join(copy.operator for copy in right)}; {in_credits(progress.paid_micro, rough=True)}"
    line = render.printable("; ".join([line, *progress.confirmation.list_events()]))
    where = where._replace(confirmed=Confirmed(line, facts, progress.paid_micro))

    job = batch.list_runs()[0].job

    async def deliver(client: Client) -> int:
        if has_run and not output.json and (log := split_off_remarks(await client.logs(job))[0]):
            render.note(log.decode(errors="replace").removesuffix("\n"))
        return await write_result(client, await client.status(job), where, output)

    return foreground.with_client(deliver)
