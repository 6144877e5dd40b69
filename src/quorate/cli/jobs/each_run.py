"""`quorate run --each` and `--each-row` for a module, a container, or a script with `--away`: one job for each run."""

from __future__ import annotations

import contextlib
import dataclasses
import time
from collections.abc import Iterator, Sequence
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

import msgspec

from quorate import errors
from quorate.cli.jobs import run_summary
from quorate.cli.jobs.batch_commands import try_writing_index
from quorate.cli.jobs.job_draft import draft_request, request_of, with_options
from quorate.cli.jobs.named_files import find_overlap, list_module_inputs, refuse_withheld
from quorate.cli.jobs.result_output import Destination, destination, ended, saved_as_data
from quorate.cli.jobs.sweep_options import find_runs, require_consent
from quorate.cli.options.batch_options import RunSources
from quorate.cli.options.bundle_options import RunResultOptions
from quorate.cli.options.global_options import OutputOptions
from quorate.cli.options.job_options import JobOptions
from quorate.cli.options.option_checks import list_typed
from quorate.cli.terminal import foreground, render
from quorate.client.batches.records import BatchOrder
from quorate.client.batches.sweeps import Sweep
from quorate.client.batches.terms import describe_odds
from quorate.client.blocking import connect
from quorate.client.chains.local_chains import LocalChainWork
from quorate.client.chains.rules import digest_packages, identify_chain
from quorate.client.draft import Draft
from quorate.client.drafting.defaults import BUDGET_DEFAULT_MICRO, QUORUM, Fitted
from quorate.client.drafting.input_sources import is_contract
from quorate.client.drafting.request_to_job import builder_of, is_function, is_model
from quorate.client.each.file_drafts import EachRun, FileDrafts
from quorate.client.each.file_results import UNCHECKED_FOLDER, Ending, FileResults, list_other_results, open_results
from quorate.client.each.file_runs import NewJobs, run_away, run_here
from quorate.client.each.pacing import Pacing
from quorate.client.each.results_index import IndexRow, write_index
from quorate.client.each.run_work import RunWork
from quorate.client.each.sweep_runs import refuse_placeholders_in_code
from quorate.client.functions.map_progress import MapProgress
from quorate.client.records.draft_origin import image_as_data, list_formerly_allowed
from quorate.client.results.remarks import summarize_remarks
from quorate.execute.native.array_elements import SEED_VARIABLE
from quorate.files.file_formatting import some
from quorate.files.job_paths import name_of
from quorate.market.amount_formatting import in_credits
from quorate.model.demands import OLD_DATA
from quorate.model.program import NATIVE
from quorate.model.runs.step_array import ELEMENTS_FOLDER, PLACEHOLDER
from quorate.model.runs.workspace import RunInput
from quorate.model.serialization.codec import decode
from quorate.model.units import MicroCredits
from quorate.scripts.job_files import placed
from quorate.scripts.request import RunRequest
from quorate.scripts.steps.job_step import is_step
from quorate.verify.methods import CHECK, VOTE, choose_proof, uses_check

FORMER_COPIES = 2


class Finished(NamedTuple):
    """What a command has done, for its report."""

    drafts: FileDrafts
    results: FileResults
    work: RunWork
    new: NewJobs
    elapsed_ms: int


