"""`quorate rerun`: runs the recipe of a bundle again, and compares the bytes."""

import dataclasses
import sys
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Annotated, Any

from cyclopts import App, Parameter

from quorate import errors
from quorate.api.error_codes import exit_code
from quorate.bundle.format import WITHHELD_STDOUT, RunOutcome
from quorate.bundle.listing import is_request_file
from quorate.bundle.report import list_remarks
from quorate.cli import products
from quorate.cli.jobs.run_summary import end_line, files_parts
from quorate.cli.options.bundle_options import InputOptions, RerunOptions
from quorate.cli.options.global_options import PLAIN, OutputOptions
from quorate.cli.options.help_pages import JOB_END_ERRORS, PAYMENT_ERRORS, SYSTEM_ERRORS, epilogue
from quorate.cli.terminal import foreground, render
from quorate.cli.terminal.publishing_notes import print_progress
from quorate.client.local.places import HERE, Place
from quorate.client.results.result_files import describe_dangling
from quorate.files.file_formatting import some
from quorate.files.job_paths import name_of
from quorate.model.serialization.codec import encode
from quorate.publishing.differences import describe_numbers
from quorate.publishing.recipe_runs import RecipeRun, draft_run, require_bundle_terms
from quorate.publishing.reruns import rerunning
from quorate.publishing.reruns.rerun_inputs import ReaderInputs
from quorate.publishing.reruns.rerunning import RerunChoices, RerunEnd, RerunResult

DIFFERENCES_SHOWN = 3
LOG_LINES_SHOWN = 5
REPORT_FIELDS = (
    "failed",
    "placeholders",
    "earlier_results",
    "unprobed",
    "copies",
    "builds",
    "substitutes",
    "changed_versions",
    "warnings",
    "plain_run",
)

app = App(
    name="rerun",
    help_epilogue=epilogue(
        "quorate rerun study.zip --sign\nquorate rerun study.zip --report rerun.html\n"
        "quorate rerun study.zip --network\nquorate rerun study.zip --from .\n"
        "quorate rerun study.zip --seed 2\nquorate rerun study.zip --file visits.csv --opening study.opening\n"
        "quorate rerun study.zip --save-packages archive\nquorate rerun sims.zip --sample 10 --on lab-server",
        errors.RerunDiffers,
        errors.BadBundle,
        errors.OtherVersion,
        errors.MissingPackage,
        errors.UnreadableFile,
        errors.UnsentFiles,
        errors.WrongKey,
        errors.PolicyRefused,
        errors.ContradictoryOptions,
        errors.UnsupportedMachine,
        *PAYMENT_ERRORS,
        *JOB_END_ERRORS,
        *SYSTEM_ERRORS,
        done="the rerun produced the same bytes",
    ),
)


NO_INPUTS, NO_OPTIONS = InputOptions(), RerunOptions()


@app.default
@foreground.interrupt_on_termination()
def rerun(
    bundle: Annotated[Path, Parameter(help="The bundle, request or answer: a zip or a directory that is or has one.")],
    /,
    *,
    options: RerunOptions = NO_OPTIONS,
    inputs: InputOptions = NO_INPUTS,
    output: OutputOptions = PLAIN,
) -> int:
    """Run a published bundle again, and compare the results.

    The script gets the same packages, clock and random numbers as in the original run, and its outputs are compared
    byte for byte. It runs in a jail without network access. `quorate verify` lists its code, so that you can read it
    first.
    """
    progress = print_progress(is_json=output.json)
    with rerunning.take_bundle(bundle, progress, sign=options.sign, network=options.network) as path:
        if options.on or options.slurm is not None:
            from quorate.cli.hosts.starting import start_rerun  # imported late, to keep local reruns fast

            if is_request_file(path):
                raise errors.ContradictoryOptions("only a bundle can be rerun elsewhere", fix="omit --on and --slurm")
            return start_rerun(path, bundle, options, inputs, output)
        if not is_request_file(path):
            return rerun_and_print(path, options, inputs, output)
        if options.report:
            message = "--report describes only a bundle, and this is a request or an answer"
            raise errors.ContradictoryOptions(message, field="report", fix="omit --report")
        # A request has a bundle of its script's run on mock data.
        rerun_mock = partial(rerun_and_print, options=options, inputs=inputs, output=output)
        return products.rerun_request_file(path, _list_given(options, inputs), inputs, output, rerun_mock)


def rerun_and_print(
    bundle: Path,
    options: RerunOptions,
    inputs: InputOptions,
    output: OutputOptions,
    keep_signature: Callable[[bytes], object] | None = None,
    place: Place = HERE,
) -> int:
    if options.budget is not None and not options.network:
        raise errors.ContradictoryOptions(
            "--budget needs --network, because a rerun on this machine is free", field="budget", fix="omit --budget"
        )
    choices = RerunChoices(
        sign=options.sign,
        network=partial(_run_on_network, budget=options.budget, output=output) if options.network else None,
        out=options.out,
        allow=options.allow,
        save_packages=options.save_packages,
        packages=options.packages,
        sample=options.sample,
        keep_signature=keep_signature,
        report=options.report,
        place=place,
    )
    given = ReaderInputs(
        checkout=inputs.from_, seed=inputs.seed, files=inputs.file, stdin=inputs.input, opening=inputs.opening
    )
    result = rerunning.rerun(bundle, choices, given, print_progress(is_json=output.json))
    if output.json:
        render.say_json(_describe_as_json(result))
    else:
        _print_comparison(result)
        if result.seed and result.seed.caution:
            _say("seed", result.seed.caution)
        for name, text in list_remarks(result.report):
            _say(name, text)
        if result.saved:
            render.note_field("saved", "; ".join(files_parts(result.saved)))
    if not result.same:
        return exit_code(errors.RerunDiffers(""))
    is_hosted = keep_signature is not None  # the user's machine checks the links when it saves them
    if is_hosted or not (dangling := describe_dangling(result.saved)):
        return 0
    if output.json:
        return exit_code(dangling)
    raise dangling


