"""`quorate rerun`: runs the recipe of a bundle again, and compares the bytes."""

import dataclasses
import os
import sys
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Annotated, Any, Literal, NamedTuple

from cyclopts import App, Parameter

from quorate import errors
from quorate.api.error_codes import exit_code
from quorate.bundle import format as layout
from quorate.bundle.large_folder import locate_large_folder
from quorate.bundle.listing import is_request_file
from quorate.bundle.reader import open_bundle
from quorate.bundle.signatures import did_of_key, sign_outcome
from quorate.bundle.verify import BundleCheck, check_bundle
from quorate.bundle.writer import add_evidence, require_room
from quorate.cli import products
from quorate.cli.jobs.bundle_making import note_disclosed_key
from quorate.cli.jobs.job_draft import budget_of
from quorate.cli.jobs.live_log import LiveLog
from quorate.cli.jobs.progress import ending, follow, transient_display
from quorate.cli.jobs.run import submitted
from quorate.cli.jobs.run_summary import end_line, files_parts
from quorate.cli.options.global_options import PLAIN, OutputOptions
from quorate.cli.options.help_pages import ENDED, PAID, WORLD, epilogue
from quorate.cli.rerun_inputs import GivenInputs, InputOptions, gather_inputs
from quorate.cli.terminal import foreground, render
from quorate.client.client import Client
from quorate.client.local.local_run import arun_here
from quorate.client.results.array_elements import Element
from quorate.client.results.result_files import save_files
from quorate.files.file_formatting import some
from quorate.files.job_paths import name_of
from quorate.model.codec import encode
from quorate.model.trap import RunStatus
from quorate.publishing import packages
from quorate.publishing.checkouts import check_network_attempts, check_new_files
from quorate.publishing.differences import Difference, describe_numbers, find_differences
from quorate.publishing.large_copies import read_published_files
from quorate.publishing.needed_limits import check_memory, require_room_on_providers, require_space_for_results
from quorate.publishing.recipe_runs import RecipeRun, draft_run, require_bundle_terms, require_known_edition
from quorate.publishing.signing_key import load_signing_key, prepare_signing
from quorate.publishing.writing import describe_outcome, encode_receipt_file

DIFFERENCES_SHOWN = 3
LOG_LINES_SHOWN = 5
_OWN_ENDS = (RunStatus.SUCCESS, RunStatus.NONZERO_EXIT)
"""Any other end comes from a limit, which says nothing about the published result."""

app = App(
    name="rerun",
    help_epilogue=epilogue(
        "quorate rerun study.zip --sign\nquorate rerun study.zip --network\nquorate rerun study.zip --from .\n"
        "quorate rerun study.zip --seed 2\nquorate rerun study.zip --file visits.csv --opening study.opening\n"
        "quorate rerun study.zip --save-packages archive",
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
        *PAID,
        *ENDED,
        *WORLD,
        done="the rerun produced the same bytes",
    ),
)


@Parameter(name="*")
@dataclass(frozen=True, kw_only=True)
class RerunOptions:
    """Where the recipe runs, where its packages come from, and what is kept."""

    sign: bool = False
    """Add your signature to the bundle. It states the result that you got, even if that differs."""
    network: bool = False
    """Have providers rerun it and vote, as an encrypted job that you pay for. Their receipt is added to the bundle."""
    budget: int | None = None
    """With --network: the maximum to reserve for the job, in micro-credits (default: 100,000,000, which is 100
    credits)."""
    out: Path | None = None
    """Save the files of the rerun in this directory (default: save nothing)."""
    allow: tuple[Literal["carried-wheels", "less-memory"], ...] = ()
    """Accept a risk by name. carried-wheels: install the wheels that the author put into the bundle; their code runs
    before the script. less-memory: run even if this machine has less memory than the bundle requests."""
    save_packages: Path | None = None
    """Also copy the runtime and all packages into this directory, as an archive for reruns without a package index."""
    packages: Path | None = None
    """Take the runtime and all packages from this archive, and download nothing. You must trust whoever created it."""


class _Published(NamedTuple):
    """A checked bundle, read into memory without its large files."""

    path: Path
    report: BundleCheck
    run: RecipeRun
    result: Element
    recipe_sha256: str
    outcome_sha256: str