@foreground.interrupt_on_termination()
def run_each(
    words: Sequence[str], options: JobOptions, result_options: RunResultOptions, here: bool, output: OutputOptions
) -> int:
    """Run the program for each file whose result is missing, and return the exit code."""
    where = destination(result_options.out)._replace(exit_code=result_options.exit_code)
    folder = (where.folder or Path()) / ELEMENTS_FOLDER
    began = time.monotonic()
    with run_summary.holding_notes():
        sources = RunSources(each=result_options.each or None, each_row=result_options.each_row)
        runs, sweep = find_runs(sources, words, options, folder, here=here)
        drafts = draft_each(runs, words, options, folder, here)
    with open_results(drafts, where.folder) as results:
        is_forced = result_options.force
        results.move_outdated()
        missing = results.list_missing(is_forced=is_forced)
        progress = MapProgress(drafts.template.name, len(missing), has_parts=True, unit=f"{_name_unit(drafts)}s")
        show = partial(_show_log, progress, output)
        work = RunWork(drafts, results, show)
        if exit_code := options.checkpoint_exit_code:
            work = LocalChainWork(drafts, results, show, exit_code=exit_code, is_forced=is_forced)
        again = "the same command" + (" without --force" if is_forced else "")
        new = NewJobs()
        with _printing_remarks(drafts, work, output):
            if here:
                foreground.on_interruption(f"interrupted; {again} continues")
                run_here(work, missing, progress)
            elif missing:
                foreground.on_interruption(f"interrupted; started jobs keep running, and {again} continues with them")
                pacing = Pacing(options.budget, results.earlier_micro, partial(_announce, drafts, len(missing), output))
                with connect() as compute:
                    new = run_away(compute, work, missing, pacing, progress, is_forced=is_forced)
    if sweep:
        _write_index(folder, sweep, results, output)
    return _report(Finished(drafts, results, work, new, int(1000 * (time.monotonic() - began))), where, output)


def _write_index(folder: Path, sweep: Sweep, results: FileResults, output: OutputOptions) -> None:
    rows = []
    for place, run in enumerate(sweep.runs):
        _, error, job = results.endings.get(place, Ending(None, None))
        state, message = ("failed", error.message) if error else ("done", "")
        rows.append(IndexRow(run.name, state, run.folder, results.prices_micro.get(place), run.cells, job, message))
    index = try_writing_index(partial(write_index, folder, sweep.columns, rows))
    if index and not output.json:
        render.note_field("index", f"{index} lists each row with its directory")


@contextlib.contextmanager
def _printing_remarks(drafts: FileDrafts, work: RunWork, output: OutputOptions) -> Iterator[None]:
    """Print the remarks even after an interruption, because the next command does not look at finished runs again."""
    try:
        yield
    finally:
        if not output.json:
            for line in _summarize_remarks(drafts, work):
                render.note_field("note", line)


def _summarize_remarks(drafts: FileDrafts, work: RunWork) -> list[str]:
    return summarize_remarks({drafts.runs[place].name: work.remarks[place] for place in sorted(work.remarks)})


def _build_request(runs: Sequence[EachRun], words: Sequence[str], options: JobOptions) -> tuple[RunRequest, bool]:
    """Return the request that all runs share, whose arguments have placeholders, and whether it runs a script."""
    own = dict.fromkeys(file.name for run in runs for file in run.files)
    request = dataclasses.replace(request_of(options, words), each_files=list(own), takes_variables=False)
    program = request.program
    is_script = not request.container and is_step(program, request.arguments)
    is_other = not is_script and (is_function(program) or is_model(program))
    option = runs[0].option
    if not request.container and (is_other or is_contract(Path(program))):
        message = f"--{option} runs scripts, WebAssembly commands and containers, and {program} is none of these"
        raise errors.InvalidField(message, field=option, fix="check the program's name, or run it in a loop")
    if any(request.inputs):
        message = f"the runs of --{option} cannot share standard input"
        raise errors.ContradictoryOptions(message, field=option, fix="pass that input with --file, or add < /dev/null")
    if option == "seeds":
        request = dataclasses.replace(request, environment={**request.environment, SEED_VARIABLE: PLACEHOLDER})
    if option == "each" and not any(PLACEHOLDER in word for word in request.arguments):
        request = dataclasses.replace(request, arguments=[*request.arguments, PLACEHOLDER])
    if not (is_script or request.container or request.public or request.files or request.folders or request.data):
        request = dataclasses.replace(request, files=list_module_inputs(request.arguments))
    if is_script:  # default to native, as a local run does, so that all runs get the same runtime
        request = dataclasses.replace(request, runtime=request.runtime or NATIVE)
    return request, is_script


