"""The commands that take a program: `quorate run`, `submit` and `quote`."""

from __future__ import annotations

import dataclasses
import os
from collections.abc import Sequence
from functools import partial
from typing import TYPE_CHECKING, Annotated, Any

from cyclopts import Parameter

from quorate import errors
from quorate.cli.jobs.quote import print_quote_of
from quorate.cli.jobs.result_output import Destination, destination
from quorate.cli.jobs.run_summary import holding_notes
from quorate.cli.jobs.submission import reporting_cost, run_as_job, submitted, with_chosen_sender
from quorate.cli.options.batch_options import BatchOptions, RunSources
from quorate.cli.options.bundle_options import RunResultOptions
from quorate.cli.options.global_options import PLAIN, OutputOptions
from quorate.cli.options.help_pages import (
    FILES,
    JOB_END_ERRORS,
    PAYMENT_ERRORS,
    REQUEST_ERRORS,
    SYSTEM_ERRORS,
    epilogue,
)
from quorate.cli.options.job_options import CLOCKS, WHAT, JobOptions, per_mille
from quorate.cli.options.modes import PROJECTS, SPLITS, Mode
from quorate.cli.options.option_checks import list_typed
from quorate.cli.terminal import render, standard_input
from quorate.cli.terminal.foreground import with_client
from quorate.client.local.missing_file_reruns import RunAllowance
from quorate.client.local.places import HERE, Place
from quorate.files.file_formatting import some
from quorate.files.operating_system import refuse_on_windows

if TYPE_CHECKING:
    from quorate.client.client import Client
    from quorate.client.draft import Draft
    from quorate.client.records.run_record_check import RunRecord
    from quorate.client.results.array_elements import Element


PROGRAM_HELP = (
    "What to run, then its arguments: a .py, .ipynb, .R, .Rmd, .jl, .sh, .wasm, .wat, .go, .rs or .onnx file; make; "
    "a Python package or -m MODULE; a contract and its function; a function or model from quorate function list; or "
    "a task (transcribe, speak, translate, embed, chat, classify-image). With --save or --bundle, also any command, "
    "such as an installed program, python -c CODE or Rscript -e CODE. A script or command gets the options that "
    "Quorate does not know, and everything after --."
)
HERE_HELP = "Run on this machine, in the same runtime and jail. This needs no network and costs nothing."
SUBMIT_HERE_HELP = "Run the job on your own node, for free. The node must have been started with --runs-jobs."
KEY_HELP = (
    "An idempotency key of your choice: submitting again with the same key returns the same job, never a second one."
)
ProgramWords = Annotated[str, Parameter(name="PROGRAM", group=WHAT, help=PROGRAM_HELP)]
Key = Annotated[str, Parameter(group=CLOCKS, help=KEY_HELP)]

