"""Runs the recipe of a bundle again, and compares the bytes. `quorate.rerun_bundle` and `quorate rerun` call this."""

from __future__ import annotations

import contextlib
import dataclasses
import os
import random
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Literal, NamedTuple, TypeAlias

import msgspec

from quorate import errors
from quorate.bundle import format as layout
from quorate.bundle.archives import find_bundle
from quorate.bundle.format import NativeRuntime, RunOutcome
from quorate.bundle.job_values import build_result_tree
from quorate.bundle.large_folder import locate_large_folder
from quorate.bundle.reader import open_bundle
from quorate.bundle.signatures import did_of_key, sign_outcome
from quorate.bundle.verify import BundleCheck, check_bundle
from quorate.bundle.writer import add_evidence, require_room
from quorate.client.local.local_run import arun_here, build_task
from quorate.client.local.places import HERE, Place
from quorate.client.results.array_elements import Element
from quorate.client.results.large_files import ResultFiles, list_contents
from quorate.client.results.result_files import SavedFile, save_files
from quorate.client.results.run_entries import list_entries
from quorate.client.wall_clock import now_ms
from quorate.errors import InvalidField
from quorate.execute.native import step_chain
from quorate.execute.native.package_builds import BuildNote
from quorate.execute.sandbox.backend import MACHINE, TRACER, VARIABLE, choose_own_backend
from quorate.execute.trees.result_trees import ResultTree, read_result_tree
from quorate.execute.waiting import run_blocking
from quorate.files.file_formatting import file_size, plural, printable, some
from quorate.files.job_paths import name_of
from quorate.files.project_files import LOCK_FILE, SAVED_COMMAND_FILE
from quorate.files.user_notes import ImportantNote, WaitingNote
from quorate.model.runs.step_array import ARRAY_FILE, StepArray
from quorate.model.runs.trap import RunStatus
from quorate.publishing import packages
from quorate.publishing.differences import Difference, find_differences
from quorate.publishing.large_copies import read_published_files
from quorate.publishing.needed_limits import check_memory, require_space_for_results
from quorate.publishing.processors import describe_doubt, measure_instructions, name_used_sandbox
from quorate.publishing.progress import Progress
from quorate.publishing.recipe_runs import RecipeRun, draft_run, require_known_edition
from quorate.publishing.reruns import first_use
from quorate.publishing.reruns.checkouts import check_network_attempts, check_new_files, matches_placeholder
from quorate.publishing.reruns.rerun_inputs import GivenInputs, ReaderInputs, gather_inputs
from quorate.publishing.reruns.rerun_report import RerunFacts, render_report, require_report_place, save_report
from quorate.publishing.reruns.seed_effect import SeedEffect, judge_seed
from quorate.publishing.signing_key import load_signing_key, prepare_signing
from quorate.publishing.writing import describe_outcome

DISCLOSED_KEY = (
    "the receipt discloses the key of the large inputs, so with the zip alone a member of your network can fetch "
    "them from your node, until you remove them: quorate data list"
)
_NORMAL_EXITS = (RunStatus.SUCCESS, RunStatus.NONZERO_EXIT)
"""The statuses of a script that exited by itself. Any other means that a limit stopped it, which proves nothing."""

_DOUBT_OF_TRACER = (
    f"the tracer answers a few rare system calls unlike the usual sandbox. "
    f"To decide, use a machine with user namespaces, or set {VARIABLE}={MACHINE}"
)

Evidence: TypeAlias = Literal["", "signature", "receipt"]
Risk: TypeAlias = Literal["carried-wheels", "less-memory", "weak-sandbox"]


class RerunEnd(NamedTuple):
    """How the run ended. `job` and `receipt_file` are empty for a run on this machine."""

    result: Element
    log: bytes
    job: str = ""
    receipt_file: bytes = b""