class _Rerun(NamedTuple):
    """`job` and `receipt_file` are empty for a run on this machine."""

    result: Element
    log: bytes
    job: str = ""
    receipt_file: bytes = b""


NO_INPUTS, NO_OPTIONS = InputOptions(), RerunOptions()


@app.default
@foreground.interrupt_on_termination()
def rerun(
    bundle: Annotated[Path, Parameter(help="The bundle, request or answer: a zip file, or its unpacked directory.")],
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
    if is_request_file(bundle):
        rerun_mock = partial(_rerun_bundle, options=options, inputs=inputs, output=output)
        return products.rerun_request_file(bundle, _list_given(options, inputs), inputs, output, rerun_mock)
    return _rerun_bundle(bundle, options, inputs, output)


def _rerun_bundle(bundle: Path, options: RerunOptions, inputs: InputOptions, output: OutputOptions) -> int:
    _refuse_contradictions(options, inputs)
    published = _read_bundle(bundle, options)

    def note(line: str) -> None:
        if not output.json:
            render.note_field("note", line)

    given = gather_inputs(published.run, inputs, locate_large_folder(bundle))
    if given.kept_large:
        note(f"these large inputs are not in the checkout, and come from the bundle: {some(given.kept_large)}")
    if given.kept:
        note(f"these packages are not in the checkout, and come from the bundle: {some(given.kept)}")
    if given.changed and (options.sign or options.network):
        said = (
            f"{render.printable(name_of(given.changed[0]))} differs from the file in the bundle, so this run cannot "
            "confirm the bundle"
        )
        raise errors.ContradictoryOptions(
            said, field="sign" if options.sign else "network", fix="omit --sign and --network"
        )
    facts = _prepare(given.run, options, output, note)
    again = _run_on_network(given.run, options, output) if options.network else _run_here(given.run, options.out)
    if not options.network:
        given.run.require_unchanged_inputs()
    if again.result.status not in _OWN_ENDS:
        said = f"nothing was compared, because the run ended with {again.result.status.replace('_', ' ')}"
        is_other = given.changed or inputs.seed is not None
        fix = (
            "create a new bundle with higher limits; a rerun keeps the limits of the bundle"
            if is_other
            else "try it on a machine with more memory and disk space"
        )
        if options.network:
            fix = "rerun it without --network; providers count the files that a script writes as memory"
        raise errors.JobFailed(said, field="rerun", fix=fix)
    if given.checkout and again.result.ok:
        results = [given.checkout.folder / name_of(path) for path in published.result.files]
        committed = [Path(os.path.realpath(path)) for path in (bundle, locate_large_folder(bundle), *results)]
        facts["unseen"] = unseen = check_new_files(given.checkout, given.run, again.result, committed)
        if unseen:
            note(
                f"the run did not see {some(unseen)} in a directory that it listed; --file supplies keys and "
                "credentials"
            )
    for line in check_network_attempts(published.result, again.result) if again.result.ok else ():
        note(line)
    differences = list(find_differences(published.result, again.result))
    saved = save_files(again.result.files, options.out) if options.out else []
    added = _add_evidence(published, again, options, is_same=not differences)
    if output.json:
        facts |= {"bundle": published.report.bundle, "same": not differences, "differences": differences}
        facts |= {"changed": given.changed, "added": added, "job": again.job, "log": again.log.decode(errors="replace")}
        render.say_json(facts | {"packages_not_in_checkout": given.kept, "large_not_in_checkout": given.kept_large})
    else:
        _print_comparison(differences, again, given, added)
        if saved:
            render.note_field("saved", "; ".join(files_parts(saved)))
    return exit_code(errors.RerunDiffers("")) if differences else 0


def _list_given(*groups: RerunOptions | InputOptions) -> list[str]:
    """Return the names of the options that differ from their defaults."""
    fields = ((field, getattr(group, field.name)) for group in groups for field in dataclasses.fields(group))
    return [field.name.strip("_").replace("_", "-") for field, value in fields if value != field.default]


def _refuse_contradictions(options: RerunOptions, inputs: InputOptions) -> None:
    for name, other, both, why in (
        ("sign", "seed", options.sign and inputs.seed is not None, "another seed makes it a different run"),
        ("network", "seed", options.network and inputs.seed is not None, "another seed makes it a different run"),
        ("sign", "from", options.sign and inputs.from_, "the files of a checkout may differ from the bundle's"),
        ("network", "from", options.network and inputs.from_, "the files of a checkout may differ from the bundle's"),
        (
            "sign",
            "network",
            options.sign and options.network,
            "you would sign a result that only the providers have computed",
        ),
    ):
        if both:
            raise errors.ContradictoryOptions(
                f"--{name} cannot be used with --{other}, because {why}", field=name, fix="pass only one of them"
            )
    if options.budget is not None and not options.network:
        raise errors.ContradictoryOptions(
            "--budget needs --network, because a rerun on this machine is free", field="budget", fix="omit --budget"
        )
    if options.packages and not options.packages.is_dir():
        fix = "pass the directory that --save-packages wrote"
        raise errors.InvalidField(f"{options.packages} is not a directory", field="packages", fix=fix)
    if options.out and os.path.lexists(options.out) and not options.out.is_dir():
        raise errors.InvalidField(f"{options.out} is not a directory", field="out", fix="pass --out a directory")


def _read_bundle(path: Path, options: RerunOptions) -> _Published:
    """Refuses whatever would stop the command after the run."""
    with open_bundle(path) as bundle:
        report = check_bundle(bundle)
        require_known_edition(bundle.recipe, report.signers)
        if options.network:
            require_room_on_providers(bundle.recipe, bundle.outcome)
        else:
            # A job on a network had all the memory of its providers, which says nothing about its need.
            is_exported = any(signer.action == "exported" for signer in report.signers)
            may_try = is_exported or "less-memory" in options.allow
            if warning := check_memory(bundle.recipe, bundle.outcome, may_try=may_try):
                render.note_field("note", warning)
            require_space_for_results(bundle.outcome, options.out)
        bundle.require_size_of_job()
        if (wheels := bundle.recipe.carried_wheels) and "carried-wheels" not in options.allow:
            names = render.printable(", ".join(wheel.file_name for wheel in wheels))
            said = f"nothing was run, because the bundle contains wheels that are in no package index: {names}"
            fix = "read their code in wheels/, because it runs before the script; then add --allow carried-wheels"
            raise errors.PolicyRefused(said, field="bundle", fix=fix)
        if options.network and bundle.recipe.withheld:
            said = "the bundle withholds files, and with --network the providers would read them"
            raise errors.ContradictoryOptions(said, field="network", fix="rerun it on this machine, with --sign")
        if options.sign or options.network:
            folder = layout.SIGNATURES if options.sign else layout.RECEIPTS
            require_room(len(bundle.signatures if options.sign else bundle.receipts), folder)
            if not os.access(path if path.is_dir() else path.resolve().parent, os.W_OK):
                raise errors.InvalidField(
                    f"{path} is not writable, so nothing can be added to the bundle",
                    field="bundle",
                    fix="rerun a writable copy of the bundle",
                )
        if options.sign:
            load_signing_key()
        copies = bundle.large_copies.items()
        large = {name.removeprefix(layout.INPUTS): copy for name, copy in copies if name.startswith(layout.INPUTS)}
        run = RecipeRun(bundle.recipe, bundle.read_inputs(), bundle.read_stdin(), bundle.read_wheels(), large)
        result = Element(0, RunStatus.SUCCESS.value, 0, bundle.read(layout.STDOUT), read_published_files(bundle))
        return _Published(path, report, run, result, bundle.recipe_sha256, bundle.outcome_sha256)


def _prepare(
    run: RecipeRun, options: RerunOptions, output: OutputOptions, note: Callable[[str], None]
) -> dict[str, Any]:
    async def work() -> dict[str, Any]:
        if not options.network:
            await packages.prepare_runtime(run.recipe, options.packages, note)
        await packages.prepare_packages(run, options.packages, note)
        if options.save_packages is None:
            return {}
        count, size_bytes = await packages.save_archive(run, options.save_packages)
        if not output.json:
            saved = f"{options.save_packages} has {render.plural(count, 'file')} ({render.file_size(size_bytes)})"
            render.note_field("archive", f"{saved}; rerun from it with --packages")
        return {"archive": {"path": str(options.save_packages), "files": count, "bytes": size_bytes}}

    return foreground.run(work)


def _run_here(run: RecipeRun, out: Path | None) -> _Rerun:
    is_watched = sys.stderr.isatty()
    if is_watched:
        render.note_field("running", "in a jail on this machine")
    note = (lambda line: render.note_field("note", line)) if is_watched else (lambda line: None)
    ran = foreground.run(lambda: arun_here(draft_run(run), note=note, destination=out))
    return _Rerun(ran.elements[0], ran.logs[0])


def _run_on_network(run: RecipeRun, options: RerunOptions, output: OutputOptions) -> _Rerun:
    draft = dataclasses.replace(draft_run(run, on_network=True, budget_micro=budget_of(options.budget)), name="rerun")

    async def work(client: Client) -> _Rerun:
        job, _ = await submitted(client, draft, "", output)
        run.require_unchanged_inputs()
        shown = transient_display(sys.stderr)
        view = await follow(client, job, shown, settled=True, log=LiveLog((), shown.note))
        if error := ending(view):
            raise error
        if not output.json:
            render.note_field("done", end_line(view, ()))
        (result,) = (await client.result(job)).elements()
        original = await client.team.open_job(job, require_bundle_terms)
        receipt_file = encode_receipt_file(encode(await client.receipt(job)), original, result)
        return _Rerun(result, b"" if result.ok else await client.logs(job), job, receipt_file)

    return foreground.with_client(work)


def _add_evidence(published: _Published, again: _Rerun, options: RerunOptions, *, is_same: bool) -> str:
    """Return what was added: `signature`, `receipt` or nothing."""
    path, report = published.path, published.report
    if options.network and is_same:
        try:
            add_evidence(path, report.bundle, layout.RECEIPTS, again.receipt_file)
        except errors.QuorateError as fault:
            fault.message = f"the providers got the same bytes, but their receipt was not added: {fault.message}"
            fault.fix = f"{fault.fix}; run quorate receipt {again.job[:12]} --bundle FILE to save the paid run".lstrip(
                "; "
            )
            raise
        if published.run.recipe.large_inputs:
            note_disclosed_key()
        return "receipt"
    if not options.sign:
        return ""
    if published.run.recipe.withheld and not is_same:
        # A statement has the names and digests of the outputs, and nobody has checked what those reveal.
        render.note_field(
            "note", "nothing is signed, because a statement about your outputs could reveal withheld data"
        )
        return ""
    key = load_signing_key()
    if any((one.did, one.action, one.agrees) == (did_of_key(key), "reran", True) for one in report.signers) and is_same:
        return ""
    outcome = describe_outcome(again.result)
    stored = published.outcome_sha256 if is_same else ""
    signature = sign_outcome(published.recipe_sha256, outcome, prepare_signing(key, "reran"), stored)
    add_evidence(path, report.bundle, layout.SIGNATURES, signature)
    return "signature"


def _print_comparison(differences: list[Difference], again: _Rerun, given: GivenInputs, added: str) -> None:
    if given.changed:
        names = [name_of(path) for path in given.changed]
        more = f" and {len(names) - 5:,} more" if names[5:] else ""
        _say("changed", f"{', '.join(names[:5])}{more}")
    if not differences:
        suffix = {"signature": "; your signature is added", "receipt": "; the providers' receipt is added"}
        files = f" and {render.plural(len(again.result.files), 'file')}" if again.result.files else ""
        _say("same", f"output{files}{suffix.get(added, '')}")
        return
    for difference in differences[:DIFFERENCES_SHOWN]:
        _say("differs", difference.summary)
        if difference is differences[0] and difference.first is not None and difference.again is not None:
            _say("  bundle", difference.first)
            _say("  rerun", difference.again)
        if difference.numbers:
            _say("", describe_numbers(difference.numbers))
    if others := differences[DIFFERENCES_SHOWN:]:
        _say("differs", f"{render.plural(len(others), 'more output')}; --json lists all, and --out DIR saves them")
    for line in () if again.result.ok else again.log.decode(errors="replace").splitlines()[-LOG_LINES_SHOWN:]:
        render.note_field("log", line[:200])
    if added:
        _say("signed", "your statement that you got a different result is added")
    if again.job:
        render.note_field("note", f"no receipt is added; quorate receipt {again.job[:8]} --bundle FILE saves this run")


def _say(name: str, text: str) -> None:
    render.say(f"{name:<{render.NOTE_NAMES}} {render.printable(text)}")