NO_OPTIONS = JobOptions()
AS_USUAL = RunResultOptions()
NO_BATCH = BatchOptions()
NO_SOURCE = RunSources()
REFUSALS = (
    *FILES,
    *REQUEST_ERRORS,
    *PAYMENT_ERRORS,
    errors.UnsentFiles,
    errors.NoSuchFunction,
    errors.NotProvable,
    errors.InexactFunction,
    errors.ReadableActivations,
    errors.BudgetSpent,
    errors.CannotRunHere,
    errors.ReservationInPast,
    errors.AboveCapacity,
    errors.NoCrowd,
    errors.NoTicket,
    errors.TicketSpent,
    *SYSTEM_ERRORS,
)
RUN_PAGE = epilogue(
    "quorate run sales.py --file sales.csv\nquorate run sales.py --file sales.csv --here\n"
    "quorate run study.py --bundle study.zip\nquorate run --save --withhold people.csv clean.py --then fit.R\n"
    "quorate run\nquorate run --away\nquorate run --on lab-server fit.R --bundle fit.zip\n"
    'quorate run --on cluster --slurm "--time 2:00:00" --seeds 1-200 sim.py --then sum.py\n'
    "quorate run --each 'part*.mp4' --container ffmpeg.tar -- ffmpeg -i {} small.mp4\n"
    "quorate run train.py --hours 6 --cores 4 -- --epochs 20\nquorate run make figures\n"
    "quorate run words.wasm < book.txt > counts.txt\nquorate run main.go --dir notes --out results\n"
    'quorate run old.ipynb --as-of commit\nquorate run 01_clean.py --then "02_fit.R 1000" --then report.ipynb\n'
    "quorate run --container registry.example.org/lab/bwa:0.7 -- bwa index genome.fa\n"
    "quorate run --container tool.tar -- tool in.svg\nquorate run classifier.onnx --input photo.npy\n"
    'quorate run search "river AND flood" --dir reports\nquorate run translate --arg to=de < treaty.txt',
    *REFUSALS,
    errors.IdempotencyConflict,
    errors.NoAttestedMachine,
    errors.NoEvidence,
    errors.JobStopped,
    errors.ProofTooLong,
    errors.BadProof,
    errors.RerunDiffers,
    errors.BadText,
    errors.NotAllowed,
    *JOB_END_ERRORS,
    done="the program succeeded; its output is on standard output",
)
SUBMIT_PAGE = epilogue(
    "quorate submit sales.py --file sales.csv\nquorate status --watch\nquorate result\n"
    "quorate submit --each 'sets/*.csv' --hours 2 fit.py\nquorate submit --seeds 1-2000 --proof confirm simulate.py\n"
    "quorate submit --each-row samples.csv --container bwa.tar -- sh align.sh {reads} {mates}\n"
    "quorate submit --checkpoint-exit-code 85 --budget 900000000 --container gromacs.tar -- sh segment.sh",
    *REFUSALS,
    errors.IdempotencyConflict,
    errors.MatchTimeout,
    done="the node has accepted the job, and will run it to its end",
)
QUOTE_PAGE = epilogue("quorate quote sales.py --file sales.csv --colluders 20%", *REFUSALS)


def run(
    *words: ProgramWords,
    options: JobOptions = NO_OPTIONS,
    result_options: Annotated[RunResultOptions, Parameter(group=WHAT)] = AS_USUAL,
    here: Annotated[bool, Parameter(group=WHAT, help=HERE_HELP)] = False,
    key: Key = "",
    output: OutputOptions = PLAIN,
) -> int:
    """Run a program here or on other machines, print its output, and save the files that it made."""
    return run_from(HERE, *words, options=options, result_options=result_options, here=here, key=key, output=output)


def run_from(
    place: Place,
    *words: str,
    options: JobOptions,
    result_options: RunResultOptions,
    here: bool,
    key: str,
    output: OutputOptions,
) -> int:
    """Implement `quorate run`. `place` executes the programs that run on this machine without a node."""
    from quorate.cli.jobs.mode_choice import choose_run_mode, forced_here

    mode, runner = choose_run_mode(words, options, result_options, here=here, key=key)
    if mode & (PROJECTS | Mode.SAVE | Mode.HERE):
        refuse_on_windows("a run on this machine" if Mode.HERE in mode else "a project or a bundle")
    if mode & (PROJECTS | Mode.SAVE):
        from quorate.cli.jobs.project_run import run_in_project

        return run_in_project(words, options, result_options, mode, output)
    if Mode.HERE in mode:
        here = True
        options = forced_here(options)
    if options.checkpoint_exit_code is not None and not (here and Mode.EACH in mode):
        return _run_chain(words, options, result_options, mode, output, place)
    if Mode.EACH in mode:
        from quorate.cli.jobs.each_run import run_each

        return run_each(words, options, result_options, here, output)
    if runner:
        return runner.run(options, words, result_options, here, key, output)
    where = destination(result_options.out)._replace(exit_code=result_options.exit_code)
    with holding_notes():
        first = draft_in_mode(mode, options, words, output)
        return _run_program(first, options, where, key, output, place if here else None)


def _run_program(
    first: Draft, options: JobOptions, where: Destination, key: str, output: OutputOptions, place: Place | None
) -> int:
    """Run a single program (not a project): locally in `place` if one is given, or else as a job on the network."""
    from quorate.cli.jobs.job_draft import draft_request
    from quorate.client.run_loop import run_until_complete

    if place:
        from quorate.cli.jobs.run_here import is_for_node, passing_on, run_without_node
        from quorate.client.local.local_run import pack_for_this_machine
    live = passing_on(first) if place else None
    allowance = RunAllowance(options.budget, options.file, options.dir)

    def attempt(draft: Draft) -> int:
        # An idempotency key identifies one job, so with --key there is no retry with more files.
        reviewed = where if key else where._replace(review=partial(_review, draft, options, where))
        ready = pack_for_this_machine(draft) if live else draft
        if place and live and not is_for_node(ready):
            return run_without_node(draft, ready, reviewed, output, live, place)
        return run_as_job(ready, options, reviewed, key, output, allowance)

    def announce_repeat(reason: str) -> None:
        render.note_field("again", reason)
        if live:
            live.again()

    with reporting_cost(allowance, is_free=bool(place)):
        return run_until_complete(first, attempt, partial(draft_request, options), announce_repeat, allowance)