def _list_given(*groups: RerunOptions | InputOptions) -> list[str]:
    """Return the names of the options that differ from their defaults."""
    fields = ((field, getattr(group, field.name)) for group in groups for field in dataclasses.fields(group))
    return [field.name.strip("_").replace("_", "-") for field, value in fields if value != field.default]


def _run_on_network(run: RecipeRun, outcome: RunOutcome, budget: int | None, output: OutputOptions) -> RerunEnd:
    """Have providers run the recipe and vote. The imports are deferred to keep local reruns fast."""
    from quorate.cli.jobs.job_draft import budget_of
    from quorate.cli.jobs.live_log import LiveLog
    from quorate.cli.jobs.progress import ending, follow, transient_display
    from quorate.cli.jobs.quote import fitted_soon
    from quorate.cli.jobs.submission import submitted
    from quorate.client.client import Client
    from quorate.client.draft import Draft
    from quorate.publishing.needed_limits import require_room_on_providers
    from quorate.publishing.writing import encode_receipt_file

    draft = dataclasses.replace(draft_run(run, on_network=True, budget_micro=budget_of(budget)), name="rerun")

    async def work(client: Client) -> RerunEnd:
        async def fit() -> Draft:
            return (await fitted_soon(client, draft)).draft

        await require_room_on_providers(run.recipe, outcome, fit)
        job, _ = await submitted(client, draft, "", output)
        run.require_unchanged_inputs()
        shown = transient_display(sys.stderr)
        view = await follow(client, job, shown, settled=True, log=LiveLog((), shown.note))
        if error := ending(view):
            raise error
        if not output.json:
            render.note_field("done", end_line(view, ()))
        (result,) = (await client.result(job)).read_runs()
        original = await client.team.open_job(job, require_bundle_terms)
        receipt_file = encode_receipt_file(encode(await client.receipt(job)), original, result)
        return RerunEnd(result, b"" if result.ok else await client.logs(job), job, receipt_file)

    return foreground.with_client(work)


def _describe_as_json(result: RerunResult) -> dict[str, Any]:
    facts: dict[str, Any] = {}
    if archive := result.archive:
        facts["archive"] = {"path": str(archive.path), "files": archive.file_count, "bytes": archive.size_bytes}
    if result.elements:
        facts |= {"elements": result.elements, "sample": result.sample}
    if result.seed:
        facts["seed"] = result.seed
    if result.unconfirmed_sources:
        facts["unconfirmed_sources"] = result.unconfirmed_sources
    if result.unseen is not None:
        facts["unseen"] = result.unseen
    return facts | {
        "bundle": result.bundle,
        "same": result.same,
        "differences": result.differences,
        "inconclusive": result.inconclusive,
        "sandbox": result.sandbox,
        "changed": result.changed,
        "added": result.added,
        "job": result.job,
        "log": result.log.decode(errors="replace"),
        "packages_not_in_checkout": result.packages_not_in_checkout,
        "large_not_in_checkout": result.large_not_in_checkout,
        "withheld_outputs": [file.path for file in result.report.outputs if file.is_withheld],
        "author_log_bytes": result.report.log_bytes,
        **{name: getattr(result.report, name) for name in REPORT_FIELDS},
    }


def _print_comparison(result: RerunResult) -> None:
    differences = result.differences
    if result.changed:
        names = [name_of(path) for path in result.changed]
        more = f" and {len(names) - 5:,} more" if names[5:] else ""
        _say("changed", f"{', '.join(names[:5])}{more}")
    if result.sample:
        drawn = some([folder.partition("/")[2] for folder in result.sample], 20)
        _say("sample", f"{len(result.sample):,} of {result.elements:,} elements ({drawn}); the rest is NOT CHECKED")
        if not differences:
            _say("same", f"{render.plural(len(result.files), 'file')} of that sample")
            return
    if not differences:
        suffix = {"signature": "; your signature is added", "receipt": "; the providers' receipt is added"}
        files = f" and {render.plural(len(result.files), 'file')}" if result.files else ""
        if withheld := sum(file.is_withheld for file in result.report.outputs if file.path != WITHHELD_STDOUT):
            files += f" ({withheld:,} withheld)"
        files += f", with all {result.elements:,} elements" if result.elements else ""
        _say("same", f"output{files}{suffix.get(result.added, '')}")
        return
    if result.inconclusive:
        _say("unclear", f"this rerun is inconclusive: {result.inconclusive}")
    for difference in differences[:DIFFERENCES_SHOWN]:
        _say("differs", difference.summary)
        if difference is differences[0] and difference.first is not None and difference.again is not None:
            _say("  bundle", difference.first)
            _say("  rerun", difference.again)
        if difference.numbers:
            _say("", describe_numbers(difference.numbers))
    if others := differences[DIFFERENCES_SHOWN:]:
        _say("differs", f"{render.plural(len(others), 'more output')}; --json lists all, and --out DIR saves them")
    for line in () if result.ok else result.log.decode(errors="replace").splitlines()[-LOG_LINES_SHOWN:]:
        render.note_field("log", line[:200])
    if result.added:
        _say("signed", "your statement that you got a different result is added")
    if result.job:
        render.note_field("note", f"no receipt is added; quorate receipt {result.job[:8]} --bundle FILE saves this run")


def _say(name: str, text: str) -> None:
    render.say(f"{name:<{render.NOTE_NAMES}} {render.printable(text)}")