def draft_each(
    runs: list[EachRun],
    words: Sequence[str],
    options: JobOptions,
    folder: Path,
    here: bool,
    stored: BatchOrder | None = None,
) -> FileDrafts:
    """Draft the runs whose results go to `folder`. Those of a `stored` batch get their files unasked."""
    request, is_script = _build_request(runs, words, options)
    asked = request
    if stored:  # a batch goes on with the data sets that it began with
        request = dataclasses.replace(request, allow=(*request.allow, OLD_DATA), user_variables=stored.variables)
    if stored and stored.is_of_earlier_release:  # and with what an earlier release has accepted
        accepted = list_formerly_allowed(skips_missing=options.skip_missing)
        request = dataclasses.replace(request, allow=(*request.allow, *accepted), is_of_old_batch=True)
    if is_script and stored and request.needed == "ask":
        request = dataclasses.replace(request, needed="send")
    if runs[0].sweep and not is_script and request.needed == "send":  # here it only covers the runs' own files
        request = dataclasses.replace(request, needed="ask")
    named = [placed(one)[1] for one in (*request.files, *request.folders, *options.data)]
    inputs = [request.program, *named, *request.each_files]
    if inside := find_overlap(inputs, [folder]):
        message = f"the input {inside} overlaps with {folder}/, which gets the results"
        raise errors.ContradictoryOptions(message, field="out", fix="pass --out a directory apart from the inputs")
    builder = builder_of(request)
    template = with_options(builder, options, request)
    if not here:
        refuse_withheld([*inputs, *map(name_of, template.origin.sent if template.origin else ())], runs[0].option)
    if runs[0].option == "each-row" and request.container:  # the image's entry point may be a shell
        given = decode(template.input, RunInput)
        refuse_placeholders_in_code([given.workspace.name, *given.arguments])
    if runs[0].sweep and not (here or stored):
        require_consent(asked, runs, is_script=is_script)

    drafts = FileDrafts(runs, request, builder, template, partial(draft_request, options, budget_micro=options.budget))
    if uses_check(template.proof):
        drafts.identity = drafts.identify(_with_former_proof(template, options))
    if options.checkpoint_exit_code is not None:
        drafts.identity = identify_chain(template, words, list_typed(options))
        drafts.packages = dict.fromkeys(range(len(runs)), digest_packages(template))
        drafts.skips_missing = options.skip_missing
    return drafts


def _with_former_proof(template: Draft, options: JobOptions) -> Draft:
    """Return a check with the proof that release 0.8.0 chose for these options. The names of saved results cover it."""
    if options.proof == CHECK:
        proof = msgspec.structs.replace(template.proof, replicas=options.replication or FORMER_COPIES)
        return dataclasses.replace(template, proof=proof, left_open=template.left_open - {"proof"})
    proof = choose_proof(VOTE, options.replication, 0, None) if options.replication else QUORUM
    return dataclasses.replace(template, proof=proof, usual_proof=template.usual_proof and proof)


def _name_unit(drafts: FileDrafts) -> str:
    return "row" if drafts.runs[0].sweep else "file"


def _show_log(progress: MapProgress, output: OutputOptions, text: str) -> None:
    if not output.json:
        progress.clear()
        render.note(text)


def _announce(drafts: FileDrafts, count: int, output: OutputOptions, first: Fitted) -> None:
    """Print who can read the files and, if the price limit is not the default, the most that all jobs can cost."""
    if output.json:
        return
    template = drafts.template
    usual = MicroCredits(BUDGET_DEFAULT_MICRO)
    run_summary.announce(dataclasses.replace(first.draft, hold="usual", budget_micro=usual), first.quote)
    line = f"{render.plural(count, _name_unit(drafts))} in all, sent in the same way"
    if run_summary.limit_matters(template):
        each_micro = template.budget_micro + first.draft.spare_micro
        most_micro = template.budget_micro if template.hold == "named" else count * each_micro
        line += f"; at most {in_credits(most_micro)} together"
    render.note_field("each", line)
    if uses_check(first.draft.proof) and (odds := describe_odds(first.quote, first.draft)):
        render.note_field("odds", odds)