class RerunChoices(NamedTuple):
    """The options of a rerun: where the recipe runs, where its packages come from, and what is kept.

    `network` is a function that runs a recipe on providers. On a remote host, `keep_signature` receives the signature,
    and the bundle is not changed. `report` is the path for the report page. `quorate.rerun_bundle` explains the rest.
    """

    sign: bool = False
    network: Callable[[RecipeRun, RunOutcome], RerunEnd] | None = None
    out: Path | None = None
    allow: tuple[Risk, ...] = ()
    save_packages: Path | None = None
    packages: Path | None = None
    sample: int | None = None
    keep_signature: Callable[[bytes], object] | None = None
    report: Path | None = None
    place: Place = HERE


class PackageArchive(NamedTuple):
    """The directory into which a rerun has copied the runtime and the packages."""

    path: Path
    file_count: int
    size_bytes: int


@dataclass(frozen=True, kw_only=True)
class RerunResult:
    """The comparison of a rerun with its bundle. It is true only if all bytes are the same.

    Attributes:
        bundle: The id of the bundle.
        differences: One for each output that differs. Each has a `summary`, and the `path` of a file.
        changed: The inputs that were not those of the bundle.
        stdout: The standard output of the rerun.
        log: Its standard error.
        ok: Whether the script ended with exit code 0.
        files: The names of the files that it wrote.
        saved: The files that were saved in `out`.
        added: What was added to the bundle: "signature", "receipt" or "".
        job: The id of the job, if providers ran it.
        archive: The directory that `save_packages` has filled.
        unseen: With a checkout: its files that the run did not see in a directory that it listed.
        packages_not_in_checkout: The author's own packages that came from the bundle instead.
        large_not_in_checkout: The large inputs that came from the bundle instead.
        unconfirmed_sources: The packages whose sources came from the bundle, and were not confirmed by their origins.
        inconclusive: If the results differ: why this machine's processor or sandbox may be the cause, or "".
        sandbox: The back end that ran a native script here: "namespaces", "tracer" or "virtual-machine".
        elements: The number of elements in the bundle's array, or 0.
        sample: If only some elements were rerun and compared: their directories. No later step has run then.
        seed: If you passed a seed: its `value`, its `use` ("drawn", "unseen" or "original"), and a `caution` to show.
        notes: What you should know about the rerun.
        report: What `verify_bundle` says about the bundle. Look at its `failed` processes even if all is the same.
    """

    bundle: str
    differences: tuple[Difference, ...]
    changed: tuple[str, ...]
    stdout: bytes
    log: bytes
    ok: bool
    files: tuple[str, ...]
    saved: tuple[SavedFile, ...]
    added: Evidence
    job: str
    archive: PackageArchive | None
    unseen: tuple[str, ...] | None
    packages_not_in_checkout: tuple[str, ...]
    large_not_in_checkout: tuple[str, ...]
    unconfirmed_sources: tuple[str, ...] = ()
    inconclusive: str = ""
    sandbox: str = ""
    elements: int = 0
    sample: tuple[str, ...] = ()
    seed: SeedEffect | None = None
    notes: tuple[str, ...] = ()
    report: BundleCheck

    @property
    def same(self) -> bool:
        """Whether the exit code, the standard output and all files have the bytes that the bundle records."""
        return not self.differences

    def __bool__(self) -> bool:
        return self.same


class _Published(NamedTuple):
    """A checked bundle, read into memory without its large files. `result` lacks the withheld outputs."""

    path: Path
    report: BundleCheck
    run: RecipeRun
    result: Element
    outcome: RunOutcome
    recipe_sha256: str
    outcome_sha256: str


