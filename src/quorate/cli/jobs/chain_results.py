"""`quorate result` and `receipt` for chains. They read what the feeder has stored, and ask the node only for the files
that are large or unchecked."""

from __future__ import annotations

import dataclasses
import shlex
from functools import partial
from itertools import islice
from pathlib import Path
from typing import Any, NamedTuple

import msgspec

from quorate import errors
from quorate.cli.jobs import batch_commands, run_summary
from quorate.cli.jobs.result_output import Destination, ended, ends_as_data, save_with_progress, saved_as_data
from quorate.cli.options.global_options import OutputOptions
from quorate.cli.terminal import foreground, render
from quorate.cli.terminal.default_names import RECEIPT, read_signed_job, require_same_subject
from quorate.cli.terminal.output_files import write_whole
from quorate.client.batches.records import Batch, BatchKind, BatchProgress, BatchRun
from quorate.client.blocking import connect
from quorate.client.chains.rules import JoinedRun, join_segments
from quorate.client.chains.store import Chain, SegmentRow
from quorate.client.each.file_drafts import list_result_folders
from quorate.client.records.run_record_check import RunRecord
from quorate.client.results.array_elements import elements_of
from quorate.client.results.large_files import list_contents
from quorate.client.results.remarks import split_off_remarks
from quorate.client.results.result_files import SavedFile, save_files
from quorate.client.results.unchecked import Unchecked
from quorate.client.results.unchecked_saving import keep_unchecked
from quorate.files.private import world_error
from quorate.market.amount_formatting import in_credits
from quorate.model.runs.large_files import read_large_files
from quorate.model.runs.trap import RunStatus
from quorate.receipt.chain import encode_chain

RECEIPTS = Path("receipts")


class Delivery(NamedTuple):
    """The result of a chain whose last segment was `job`. `facts` are for --json, and `summary` is for people.
    `is_printed` is true if the user has already seen the standard output."""

    chain: Chain
    run: JoinedRun
    job: str
    facts: dict[str, Any]
    summary: str
    error: errors.QuorateError | None = None
    is_printed: bool = False

    def hand_over(self, where: Destination, output: OutputOptions) -> errors.QuorateError | None:
        """Save the files and print the output, as for a single job. Return the error that ends the command, if any."""
        element = self.run.element
        origin = self.chain.read_draft().origin
        if origin:  # a script's record would repeat the note on removed inputs
            origin = msgspec.structs.replace(origin, sent=tuple(set(origin.sent).difference(self.run.removed)))
        record = RunRecord(origin, [element])
        notes = [*self.chain.batch.list_chain_notes(), *self.run.list_notes(), *record.notes()]
        saved = []
        if where.saves_files:
            save = partial(where.save_files, record, (element,))
            saved = foreground.run(partial(save_with_progress, list_contents(element.files), save, json=output.json))
        rest = keep_unchecked(element.unchecked, where.folder, "unchecked-", self.job) if element.unchecked else None
        notes += rest.list_notes() if rest else []
        if output.json:
            state = {"state": "failed" if self.error else "completed", **ends_as_data((element,))}
            files = {"files": saved_as_data(saved), "removed": self.run.removed, "notes": list(dict.fromkeys(notes))}
            render.say_json(state | self.facts | files | ({"unchecked": rest.as_data()} if rest else {}))
            return self.error or where.find_save_error(saved, self.chain.batch.id)
        if not self.is_printed:
            render.say_bytes(element.written, before_notes=True)
        batch_commands.print_notes(self.chain.batch, notes)
        listed = run_summary.files_parts(saved, where.how_to_save_again)
        parts = ("" if self.error else self.summary, rest.describe() if rest else "", *listed)
        if any(parts):
            render.note_field("saved" if self.error else "done", "; ".join(filter(None, parts)))
        return self.error or where.find_save_error(saved, self.chain.batch.id)


def load_state(chain: Chain) -> tuple[JoinedRun, SegmentRow]:
    """Return the files of a chain's latest segment with what all have printed, and that segment. Raises ResultGone."""
    while True:  # the feeder may add a segment between these reads
        latest = chain.find_latest()
        output = chain.read_output()  # this raises an error if an interrupted --force has removed the segments
        if latest and latest == chain.find_latest():
            break
    (element,) = elements_of(output, unchecked=Unchecked(is_missing=True) if output.vote_on else None)
    has_large = bool(read_large_files(output.files))
    if has_large or (output.vote_on and latest.is_last):
        try:
            with connect() as compute:
                (element,) = compute.result(latest.job).read_runs()
        except (errors.UnknownJob, errors.ResultGone):
            if has_large:
                raise _explain_expiry(chain, latest) from None
    if latest.is_last:  # the vote may be `no_match`, which `accept_removed_state` has accepted
        element = dataclasses.replace(element, status=RunStatus.SUCCESS)
    return join_segments(element, chain.list_outputs(), chain.read_draft().origin), latest