def _report(finished: Finished, where: Destination, output: OutputOptions) -> int:
    drafts, results, work, new, elapsed_ms = finished
    endings = dict(sorted(results.endings.items()))
    failed = {drafts.runs[place].name: ending for place, ending in endings.items() if ending.error}
    error = next((ending.error for ending in failed.values()), None)
    unchecked = str((where.folder or Path()) / UNCHECKED_FOLDER)
    other_results = _list_other_results(drafts, endings, where)
    if output.json:
        elements = [_describe(file, endings.get(place), where) for place, file in enumerate(drafts.runs)]
        for place, remarks in work.remarks.items():
            if remarks:
                elements[place]["remarks"] = list(map(str, remarks))
        spent = {"elapsed_ms": elapsed_ms, "paid_micro": new.paid_micro, "paid_before_micro": results.earlier_micro}
        notes = [*_summarize_remarks(drafts, work), *results.notes, *sorted(work.noted), *other_results]
        rest: dict[str, object] = {"notes": notes} if notes else {}
        if drafts.template.votes_on_files:
            rest["unchecked"] = {"directory": unchecked}
        state = "failed" if failed else "completed"
        facts = {"state": state, "elements": elements, "files": saved_as_data(results.saved), **spent}
        render.say_json(facts | rest | image_as_data(drafts.image))
    else:
        for line in other_results:
            render.note_field("note", line)
        parts = [f"{len(drafts.runs) - len(failed):,} of {render.plural(len(drafts.runs), _name_unit(drafts))}"]
        if unchanged := len(drafts.runs) - len(endings):
            parts.append(f"{unchanged:,} unchanged")
        if results.removed_count:
            parts.append(f"removed {render.plural(results.removed_count, 'earlier result')} of failed runs")
        parts += _describe_cost(finished)
        if drafts.template.votes_on_files:
            parts.append(f"the logs, the printed output and other files are unchecked, in {unchecked}/")
        if results.notes:
            more = f" (and {len(results.notes) - 1:,} more such notes; --json has all)" if results.notes[1:] else ""
            render.note_field("note", results.notes[0] + more)
        render.note_field("done", "; ".join((*parts, *run_summary.files_parts(results.saved, "adding"))))
    if error:
        error.message = f"for {next(iter(failed))}, {error.message}"
        if len(failed) > 1:
            error.message = f"{some(list(failed))} have failed; {error.message}"
        error.failed_job = ""  # the total price was already printed
    return ended(error, tuple(ending.element for ending in failed.values() if ending.element), where, output)


def _describe_cost(finished: Finished) -> list[str]:
    drafts, results, work, new, elapsed_ms = finished
    if drafts.template.is_here:
        return [run_summary.done_here(elapsed_ms)]
    parts = [f"in {render.duration(elapsed_ms)}, as {render.plural(new.jobs, 'new job')}"]
    if work.agreed:
        parts.append(f"at least {min(work.agreed)} agree on each" if min(work.agreed) > 1 else "without a vote")
    before = f", and {in_credits(results.earlier_micro, rough=True)} before" if results.earlier_micro else ""
    return [*parts, in_credits(new.paid_micro, rough=True) + before]


def _list_other_results(drafts: FileDrafts, endings: dict[int, Ending], where: Destination) -> list[str]:
    """Return a note on the results of files that no longer match, or whose new runs have replaced nothing."""
    lost = {place for place, ending in endings.items() if ending.element is None}
    own = (file.folder.partition("/")[2] for place, file in enumerate(drafts.runs) if place not in lost)
    return list_other_results((where.folder or Path()) / ELEMENTS_FOLDER, own)


def _describe(file: EachRun, ending: Ending | None, where: Destination) -> dict[str, Any]:
    facts = {"file": file.name, "directory": str((where.folder or Path()) / file.folder)}
    if ending is None:
        return facts | {"status": "unchanged"}
    element, error, job = ending
    ran = {"status": element.status, "exit_code": element.exit_code} if element else {"status": "no_result"}
    return facts | ran | {"job": job or None, "error": str(error) if error else None}