@contextlib.contextmanager
def take_bundle(path: Path, progress: Progress, *, sign: bool, network: bool) -> Iterator[Path]:
    """Yield the bundle at or inside `path`. Raises a UserError if `sign` or `network` would modify only a copy."""
    with find_bundle(path) as found:
        is_copy = bool(found.inner) and not path.is_dir()
        if is_copy and (sign or network):
            option = "sign" if sign else "network"
            why = printable(f"--{option} cannot add to {found.inner}, because that is inside {path}")
            raise errors.ContradictoryOptions(why, field=option, fix="unpack the archive, and pass the bundle itself")
        if found.inner:
            progress("note", ImportantNote(printable(f"only the bundle {found.inner} in {path} is rerun")))
        try:
            yield found.path
        except errors.QuorateError as error:
            if is_copy:  # Name the archive in the error, not the temporary directory.
                top = str(found.path).removesuffix(found.inner)
                error.field, error.message, error.fix = (
                    text.replace(top, f"{path}/") for text in (error.field, error.message, error.fix)
                )
            raise


def rerun(path: Path, options: RerunChoices, inputs: ReaderInputs, progress: Progress) -> RerunResult:
    """Check the bundle, run its recipe, compare the results, and add the evidence that `options` ask for."""
    _refuse_contradictions(options, inputs)
    with take_bundle(path, progress, sign=options.sign, network=bool(options.network)) as bundle:
        published = _read_bundle(bundle, options, progress)
        if options.report:
            require_report_place(options.report, published.report.bundle, bundle)
        is_native_here = _runs_natively_here(published, options)
        if is_native_here and not options.place.cluster:
            _announce_sandbox(options, progress)
        elif options.place.cluster and not is_native_here:
            raise errors.ContradictoryOptions("Slurm runs only native scripts", field="slurm", fix="omit --slurm")
        return _run_and_compare(published, options, inputs, progress)


def _runs_natively_here(published: _Published, options: RerunChoices) -> bool:
    return isinstance(published.run.recipe.runtime, NativeRuntime) and not options.network


def _run_and_compare(
    published: _Published, options: RerunChoices, inputs: ReaderInputs, progress: Progress
) -> RerunResult:
    given = _gather_inputs(published, options, inputs, progress)
    array = find_array(given.run)
    if array and array.seeds and inputs.seed is not None:
        raise errors.ContradictoryOptions(
            "each element of the bundle has its own seed", field="seed", fix="omit --seed"
        )
    sample: tuple[str, ...] = ()
    if options.sample is not None:
        published, given, sample = _restrict_to_sample(published, given, options.sample)
    archive = run_blocking(_prepare(given.run, options, progress))
    facts = RerunFacts(
        bundle=published.report,
        started_ms=now_ms(),
        changed=tuple(given.changed),
        given_seed=inputs.seed,
        elements=len(array.values) if array else 0,
        sample=sample,
        has_checkout=bool(inputs.checkout),
        has_archive=bool(options.packages),
        is_on_network=bool(options.network),
        is_on_cluster=bool(options.place.cluster),
        unconfirmed_sources=tuple(one.package for one in packages.list_unconfirmed_sources(given.run)),
    )
    again, unseen, facts = _run_to_exit(published, given, options, facts, progress)
    differences = tuple(find_differences(published.result, again.result, withheld=given.withheld_outputs))
    is_same = not differences
    may_doubt = differences and _runs_natively_here(published, options) and not facts.is_other_run
    doubt = _explain_inconclusive(published, options.place) if may_doubt else ""
    if doubt and options.sign:
        progress("note", ImportantNote("nothing is signed, because this rerun is inconclusive"))
    seed = None if inputs.seed is None else judge_seed(inputs.seed, published.run, again.result, is_same=is_same)
    try:
        saved = save_files(list_entries(again.result), options.out) if options.out else []
        added: Evidence = "" if doubt else _add_evidence(published, again, options, progress, is_same=is_same)
    finally:
        facts = facts._replace(result=again.result, differences=differences, inconclusive=doubt, seed=seed)
        _write_report(facts, options, progress)
    return RerunResult(
        bundle=published.report.bundle,
        differences=differences,
        changed=facts.changed,
        stdout=again.result.written,
        log=again.log,
        ok=again.result.ok,
        files=tuple(map(name_of, again.result.files)),
        saved=tuple(saved),
        added=added,
        inconclusive=doubt,
        sandbox=facts.sandbox,
        elements=facts.elements,
        sample=sample,
        seed=seed,
        job=again.job,
        archive=archive,
        unseen=unseen,
        packages_not_in_checkout=tuple(given.kept),
        large_not_in_checkout=tuple(given.kept_large),
        unconfirmed_sources=facts.unconfirmed_sources,
        report=published.report,
    )


