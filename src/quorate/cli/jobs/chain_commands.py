"""`quorate run` and `submit` with `--checkpoint-exit-code`. At providers a chain is a batch, which `run` watches."""

from __future__ import annotations

import contextlib
import os
import shutil
import sys
import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import partial

from quorate import errors
from quorate.cli.jobs import batch_commands, batch_submission, chain_results, run_summary
from quorate.cli.jobs.batch_submission import Submitted
from quorate.cli.jobs.result_output import Destination, ended
from quorate.cli.jobs.run_here import announce, run_with_live_output
from quorate.cli.jobs.streamed_output import OutputStreamer
from quorate.cli.options.batch_options import BatchOptions
from quorate.cli.options.bundle_options import RunResultOptions
from quorate.cli.options.global_options import OutputOptions
from quorate.cli.options.job_options import JobOptions
from quorate.cli.options.option_checks import list_typed
from quorate.cli.terminal import foreground, render
from quorate.cli.terminal.transfer_display import TransferDisplay
from quorate.client.batches.records import (
    ID_CHARACTERS,
    Batch,
    BatchKind,
    BatchOrder,
    BatchRun,
    find_batch,
    list_batches,
)
from quorate.client.batches.starting import BatchRequest, claim_batch, launch_batch
from quorate.client.blocking import connect
from quorate.client.chains import rules
from quorate.client.chains.chain_runs import (
    begin_chain,
    list_emptied_runs,
    remove_chain,
    require_same_terms,
    store_terms,
)
from quorate.client.chains.local_chains import open_local_chain, run_segments
from quorate.client.chains.store import Chain
from quorate.client.client import COLLUDERS_PER_MILLE
from quorate.client.draft import Draft
from quorate.client.drafting.defaults import needs_fuel_first
from quorate.client.drafting.unsent_files import RunAgain
from quorate.client.local.local_run import RanHere, arun_here, pack_for_this_machine
from quorate.client.local.missing_file_reruns import RunAllowance
from quorate.client.local.places import Place
from quorate.client.local.run_errors import error_of
from quorate.client.results.array_elements import Element
from quorate.client.results.remarks import split_off_remarks
from quorate.client.results.result_files import save_files
from quorate.crypto.digests import digest


def run_batch(words: Sequence[str], options: JobOptions, results: RunResultOptions, output: OutputOptions) -> int:
    """Run a chain for each file or row at providers, and wait for them."""
    if results.exit_code:
        message = "--exit-code cannot be used with several chains at providers"
        raise errors.ContradictoryOptions(message, field="exit-code", fix="omit --exit-code")
    wanted = BatchOptions(
        each=results.each or None, each_row=results.each_row or None, out=results.out, force=results.force
    )
    batch = _wait(batch_submission.submit_batch(words, options, wanted, output), output)
    return batch_commands.show_result(batch, is_json=output.json)


def _list_alike_chains(words: Sequence[str]) -> Iterator[Batch]:
    """Yield the single chains that began with these words in the current directory, the latest first."""
    for batch in list_batches():
        order = batch.read_order()
        if order.kind is BatchKind.CHAIN and (order.directory, order.words) == (os.getcwd(), tuple(words)):
            yield batch


@contextlib.contextmanager
def explaining_saved_state(words: Sequence[str]) -> Iterator[None]:
    """Complete the error of a draft whose script reads files that an earlier chain may have saved beside it."""
    try:
        yield
    except errors.UnsentFiles as error:
        for batch in _list_alike_chains(words):
            if (chain := batch.read_progress().chain) and chain.done:
                error.message += f". If they are results of chain {batch.id}, move them away to get that chain again"
                error.message += "; sending them begins a new, paid one"
                break
        raise


def _wait(submitted: Submitted, output: OutputOptions) -> Batch:
    if not output.json:
        render.note_field(submitted.label, submitted.line)
    batch_commands.watch_batch(submitted.batch, as_notes=True)
    return submitted.batch