def _explain_expiry(chain: Chain, latest: SegmentRow) -> errors.ResultGone:
    message = f"the node no longer has the result of segment {latest.number:,}, so its large files cannot be saved"
    fix = "if the chain is running, try again; otherwise its command still continues from that state"
    if latest.is_last:
        fix = f"add --force to its command to run the chain again; quorate receipt {chain.batch.id} still works"
    return errors.ResultGone(message, field="job", fix=fix)


def deliver_result(batch: Batch, where: Destination, output: OutputOptions, *, has_run: bool = False) -> int:
    """Deliver the result of a single chain that has succeeded. A command that `has_run` it also prints its log."""
    chain = Chain(batch, batch.list_runs()[0].digest)
    joined, last = load_state(chain)
    job = last.job
    progress = batch.read_progress()
    assert progress.chain is not None
    log, _ = split_off_remarks(joined.log)  # the notes of the chain have them
    if has_run and log and not output.json:
        render.note(log.decode(errors="replace").removesuffix("\n"))
    facts = {"job": job, "batch": batch.id, "chain": progress.chain, "paid_micro": progress.paid_micro}
    facts |= {"elapsed_ms": progress.chain.elapsed_ms, **batch_commands.warn_of_refuted_segment(batch)}
    summary = f"{progress.chain.describe()}; {in_credits(progress.paid_micro, rough=True)}"
    return ended(Delivery(chain, joined, job, facts, summary).hand_over(where, output), (), where, output)


def describe_failure(progress: BatchProgress, error: errors.QuorateError) -> dict[str, Any]:
    """Return the fields for --json of a chain that has ended without its final result."""
    state = "failed" if progress.state == "ended" else progress.state
    facts = {"state": state, "batch": progress.batch, "chain": progress.chain, "paid_micro": progress.paid_micro}
    return facts | {"error": str(error), "notes": progress.notes, "unsettled_jobs": progress.unsettled_jobs}


def show_result(batch: Batch, where: Destination, output: OutputOptions, *, accepts_partial: bool = False) -> int:
    """Deliver the result of a batch of chains. For a chain that has not succeeded, save its latest state instead."""
    progress = batch_commands.read_progress(batch)
    is_single = batch.read_order().kind is BatchKind.CHAIN
    error = batch_commands.find_error(batch, progress) if progress.is_over else None
    if accepts_partial and not progress.is_over:
        return _save_while_running(batch, progress, where, output)
    if not is_single and (where.exit_code or (where.folder and not error)):
        message = "a batch saves its results where quorate submit was told to; --out is only for unfinished chains"
        raise errors.ContradictoryOptions(message, field="job", fix="omit that option")
    if error is None and not is_single:
        return batch_commands.show_result(batch, is_json=output.json)
    if not progress.is_over:
        batch_commands.print_notes(batch, progress.notes)
        message = f"the chain has not ended: {batch_commands.describe_progress(progress)}"
        fix = f"wait for it with quorate status {batch.id} --watch, or add --partial to save its last agreed state"
        raise errors.NotFinished(message, field="job", fix=fix)
    if error is None:
        return deliver_result(batch, where, output)
    progress = batch_commands.add_other_results(batch, progress)
    if not output.json:
        batch_commands.print_notes(batch, progress.notes)
    refutation = batch_commands.warn_of_refuted_segment(batch)
    saved = _save_states(batch, where.folder, output)
    if output.json:
        render.say_json(describe_failure(progress, error) | refutation | {"files": saved_as_data(saved)})
    else:
        _report_states(saved, progress)
    if not is_single:
        batch_commands.update_index(batch)
    return ended(error, (), where, output)


def _save_while_running(batch: Batch, progress: BatchProgress, where: Destination, output: OutputOptions) -> int:
    """Save the states of the chains that are under way. Raises NotFinished if none has one yet."""
    if not output.json:
        batch_commands.print_notes(batch, progress.notes)
    refutation = batch_commands.warn_of_refuted_segment(batch)
    saved = _save_states(batch, where.folder, output, is_running=True)
    if not saved:
        fix = f"see quorate status {batch.id}, and try again later"
        raise errors.NotFinished("no unfinished chain has a state yet", field="job", fix=fix)
    if output.json:
        facts = {"state": "running", "batch": batch.id, "chain": progress.chain, "files": saved_as_data(saved)}
        render.say_json(facts | refutation)
    else:
        _report_states(saved, progress)
    return 0