def _run_to_exit(
    published: _Published, given: GivenInputs, options: RerunChoices, facts: RerunFacts, progress: Progress
) -> tuple[RerunEnd, tuple[str, ...] | None, RerunFacts]:
    """Run the recipe, and return its result, the checkout's files that it did not see, and the updated `facts`.

    Raises if the run cannot be compared. The report then gives a generic reason, because the error may name paths.
    """
    started_s = time.monotonic()
    stop = "the job ended without a result"
    try:
        network = options.network
        again = network(given.run, published.outcome) if network else _run_here(given.run, options, progress)
        sandbox = name_used_sandbox(options.place) if _runs_natively_here(published, options) else ""
        facts = facts._replace(elapsed_s=time.monotonic() - started_s, sandbox=sandbox, job=again.job, log=again.log)
        stop = f"the run ended with {again.result.status.replace('_', ' ')}"
        _require_normal_exit(again.result, options, is_other_run=facts.is_other_run)
        stop = "the script looked for a file or a network address that the bundle does not provide"
        unseen = _check_checkout(published, given, again.result, options, progress)
        if again.result.ok:
            recipe = published.run.recipe
            unrecorded = dataclasses.replace(published.result, record=b"")  # Its record has only the tree.
            for line in check_network_attempts(recipe, unrecorded, again.result, is_changed=facts.is_other_run):
                progress("note", ImportantNote(line) if facts.is_other_run else line)
    except (errors.JobError, errors.UnsentFiles):
        _write_report(facts._replace(elapsed_s=time.monotonic() - started_s, stop=stop), options, progress)
        raise
    return again, unseen, facts


def _write_report(facts: RerunFacts, options: RerunChoices, progress: Progress) -> None:
    if options.report:
        save_report(options.report, facts.bundle.bundle, render_report(facts))
        if not options.keep_signature:  # On a remote host, the page is not yet at the reader's path.
            progress("report", printable(str(options.report)))


def _restrict_to_sample(
    published: _Published, given: GivenInputs, count: int
) -> tuple[_Published, GivenInputs, tuple[str, ...]]:
    """Restrict the results and inputs to `count` random elements. Also return those elements' directories."""
    run, folders = draw_sample(given.run, count)
    tops = tuple(f"{folder}/" for folder in folders)
    files = {path: one for path, one in list_contents(published.result.files).items() if path.startswith(tops)}
    withheld = {path: one for path, one in given.withheld_outputs.items() if path.startswith(tops)}
    tree = read_result_tree(published.result.record)
    executables, empty = (
        tuple(path for path in one if path.startswith(tops)) for one in (tree.executables, tree.folders)
    )
    links = {path: target for path, target in tree.links.items() if path.startswith(tops)}
    record = ResultTree(executables, folders=empty, links=links).encode_entry()
    result = Element(0, RunStatus.SUCCESS.value, 0, b"", ResultFiles(files), record)
    return published._replace(result=result), given._replace(run=run, withheld_outputs=withheld), folders


def _announce_sandbox(options: RerunChoices, progress: Progress) -> None:
    """Report the use of an unusual sandbox. Raises PolicyRefused if it needs the reader's consent and lacks it."""
    backend = choose_own_backend()
    if backend.is_unconfined and "weak-sandbox" not in options.allow:
        text = f"nothing was run: {backend.reason}, and without Landlock a malicious script could reach your files"
        fix = f"read its code, and add --allow weak-sandbox; or set {VARIABLE}={MACHINE}"
        raise errors.PolicyRefused(text, field="sandbox", fix=fix)
    if backend.reason:
        progress("sandbox", ImportantNote(backend.describe()))