@dataclass(frozen=True)
class ChainCommand:
    """A command for one chain. `draft` is the job that it would run without the option."""

    draft: Draft
    words: Sequence[str]
    options: JobOptions
    is_forced: bool
    output: OutputOptions

    @property
    def _exit_code(self) -> int:
        return self.options.checkpoint_exit_code or 0

    def identify(self) -> str:
        return rules.identify_chain(self.draft, self.words, list_typed(self.options)).hex()

    def submit(self) -> int:
        return self._start().report(self.output)

    def _start(self) -> Submitted:
        """Start the chain, or continue the one that the same command has started before."""
        request = _ChainRequest(self)
        if (earlier := request.earlier) and earlier.read_progress().done:
            chain_results.load_state(Chain(earlier, request.run.digest))  # the node may have lost its large files
            return Submitted(earlier, "finished", f"chain {earlier.id} has its result already; --force runs it again")
        if earlier:
            batch_submission.note_kept_packages(earlier, request.packages)
        launch = launch_batch(request)
        if launch.outcome == "running":
            return batch_submission.describe_running(launch.batch)
        start = f" from segment {request.done + 1:,}" if request.done else ""
        return batch_submission.describe_started(launch, f"chain {launch.batch.id}{start}")

    def run_at_providers(self, where: Destination, allowance: RunAllowance) -> int:
        """Start the chain, wait for it, and deliver its result. Raises RunAgain."""
        batch = _wait(self._start(), self.output)
        progress = batch.read_progress()
        allowance.paid_micro.append(progress.paid_micro)
        error = batch_commands.find_error(batch, progress)
        if error is None:
            return chain_results.deliver_result(batch, where, self.output, has_run=True)
        try:
            failed = self._show_failed_segment(batch, where) if progress.failed else ()
        except RunAgain:  # a chain with the missing files replaces this one
            with claim_batch(batch, batch.read_order().digest) as lock, connect() as compute:
                if lock:
                    remove_chain(compute, Chain(batch, batch.list_runs()[0].digest))
            raise
        if progress.chain and progress.chain.done:
            error.extend_fix(batch_commands.describe_recovery(progress))
        if self.output.json:
            render.say_json(chain_results.describe_failure(progress, error))
        else:
            batch_commands.print_notes(batch, progress.notes)
        return ended(error, failed, where, self.output)

    def _show_failed_segment(self, batch: Batch, where: Destination) -> tuple[Element, ...]:
        """Print what the segments have printed, and return the one that has failed if it has a result."""
        (run,) = batch.list_runs()
        chain = Chain(batch, run.digest)
        with connect() as compute:
            if not (run.job and compute.status(run.job).has_result):
                return ()
            (element,) = compute.result(run.job).read_runs()
            record, seen = rules.read_record(chain, compute.origin_of(run.job), element, self._exit_code)
            where.review(record, [seen])
            log = compute.logs(run.job)
        if chain.exists():  # the notes of the chain have the remarks
            log, _ = split_off_remarks(log)
        if not self.output.json:
            if log:
                render.note(log.decode(errors="replace").removesuffix("\n"))
            if not element.unchecked:
                earlier = b"".join(printed.stdout for printed in chain.list_outputs())
                render.say_bytes(earlier + element.written, before_notes=True)
        return (seen,)

    @foreground.interrupt_on_termination()
    def run_here(self, where: Destination, place: Place) -> int:
        """Run the chain on this machine, and deliver its result. Raises RunAgain."""
        began_s = time.monotonic()
        with open_local_chain(self.identify(), is_forced=self.is_forced) as chain:
            ready = pack_for_this_machine(self.draft)
            announce(ready, self.output)
            foreground.on_interruption("interrupted; the same command continues after the last finished segment")
            packages = rules.digest_packages(ready)
            if done := chain.count_segments():
                render.note_field("resumed", f"continuing with segment {done + 1:,}; --force begins again")
                batch_submission.note_kept_packages(chain.batch, packages)
            # A pipe gets the output at the end, because it could not take back that of a chain which has lacked files.
            is_live = sys.stdout.isatty() and not ready.votes_on_files
            run = partial(self._run_segment, chain, place, is_live)
            try:
                draft, ran, joined = run_segments(chain, ready, packages, self._exit_code, run, where.review)
            finally:
                batch_commands.print_segment_notes(chain.batch)
            error = error_of(draft, (joined.element,), ran.logs[0], chain.batch.folder)
            if error and draft.segment > 1:
                # Its files may be half written, and in the user's directory they would become a new chain's inputs.
                folder = chain.folder / "failed"
                shutil.rmtree(folder, ignore_errors=True)  # an earlier failure may have left other files
                save_files(joined.element.files, folder)
                rules.name_segment(error, draft.segment)
                error.extend_fix(f"its files are in {folder}/, and the same command repeats that segment")
                where = where._replace(saves_files=False)
            elapsed_ms = int(1000 * (time.monotonic() - began_s))
            facts = {"chain": {"segment": draft.segment}, "elapsed_ms": elapsed_ms, "paid_micro": 0}
            summary = f"{render.plural(draft.segment, 'segment')}; {run_summary.done_here(elapsed_ms)}"
            delivery = chain_results.Delivery(chain, joined, "", facts, summary, error, is_printed=is_live)
            with contextlib.closing(ran):
                failure = delivery.hand_over(where._replace(is_local=True), self.output)
            if error is None:
                chain.forget()
        return ended(failure, ran.elements, where, self.output)

    def _run_segment(self, chain: Chain, place: Place, is_live: bool, draft: Draft) -> RanHere:
        batch_commands.print_segment_notes(chain.batch)
        is_timed = "run_ms" not in draft.left_open
        if draft.segment == 1 and is_timed and needs_fuel_first(draft) and not self.output.json:
            render.note_field("note", rules.FUEL_FIRST)
        live = OutputStreamer(with_output=is_live)
        work = partial(arun_here, draft, None, place=place, destination=chain.batch.folder)
        ran = run_with_live_output(work, live, self.output)
        if not self.output.json:
            live.finish(ran.elements[0].written if is_live else b"", ran.logs[0], with_remarks=False)
        return ran