def _run_chain(
    words: Sequence[str],
    options: JobOptions,
    results: RunResultOptions,
    mode: Mode,
    output: OutputOptions,
    place: Place,
) -> int:
    """Run a program in segments. If it has lacked files, the command goes on with a new chain that has them."""
    from quorate.cli.jobs import chain_commands
    from quorate.cli.jobs.job_draft import draft_request
    from quorate.client.run_loop import run_until_complete

    if Mode.EACH in mode:
        return chain_commands.run_batch(words, options, results, output)
    where = destination(results.out)._replace(exit_code=results.exit_code)
    allowance = RunAllowance(options.budget, options.file, options.dir)

    def attempt(draft: Draft) -> int:
        reviewed = where._replace(review=partial(_review, draft, options, where))
        # The draft of a repeated attempt has only the rest of the budget.
        left = dataclasses.replace(options, budget=options.budget and draft.budget_micro)
        command = chain_commands.ChainCommand(draft, words, left, results.force, output)
        if Mode.HERE in mode:
            return command.run_here(reviewed, place)
        return command.run_at_providers(reviewed, allowance)

    with holding_notes():
        with chain_commands.explaining_saved_state(words):
            first = draft_in_mode(mode, options, words, output)
        announce_repeat = partial(render.note_field, "again")
        return run_until_complete(first, attempt, partial(draft_request, options), announce_repeat, allowance)


def _review(draft: Draft, options: JobOptions, where: Destination, record: RunRecord, parts: Sequence[Element]) -> None:
    """Raise RunAgain if the run lacked files, or if a WASI command failed without the files that its arguments name.

    Such files are not sent at first, because an argument may name the output of an earlier run. The program's random
    numbers depend on its files, so sending that output would make a repeated command give a different result.
    """
    from quorate.cli.jobs.named_files import list_module_inputs
    from quorate.client.drafting.unsent_files import RunAgain
    from quorate.execute.kinds import kind_of
    from quorate.model.job import INPUT_BYTES_MAX
    from quorate.model.runs.trap import RunStatus

    if options.input is None and options.array is None and draft.request and not any(draft.request.inputs):
        standard_input.refuse_unread("it came after the program had started without it")
    record.require_complete(draft.on_unsent)
    request = draft.request
    has_failed = any(part.status in (RunStatus.NONZERO_EXIT, RunStatus.UNREACHABLE) for part in parts)
    if not (request and has_failed and kind_of(draft.program).is_module and "files" in draft.program.given):
        return
    if where.exit_code or options.budget or options.array or options.anonymous or options.buy or options.resume:
        return
    if request.public or request.files or request.folders or request.data:
        return
    named = list_module_inputs(request.arguments)
    if named and len(draft.input) + sum(map(os.path.getsize, named)) < INPUT_BYTES_MAX:
        raise RunAgain(dataclasses.replace(request, files=named), f"{some(named)}, which its arguments name")


def draft_in_mode(mode: Mode, options: JobOptions, words: Sequence[str], output: OutputOptions) -> Draft:
    """Return the draft for a command that runs one program once and is not handled by a product's runner."""
    from quorate.cli.jobs.job_draft import draft_call, draft_of

    if mode & SPLITS:
        from quorate.cli.jobs.split_run import SplitCall

        return SplitCall(options, words).draft(output)
    if Mode.CONTRACT in mode:
        return draft_call(options, words)
    draft = draft_of(options, words)
    if job := options.resume:
        return with_client(lambda client: client.resumed(draft, job))
    return draft