def _explain_inconclusive(published: _Published, place: Place) -> str:
    report = published.outcome.report
    recorded = report.instructions if report else None
    try:
        own = run_blocking(measure_instructions(place))
    except errors.WorldError as error:
        return error.message
    doubt = describe_doubt(own, recorded or None, published.report.signers, place)
    return doubt or (_DOUBT_OF_TRACER if name_used_sandbox(place) == TRACER else "")


def _refuse_contradictions(options: RerunChoices, inputs: ReaderInputs) -> None:
    for name, other, both, why in (
        ("sign", "seed", options.sign and inputs.seed is not None, "another seed makes it a different run"),
        ("network", "seed", options.network and inputs.seed is not None, "another seed makes it a different run"),
        ("sign", "sample", options.sign and options.sample, "a signature speaks of all results"),
        ("network", "sample", options.network and options.sample, "a receipt speaks of all results"),
        ("sign", "from", options.sign and inputs.checkout, "the files of a checkout may differ from the bundle's"),
        (
            "network",
            "from",
            options.network and inputs.checkout,
            "the files of a checkout may differ from the bundle's",
        ),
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
    if options.packages and not options.packages.is_dir():
        fix = "pass the directory that --save-packages wrote"
        raise errors.InvalidField(f"{options.packages} is not a directory", field="packages", fix=fix)
    if options.out and os.path.lexists(options.out) and not options.out.is_dir():
        raise errors.InvalidField(f"{options.out} is not a directory", field="out", fix="pass --out a directory")


def _read_bundle(path: Path, options: RerunChoices, progress: Progress) -> _Published:
    """Check and read the bundle. Raise now for any problem that would otherwise show only after the run."""
    with open_bundle(path) as bundle:
        report = check_bundle(bundle)
        require_known_edition(bundle.recipe, report.signers)
        if not options.network:
            # A bundle exported from a job has its providers' whole memory as its limit, so only warn.
            is_exported = any(signer.action == "exported" for signer in report.signers)
            may_try = is_exported or "less-memory" in options.allow
            if not options.place.cluster and (warning := check_memory(bundle.recipe, bundle.outcome, may_try=may_try)):
                progress("note", ImportantNote(warning))
            require_space_for_results(bundle.outcome, options.out)
        bundle.require_size_of_job()
        if (wheels := bundle.recipe.carried_wheels) and "carried-wheels" not in options.allow:
            names = printable(", ".join(wheel.file_name for wheel in wheels))
            text = f"nothing was run, because the bundle contains wheels that are in no package index: {names}"
            fix = "read their code in wheels/, because it runs before the script; then add --allow carried-wheels"
            raise errors.PolicyRefused(text, field="bundle", fix=fix)
        if options.network and (bundle.recipe.withheld or bundle.outcome.withheld):
            text = "the bundle withholds files, and with --network the providers would read them"
            raise errors.ContradictoryOptions(text, field="network", fix="rerun it on this machine, with --sign")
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
        run = RecipeRun(
            bundle.recipe, bundle.read_inputs(), bundle.read_stdin(), bundle.read_wheels(), large, bundle.read_sources()
        )
        record = build_result_tree(bundle.outcome.tree).encode_entry()
        printed = bundle.read(layout.STDOUT)
        result = Element(0, RunStatus.SUCCESS.value, 0, printed, read_published_files(bundle), record)
        return _Published(path, report, run, result, bundle.outcome, bundle.recipe_sha256, bundle.outcome_sha256)


def _gather_inputs(
    published: _Published, options: RerunChoices, inputs: ReaderInputs, progress: Progress
) -> GivenInputs:
    """Return the run with the reader's own files. Raises if changed inputs are combined with --sign or --network."""
    given = gather_inputs(published.run, published.outcome, inputs, locate_large_folder(published.path))
    for what, kept in (("large inputs", given.kept_large), ("packages", given.kept)):
        if kept:
            progress("note", f"these {what} are not in the checkout, and come from the bundle: {some(kept)}")
    if checkout := given.checkout:
        # A placeholder is an input without content, which the author's run did not read. This run may need it.
        kept_files = (file for file in published.report.placeholders if file.path not in given.changed)
        if names := [
            name_of(one.path) for one in kept_files if given.changed or not matches_placeholder(checkout, one)
        ]:
            text = f"these placeholders come from the bundle, and have no content: {some(names)}"
            progress("note", ImportantNote(f"{text}; if the script needs one of your files, add --file NAME=PATH"))
    if given.changed and (options.sign or options.network):
        name = printable(name_of(given.changed[0]))
        text = f"{name} differs from the file in the bundle, so this run cannot confirm the bundle"
        raise errors.ContradictoryOptions(
            text, field="sign" if options.sign else "network", fix="omit --sign and --network"
        )
    return given


async def _prepare(run: RecipeRun, options: RerunChoices, progress: Progress) -> PackageArchive | None:
    """Get the runtime and the packages of the recipe, and copy them into an archive if the reader asks for one."""
    if options.network:
        await packages.prepare_packages(run, options.packages, partial(progress, "note"))
    else:
        await first_use.prepare_here(run, options.packages, progress)
    if options.save_packages is None:
        return None
    count, size_bytes = await packages.save_archive(run, options.save_packages)
    saved = f"{options.save_packages} has {plural(count, 'file')} ({file_size(size_bytes)})"
    progress("archive", f"{saved}; rerun from it with --packages")
    return PackageArchive(options.save_packages, count, size_bytes)


def _run_here(run: RecipeRun, options: RerunChoices, progress: Progress) -> RerunEnd:
    progress("running", WaitingNote("in a jail on this machine"))

    def note(line: str) -> None:
        progress(
            "note", line if isinstance(line, BuildNote) or choose_own_backend().name == MACHINE else WaitingNote(line)
        )

    ran = run_blocking(arun_here(draft_run(run), place=options.place, note=note, destination=options.out))
    run.require_unchanged_inputs()
    return RerunEnd(ran.elements[0], ran.logs[0])


def _require_normal_exit(result: Element, options: RerunChoices, *, is_other_run: bool) -> None:
    """Raise JobFailed if a limit has ended the run."""
    if result.status in _NORMAL_EXITS:
        return
    if options.network:
        fix = "rerun it without --network; providers count the files that a script writes as memory"
    elif is_other_run:
        fix = "create a new bundle with higher limits; a rerun keeps the limits of the bundle"
    else:
        fix = "try it on a machine with more memory and disk space"
    text = f"nothing was compared, because the run ended with {result.status.replace('_', ' ')}"
    raise errors.JobFailed(text, field="rerun", fix=fix)


def _check_checkout(
    published: _Published, given: GivenInputs, result: Element, options: RerunChoices, progress: Progress
) -> tuple[str, ...] | None:
    """Raise if the run has looked for a file that only the checkout has. Return the files hidden from its listings."""
    if not (given.checkout and result.ok):
        return None
    results = [given.checkout.folder / name_of(file.path) for file in published.outcome.files]
    results += [given.checkout.folder / name for name in (SAVED_COMMAND_FILE, LOCK_FILE)]  # No step sees these.
    own = (published.path, locate_large_folder(published.path), *results, *filter(None, [options.report]))
    unseen = check_new_files(given.checkout, given.run, result, [Path(os.path.realpath(path)) for path in own])
    if unseen:
        text = f"the run did not see {some(unseen)} in a directory that it listed"
        progress("note", f"{text}; --file supplies keys and credentials")
    return tuple(unseen)


def _add_evidence(
    published: _Published, again: RerunEnd, options: RerunChoices, progress: Progress, *, is_same: bool
) -> Evidence:
    """Add the reader's signature or the providers' receipt, if asked, and return which it was."""
    path = published.path
    report = published.report
    if options.network and is_same:
        try:
            add_evidence(path, report.bundle, layout.RECEIPTS, again.receipt_file)
        except errors.QuorateError as error:
            error.message = f"the providers got the same bytes, but their receipt was not added: {error.message}"
            error.extend_fix(f"run quorate receipt {again.job[:12]} --bundle FILE to save the paid run")
            raise
        if published.run.recipe.large_inputs:
            progress("note", ImportantNote(DISCLOSED_KEY))
        return "receipt"
    if not options.sign:
        return ""
    if (published.run.recipe.withheld or published.outcome.withheld) and not is_same:
        # The signed statement would list the names and digests of the outputs, which nobody has checked for leaks.
        text = "nothing is signed, because a statement about your outputs could reveal withheld data"
        progress("note", ImportantNote(text))
        return ""
    key = load_signing_key()
    if any((one.did, one.action, one.agrees) == (did_of_key(key), "reran", True) for one in report.signers) and is_same:
        return ""
    # If the results match, reuse the published outcome, which has only salted digests of the withheld outputs.
    outcome = published.outcome if is_same else describe_outcome(again.result)
    stored = published.outcome_sha256 if is_same else ""
    signing = prepare_signing(key, "reran", is_on_cluster=bool(options.place.cluster))
    signature = sign_outcome(published.recipe_sha256, outcome, signing, stored)
    if options.keep_signature:
        options.keep_signature(signature)
        return ""
    add_evidence(path, report.bundle, layout.SIGNATURES, signature)
    return "signature"


def find_array(run: RecipeRun) -> StepArray | None:
    """Return the run's *array*, if any: the seeds or inputs for which its first step repeats. Raises InvalidField."""
    may_have_one = ARRAY_FILE in run.files and isinstance(run.recipe.runtime, NativeRuntime)
    return step_chain.find_array(build_task(draft_run(run))) if may_have_one else None


def draw_sample(run: RecipeRun, count: int) -> tuple[RecipeRun, tuple[str, ...]]:
    """Return a run of `count` random elements of the array, and their directories. Raises InvalidField.

    The author must not be able to predict the sample. No element's input depends on the other elements.
    """
    array = find_array(run)
    if array is None or not isinstance(run.recipe.runtime, NativeRuntime):
        raise InvalidField(
            "the bundle was made without --seeds, --each or --each-row", field="sample", fix="omit --sample"
        )
    if not 1 <= count <= len(array.values):
        limit = f"1 to {len(array.values):,}"
        raise InvalidField(f"{count} elements cannot be drawn", field="sample", limit=limit, fix="pass such a number")
    drawn = sorted(random.SystemRandom().sample(range(len(array.values)), count))
    sample = StepArray(
        seeds=tuple(array.seeds[index] for index in drawn if array.seeds),
        inputs=tuple(array.inputs[index] for index in drawn if array.inputs),
        rows=tuple(array.rows[index] for index in drawn if array.rows),
    )
    settings = run.recipe.runtime.settings
    first, *later = settings.steps
    # A step never sees the times of the other steps' scripts, so drop those with the later steps.
    others = {step.path for step in later} - {first.path}
    times = tuple(one for one in settings.file_times if one.path not in others)
    run = run.with_native_settings(steps=(first,), file_times=times)
    # Like in the job, an element has the first one's seed and clock unless it has its own.
    starts = [run.with_starts(run.starts[index : index + 1] or run.starts).starts[0] for index in drawn]
    run = run.with_starts(starts)
    return dataclasses.replace(run, files={**run.files, ARRAY_FILE: msgspec.json.encode(sample)}), sample.folders