class _ChainRequest(BatchRequest):
    """The batch of a single chain. `earlier` is the batch whose chain the command continues, if there is one."""

    def __init__(self, command: ChainCommand) -> None:
        self._command = command
        self.run = BatchRun(0, command.draft.name, command.identify())
        self.digest = digest("draft", self.run.digest.encode(), os.getcwdb()).hex()
        self.packages = rules.digest_packages(command.draft)
        self.done = 0
        """The number of segments that the chain had when it was stored."""
        self.earlier = None if command.is_forced else find_batch(self.digest[:ID_CHARACTERS])
        if self.earlier and (self.earlier.read_order().digest != self.digest or list_emptied_runs(self.earlier)):
            self.earlier = None
        if self.earlier:
            require_same_terms(self.earlier, command.draft, [self.run.digest], self.packages)

    def require_same(self, batch: Batch) -> None:
        batch_submission.require_same_command(batch, self._command.options, is_same=not self._command.is_forced)

    def plan(self, batch: Batch) -> list[BatchRun]:
        return batch_submission.plan_runs(batch, [self.run], {0}, is_forced=False) if self.earlier else [self.run]

    def store(self, batch: Batch, runs: Sequence[BatchRun]) -> BatchOrder:
        command = self._command
        asked = batch_submission.draft_first_job(command.draft, command.options, self.earlier)
        fitted = batch_submission.fit_first_job(asked, COLLUDERS_PER_MILLE)
        if not command.output.json:
            batch_submission.announce(fitted)
        chain = Chain(batch, self.run.digest)
        with connect() as compute, TransferDisplay(json=command.output.json) as display:
            compute.report_uploads(display)
            store_terms(compute, batch, asked, fitted.draft, [self.run.digest] if self.earlier else ())
            if not chain.exists():
                self._note_other_chain(batch)
                begin_chain(compute, chain, fitted.draft, self.packages)
        self.done = chain.count_segments()
        return batch_submission.build_order(self.digest, command.words, command.options, fitted)

    def report_start(self, batch: Batch, runs: Sequence[BatchRun]) -> None:
        foreground.on_interruption(f"interrupted; chain {batch.id} goes on, and quorate cancel {batch.id} stops it")

    def _note_other_chain(self, batch: Batch) -> None:
        """Say so if the user may expect this command to continue a chain, but it begins a new one."""
        for other in _list_alike_chains(self._command.words):
            if other.id != batch.id:
                progress = other.read_progress()
                if progress.chain and (progress.chain.done or not progress.is_over) and not progress.done:
                    cause = f"the program, its files or its options differ from those of chain {other.id}"
                    render.note_field("note", f"this is a new chain that begins with segment 1, because {cause}")
                return