def submit(
    *words: ProgramWords,
    options: JobOptions = NO_OPTIONS,
    batch_options: BatchOptions = NO_BATCH,
    here: Annotated[bool, Parameter(group=WHAT, help=SUBMIT_HERE_HELP)] = False,
    key: Key = "",
    output: OutputOptions = PLAIN,
) -> int:
    """Start a job like `run`, but do not wait for it. Its id is the last word printed."""
    from quorate.cli.jobs.mode_choice import choose_job_mode, forced_here, require_batch_mode

    is_chain = options.checkpoint_exit_code is not None
    if batch_options not in (NO_BATCH, BatchOptions(force=is_chain)):
        from quorate.cli.jobs.batch_submission import submit_batch

        require_batch_mode(Mode.SUBMIT, words, options, batch_options, here=here, key=key)
        return submit_batch(words, options, batch_options, output).report(output)
    if late := next((word for word in words if word in ("--each", "--each-row")), None):
        render.note(f"{late} goes to your program here; for a batch, put it before the program's name")
    # A job on the user's own node is stored, unlike a local run, so --key is allowed with --here.
    typed = list_typed(options, key="" if here and not is_chain else key)
    mode, runner = choose_job_mode(words, options, Mode.SUBMIT | Mode.HERE if here else Mode.SUBMIT, typed)
    if here:
        options = forced_here(options)
    if runner:
        return runner.submit(options, words, key, output)
    with holding_notes():
        if is_chain:
            from quorate.cli.jobs.chain_commands import ChainCommand, explaining_saved_state

            with explaining_saved_state(words):
                draft = draft_in_mode(mode, options, words, output)
            return ChainCommand(draft, words, options, batch_options.force, output).submit()
        draft = draft_in_mode(mode, options, words, output)
        return submit_draft(draft, options, key, output)


def submit_draft(draft: Draft, options: JobOptions, key: str, output: OutputOptions) -> int:
    async def work(client: Client) -> int:
        job, sent = await submitted(client, draft, key, output)
        if output.json:
            render.say_json(_job_as_data(job, sent) | client.sender_facts())
            return 0
        if sent.is_here and not draft.is_here:
            stays = "the job stays on your own node, and runs only while that is up; --away sends a job to providers"
            render.note_field("here", stays)
        render.note_field("next", f"quorate status {render.short(job)} --watch")
        render.say(job)
        return 0

    return with_chosen_sender(work, draft, options, output, key)


def _job_as_data(job: str, draft: Draft) -> dict[str, Any]:
    return {
        "job": job,
        "private": draft.private,
        **({"simulated": draft.tier.simulated} if draft.tier.simulated else {}),
        "proof": draft.proof.method,
        "replicas": draft.proof.replicas,
        "elements": draft.elements,
        "program": draft.program.digest.hex(),
        **(draft.origin.runtime_as_data() if draft.origin else {}),
    }


def quote(
    *words: ProgramWords,
    options: JobOptions = NO_OPTIONS,
    sources: RunSources = NO_SOURCE,
    colluders: str = "20%",
    details: bool = False,
    output: OutputOptions = PLAIN,
) -> int:
    """Show a job's price, who can read your data, and the odds of a wrong result, before you pay.

    Parameters
    ----------
    colluders
        The share of providers that you assume to collude against you, such as 20% or 0.2.
    details
        Also show the escrow, the providers, other choices, and what you still trust. --json always includes these.
    """
    from quorate.cli.jobs.mode_choice import choose_job_mode, require_batch_mode

    if sources != NO_SOURCE:
        from quorate.cli.jobs.batch_submission import quote_batch

        require_batch_mode(Mode.QUOTE, words, options, sources, details=details)
        return quote_batch(words, options, sources, per_mille(colluders), output)
    mode, runner = choose_job_mode(words, options, Mode.QUOTE, list_typed(options))
    if runner:
        return runner.quote(options, words, colluders, details, output)
    if Mode.SHARES_SPLIT in mode:
        from quorate.cli.jobs.split_run import SplitCall

        return SplitCall(options, words).quote_both(per_mille(colluders), details, output)
    share = per_mille(colluders)
    draft = draft_in_mode(mode, options, words, output)
    if options.checkpoint_exit_code is not None:
        from quorate.client.chains.rules import start_chain

        draft = start_chain(draft, options.checkpoint_exit_code)
    return with_chosen_sender(
        lambda client: print_quote_of(client, draft, share, details, output), draft, options, output, None
    )