def _report_states(saved: list[SavedFile], progress: BatchProgress) -> None:
    if saved and progress.chain:
        is_agreed = progress.chain.agreed == progress.chain.done and progress.chain.done
        what = "the last agreed state" if is_agreed else "the last state, unchecked"
        render.note_field("saved", "; ".join((f"{what}, not the final result", *run_summary.files_parts(saved))))


def _name_runs(batch: Batch) -> list[tuple[BatchRun, str]]:
    """Return each run with its name, which is that of its directory in `elements/`, or empty for a single chain."""
    runs = batch.list_runs()
    if batch.read_order().kind is BatchKind.CHAIN:
        return [(runs[0], "")]
    return list(zip(runs, list_result_folders(batch), strict=True))


def _save_states(batch: Batch, out: Path | None, output: OutputOptions, *, is_running: bool = False) -> list[SavedFile]:
    """Save the states of the unfinished chains. By default they go into a directory that no later job takes for an
    input, because the same command would then begin a new chain."""
    saved = []
    for run, name in _name_runs(batch):
        chain = Chain(batch, run.digest)
        if run.state == "done" or not chain.count_segments():
            continue
        try:
            state, latest = load_state(chain)
        except errors.ResultGone as error:
            if not name:
                raise
            render.note_field("note", render.printable(f"for {run.file}, {error.message}; {error.fix}"))
            continue
        files = list_contents(state.element.files)
        if not output.json:
            batch_commands.print_notes(batch, state.list_notes())
        folder = Path(out or f"unfinished-{batch.id}", name, f"segment-{latest.number}")
        if out and not is_running:  # while it runs, the states of several segments would mix there
            folder = out / name
        save = partial(save_files, files, folder)
        saved += foreground.run(partial(save_with_progress, files, save, json=output.json))
    return saved


def write_receipts(batch: Batch, out: Path | None, output: OutputOptions) -> int:
    """Write the receipt of a single chain to the file `out`, or that of each chain into the directory `out`."""
    chains = [(Chain(batch, run.digest), name) for run, name in _name_runs(batch)]
    if not (chains := [(chain, name) for chain, name in chains if chain.count_segments()]):
        fix = f"see quorate status {batch.id}"
        raise errors.NotFinished("no segment has a result yet, so there is no receipt", field="job", fix=fix)
    is_single = batch.read_order().kind is BatchKind.CHAIN
    if str(out) == "-":
        if not is_single:
            raise errors.InvalidField("each run has its own receipt", field="out", fix="pass --out a directory")
        render.say_bytes(b"".join(encode_chain(chains[0][0].read_receipts())))
        return 0
    is_named = out is not None
    out = out or (RECEIPT if is_single else RECEIPTS)
    places = [(chain, out if is_single else out / f"{name}.json") for chain, name in chains]
    for chain, path in places:
        if not is_named and path.exists():
            require_same_subject(path, b"".join(islice(encode_chain(chain.read_receipts()), 2)), _read_first_job, out)
    written = [_write_receipt(chain, path, is_single) for chain, path in places]
    if output.json:
        render.say_json({"batch": batch.id} | (written[0] if is_single else {"receipts": written}))
        return 0
    segments = render.plural(sum(one["segments"] for one in written), "segment")
    render.say(
        f"wrote {out}" + ("" if is_single else f"/, {render.plural(len(written), 'receipt')}") + f" for {segments}"
    )
    if not all(one["finished"] for one in written):
        render.note("a chain is not finished: its receipt covers only the segments so far")
    render.note(f"next: quorate verify {shlex.quote(written[0]['receipt'])}")
    return 0


def _read_first_job(chain_receipt: bytes) -> object:
    """Return the job of a chain's first segment, whose receipt is the line after the header."""
    return read_signed_job(chain_receipt.split(b"\n", 2)[1])


def _write_receipt(chain: Chain, path: Path, is_single: bool) -> dict[str, Any]:
    try:
        if not is_single:
            path.parent.mkdir(parents=True, exist_ok=True)
    except OSError as error:
        raise world_error(error, path.parent, "creating") from None
    facts = {"receipt": str(path), "segments": chain.count_segments(), "finished": chain.is_finished()}
    write_whole(path, encode_chain(chain.read_receipts()), secret=False)
    return facts
