"""Makes a bundle from the files that were passed to a job, for WebAssembly and for requests to a data owner.

A project's bundle holds only the files that its run read (`project_bundles.py`), but is also written here.

    maker = BundleMaker(path, withheld, progress)    # rejects an unusable path before anything runs
    first = maker.run_first(request, runner)         # freezes the recipe, and runs until no file is missing
    made = maker.publish(first)                      # runs the recipe again, compares, signs and writes
"""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import os
import re
import shlex
import time
from collections.abc import Callable, Collection, Coroutine, Iterable, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple, TypeVar

import msgspec

from quorate import errors
from quorate.bundle.job_values import build_input
from quorate.bundle.large_folder import locate_large_folder
from quorate.bundle.signatures import did_of_key
from quorate.bundle.verify import BundleCheck
from quorate.client.draft import Draft
from quorate.client.drafting.input_sources import is_contract
from quorate.client.drafting.request_to_job import builder_of
from quorate.client.local.local_run import (
    RanHere,
    arun_here,
    core_here,
    pack_for_this_machine,
    runnable_here,
    unwatched,
)
from quorate.client.local.machine_limits import with_machine_limits
from quorate.client.local.missing_file_reruns import RunAllowance
from quorate.client.local.places import HERE, Place, Watch
from quorate.client.records.clock_and_seed_check import has_drawn_secrets
from quorate.client.records.run_record_check import RunRecord
from quorate.client.results.array_elements import Element
from quorate.client.results.tree_entries import describe_lost
from quorate.client.run_loop import run_until_complete
from quorate.client.wall_clock import now_ms
from quorate.execute.waiting import run_blocking
from quorate.files.job_paths import name_of
from quorate.model.demands import KNOWN_SEED
from quorate.model.serialization.codec import encode
from quorate.model.units import MIB, Millis
from quorate.publishing.carried_sources import carry_sources, restore_sources
from quorate.publishing.differences import Difference, find_differences
from quorate.publishing.large_copies import (
    describe_large_inputs,
    draft_large_folder,
    require_space_beside,
    stamp_local_files,
)
from quorate.publishing.needed_limits import choose_limits
from quorate.publishing.open_editions import warn_of_open_edition
from quorate.publishing.packages import carry_own_wheels, list_carried_packages
from quorate.publishing.private_data import withholding
from quorate.publishing.private_data.decisions import Consent, Decisions
from quorate.publishing.private_data.derived_outputs import require_none_withheld
from quorate.publishing.private_data.disclosure import (
    JOB_DATA,
    UNNAMED,
    NamedInputs,
    PublicFile,
    list_given,
    remember_consent,
    require_consent,
)
from quorate.publishing.private_data.found_code import FoundCode
from quorate.publishing.private_data.secret_settings import list_arguments, require_no_secret_arguments
from quorate.publishing.progress import Progress
from quorate.publishing.project_view import find_sources, is_users_file
from quorate.publishing.recipe_runs import JobParts, RecipeRun, draft_run, read_run, require_bundle_terms
from quorate.publishing.signing_key import load_signing_key, prepare_signing
from quorate.publishing.writing import (
    NO_ADDITIONS,
    FormatAdditions,
    publish,
    read_voted_run,
    require_free_place,
    require_publishable_run,
)
from quorate.scripts.job_files import placed
from quorate.scripts.languages.table import INTERPRETER
from quorate.scripts.request import RunRequest
from quorate.scripts.steps.job_step import is_plain_command, is_step, require_program, split_command
from quorate.scripts.steps.private_packages import refuse_in_bundle, refuse_unknown_in_bundle
from quorate.scripts.steps.unsupported_programs import refuse_licensed_file
from quorate.verify.methods import OWN

if TYPE_CHECKING:
    from quorate.client.client import Client

_Done = TypeVar("_Done")
_IDLE_MAKE = re.compile(rb"(?m)^make(\[\d+\])?: ('.*' is up to date|Nothing to be done for '.*')\.$")


class FirstRun(NamedTuple):
    """A run of the final `recipe` in which no input file was missing. It may have failed."""

    draft: Draft
    ran: RanHere
    elapsed_ms: int
    recipe: RecipeRun


@dataclasses.dataclass(frozen=True, kw_only=True)
class MadeBundle:
    """A bundle that was written.

    Attributes:
        path: The zip file.
        signer: The author's `did:key`, which readers pass to `verify_bundle`.
        report: What `verify_bundle` tells a reader. `report.bundle` is the id of the bundle.
        stdout: The standard output of the script.
        opening: The file with the salts of the withheld files, if there are any. Keep it private.
        large_folder: The directory of large files, if there are any. Publish it beside the zip.
        notes: What you should know about the run, such as a changed version or a file that was added.
        public: The names of the inputs and outputs that readers get.
        private: The names of those that are withheld.
        changed: The files that have become public and the results that differ since the last bundle, or None if there
            was none.
        derived: The public outputs that derive from withheld files. The printed output is called "stdout".
        differences: For each result that really differs from the file that your own run has left, how it differs.
        plain_differences: The same for the plain run, with the files that only one run wrote. `report.plain_run` says
            whether it was made and has succeeded.
    """

    path: Path
    signer: str
    report: BundleCheck
    stdout: bytes
    opening: Path | None = None
    large_folder: Path | None = None
    notes: tuple[str, ...] = ()
    public: tuple[str, ...] = ()
    private: tuple[str, ...] = ()
    changed: tuple[str, ...] | None = None
    derived: tuple[str, ...] = ()
    differences: Mapping[str, str] = dataclasses.field(default_factory=dict)
    plain_differences: Mapping[str, str] = dataclasses.field(default_factory=dict)


class LocalRunner:
    """Drafts and starts the first run. A command overrides these steps, to add its options and to show the output.

    `out` is the directory for the result files. `ask` asks the user a yes/no question, if there is a terminal.
    `offer` asks one that needs no answer, and returns None if it gets none.
    """

    ask: Callable[[str], bool] | None = None
    offer: Callable[[str], bool | None] | None = None

    def __init__(self, progress: Progress, out: Path | None = None) -> None:
        self.progress = progress
        self.out = out

    def draft(self, request: RunRequest, budget_micro: int | None = None) -> Draft:
        """Return the job draft for the request. A local run ignores the budget."""
        return builder_of(request).proof(OWN.method).build()

    def announce(self, draft: Draft) -> None:
        """Report which interpreters and packages the job has."""
        for label, line in draft.lanes.packing.summary if draft.lanes else ():
            self.progress(label, line)

    def follow(self, work: Callable[[Watch], Coroutine[Any, Any, _Done]]) -> _Done:
        """Run `work` to completion. It gets a callback, to which it passes the script's output so far."""
        return run_blocking(work(unwatched))

    def announce_repeat(self, why: str) -> None:
        """Report why the last run is discarded and will be repeated."""
        self.progress("again", why)


class BundleMaker:
    """Makes one bundle at `path`. Of the `withheld` input files and directories, it has only salted digests."""

    def __init__(self, path: Path, withheld: Sequence[str], progress: Progress) -> None:
        """Load the signing key, and raise a UserError if no bundle can be written at `path`."""
        self._path = path
        self._withheld = withheld
        self._progress = progress
        self._key = load_signing_key()
        self._salts: dict[str, str] = {}
        require_free_place(path, self._key)
        restore_sources(path)

    def run_first(self, request: RunRequest, runner: LocalRunner) -> FirstRun:
        """Run the script, adding missing input files and repeating until none is missing.

        The caller closes the run, which removes its large results. Raises a UserError, a JobError or a WorldError.
        """
        request = self._add_withheld_files(request)
        first = runner.draft(request)

        def attempt(given: Draft) -> FirstRun:
            draft, recipe = self._fix_recipe(pack_for_this_machine(given))
            self.review_recipe(recipe)
            self.review_found(list_found_data(recipe, draft, request))
            if given is first:
                warn_of_open_edition(recipe.recipe, self._progress)
            draft = with_machine_limits(draft, runner.out)
            began = time.monotonic()
            runner.announce(draft)
            ran = runner.follow(partial(arun_here, draft, None, destination=runner.out))
            elapsed_ms = int(1000 * (time.monotonic() - began))
            with contextlib.ExitStack() as on_error:
                on_error.callback(ran.close)
                self.review_result(ran.elements[0])
                RunRecord(draft.origin, ran.elements).require_complete(given.on_unsent)
                on_error.pop_all()
            return FirstRun(draft, ran, elapsed_ms, recipe)

        allowance = RunAllowance(None, request.files, request.folders)
        return run_until_complete(first, attempt, runner.draft, runner.announce_repeat, allowance)

    def review_recipe(self, run: RecipeRun) -> None:
        """Let a subclass reject a recipe before it runs."""

    def review_found(self, files: Sequence[PublicFile]) -> None:
        """Get the user's consent for the data files of a recipe that no option covers. Raises PolicyRefused."""
        require_consent(files, Consent(can_withhold=False))

    def review_result(self, result: Element) -> None:
        """Let a subclass reject a result before missing files or packages are added for another attempt."""

    def publish(self, first: FirstRun) -> MadeBundle:
        """Run the recipe as a reader will, and write the bundle if the result equals the successful `first` run."""
        run = first.recipe
        (result,) = first.ran.elements
        require_no_losses(first.draft, first.ran)
        run.require_unchanged_inputs()
        withholding.require_no_copies(run, result.written, result.files)
        _require_rebuilt_targets(result)
        self._progress("again", "running it a second time, to check that it produces the same bytes")
        run = run.with_limits(choose_limits(run.recipe.limits, first.draft.limits, first.ran, first.elapsed_ms))
        run = self._confirm(run, result, first.draft.limits.memory_bytes)
        withheld = {file.path: run.files[file.path] for file in run.recipe.withheld}
        run = run_blocking(carry_sources(run, withheld, self._progress))
        return self._write(run, result, first.draft)

    def _write(
        self,
        run: RecipeRun,
        result: Element,
        draft: Draft,
        additions: FormatAdditions = NO_ADDITIONS,
        place: Place = HERE,
    ) -> MadeBundle:
        complete = run_blocking(carry_own_wheels(run, draft.dependencies))
        opening = withholding.opening_beside(self._path) if run.recipe.withheld or additions.output_salts else None
        require_free_place(self._path, self._key)
        if opening:
            complete, seeds = withholding.withhold_seeds(complete, self._salts)
            withholding.write_opening(opening, self._salts, seeds)
        signing = prepare_signing(self._key, "made", is_on_cluster=bool(place.cluster))
        with draft_large_folder(self._path) as large_folder:
            check = publish(large_folder, complete, result, signing, additions=additions)
        return _describe_bundle(self._path, check, did_of_key(self._key), result, opening)

    def _add_withheld_files(self, request: RunRequest) -> RunRequest:
        """Add the withheld files that the request does not name."""
        named = {placed(name)[0] for name in (*request.files, *request.folders)}
        unnamed = [name for name in self._withheld if os.path.exists(name) and placed(name)[0] not in named]
        return dataclasses.replace(
            request,
            files=(*request.files, *(name for name in unnamed if not os.path.isdir(name))),
            folders=(*request.folders, *filter(os.path.isdir, unnamed)),
        )

    def _fix_recipe(self, draft: Draft) -> tuple[Draft, RecipeRun]:
        """Give the draft the clock of the bundle, and return it with its recipe.

        The recipe still has the default limits, which `publish` may raise but never lowers. Raises a UserError.
        """
        require_bundle_terms(draft)
        refuse_in_bundle(draft.origin.private_packages if draft.origin else ())
        draft = dataclasses.replace(runnable_here(draft), choices=(), started_ms=Millis(now_ms()))
        large = stamp_local_files(draft.local_files)
        require_space_beside(self._path, sum(file.size_bytes for file in large.values()))
        run = read_run(JobParts(core_here(draft), draft.module, draft.input), describe_large_inputs(large))
        run = dataclasses.replace(run, large=large)
        paths = self._find_withheld_paths(draft, run)
        if paths:
            self._salts = withholding.choose_salts(withholding.opening_beside(self._path), paths)
        run = withholding.withhold(run, {path: self._salts[path] for path in paths})
        for own in (self._path, locate_large_folder(self._path)):
            if _list_inputs_below(run, {placed(own)[0]}):  # Otherwise each bundle would contain all earlier ones.
                fix = "remove the old bundle, or write the new one outside the directories that you send"
                raise errors.InvalidField(
                    f"the bundle file {own} would be an input of its own run", field="bundle", fix=fix
                )
        require_publishable_run(run)
        given = build_input(run.recipe, run.files, run.stdin, run.recipe.clock_ms)
        return dataclasses.replace(draft, input=encode(given)), run

    def _confirm(self, run: RecipeRun, first: Element, first_memory_bytes: int) -> RecipeRun:
        """Repeat the run under its recorded limits, and return it with the limits that were enough.

        Raises RerunDiffers unless it gives the bytes of the `first` run.
        """
        while True:
            difference, is_ok = self._compare_run(run, first)
            if difference is None:
                return run
            if is_ok or not (more := self._add_memory(run, first_memory_bytes)):
                break
            run = more
        limits = run.recipe.limits
        if limits.memory_bytes != first_memory_bytes:
            self._progress("again", "that run differed; checking whether its lower memory limit is the cause")
            control = run.with_limits(msgspec.structs.replace(limits, memory_bytes=first_memory_bytes))
            remaining, _ = self._compare_run(control, first)
            if remaining is None:
                raise describe_difference(difference, limits.memory_bytes)
        raise describe_difference(difference)

    def _compare_run(self, run: RecipeRun, first: Element) -> tuple[Difference | None, bool]:
        """Run the recipe, and return its first difference from the `first` run, if any, and whether it succeeded."""
        with contextlib.closing(run_blocking(arun_here(draft_run(run), destination=self._path.parent))) as ran:
            run.require_unchanged_inputs()
            return next(find_differences(first, ran.elements[0]), None), ran.elements[0].ok

    def _add_memory(self, run: RecipeRun, first_memory_bytes: int) -> RecipeRun | None:
        """Return the run with twice the memory limit, up to that of the first run, or None if it has reached that.

        The measured limit may be too low: memory use is only sampled, and a program may reserve more than it uses.
        """
        memory_bytes = run.recipe.limits.memory_bytes
        if memory_bytes >= first_memory_bytes:
            return None
        more_bytes = min(first_memory_bytes, 2 * memory_bytes)
        message = f"that run failed with {memory_bytes // MIB:,} MiB of memory"
        self._progress("again", f"{message}, so the next one gets {more_bytes // MIB:,} MiB")
        return run.with_limits(msgspec.structs.replace(run.recipe.limits, memory_bytes=more_bytes))

    def _find_withheld_paths(self, draft: Draft, run: RecipeRun) -> list[str]:
        assert draft.origin is not None
        paths: list[str] = []
        for name in self._withheld:
            # A file that is named twice, such as by its absolute path and by the script, is withheld in both places.
            tops = {draft.origin.job.path_of(name), placed(name)[0]}
            found = _list_inputs_below(run, tops)
            if not found:
                fix = "pass --withhold a file or directory under the name that the script uses for it"
                raise errors.InvalidField(f"the run has no input {name} to withhold", field="withhold", fix=fix)
            if large := next((path for path in found if path in run.large), ""):
                raise withholding.describe_large_file(large, locate_large_folder(self._path))
            paths += found
        return paths


def list_found_data(run: RecipeRun, draft: Draft, request: RunRequest) -> list[PublicFile]:
    """Return the public data files of a run that was not observed, except those that the `request` names."""
    assert draft.origin is not None
    public = list(filter(is_users_file, withholding.list_public_inputs(run)))
    sources = find_sources(public, draft.origin, request)
    named = NamedInputs((*list_given(request), os.fspath(placed(request.program)[1])), run.files)
    return _select_data(run, (path for path in public if not named.covers(path, sources.get(path))), UNNAMED)


def _select_data(run: RecipeRun, paths: Iterable[str], reason: str) -> list[PublicFile]:
    code = FoundCode(run.recipe)
    heads = {path: next(run.large[path].read_blocks(), b"") if path in run.large else run.files[path] for path in paths}
    data = ((name_of(path), head) for path, head in heads.items() if code.may_be_data(path, head))
    files = (PublicFile(name, Path(name), head, False, reason) for name, head in data)
    return [file for file in files if file.is_found_data]


def require_script(program: str | Path, arguments: Sequence[str], *, is_other_kind: bool = False) -> None:
    """Raise InvalidField if no bundle can hold the program, or if the caller sets `is_other_kind`."""
    refuse_licensed_file(str(program))
    is_known = is_step(program, arguments) or is_plain_command(program, arguments)
    if not (is_known or is_other_kind):
        if re.match(r"\w+=", str(program)):
            fix = f"write --env {shlex.quote(str(program))} before the program"
            raise errors.InvalidField("the command begins with a variable", field="bundle", fix=fix)
        named = arguments[0] if arguments and INTERPRETER.fullmatch(str(program)) else program
        if not os.path.lexists(named) and Path(named).suffix:
            raise errors.UnreadableFile(f"{named} does not exist", field="program", fix="check the name of the script")
    if is_other_kind or not is_known or is_contract(Path(program)):
        message = "a project or a bundle can contain only scripts, notebooks and commands, not other kinds of program"
        plain = "run it without --bundle, --save, --seeds, --on and --slurm; --each runs it for many files"
        is_compiled = Path(program).suffix.lower() in (".c", ".cc", ".cpp", ".cxx", ".f", ".f90", ".f95", ".for")
        fix = "write the commands that compile and start it into run.sh, and pass that; a job has gcc, g++ and gfortran"
        raise errors.InvalidField(message, field="bundle", fix=fix if is_compiled else plain)


def require_typed_programs(words: Sequence[str], then: Sequence[str]) -> None:
    """Raise a UserError if a program named on the command line is not on this machine.

    The programs of a saved command are not checked, because they may exist only inside the job.
    """
    if words:
        require_program(words[0], words[1:], is_first=True)
    for command in then:
        require_program(*split_command(command), is_first=False)


def require_no_losses(draft: Draft, ran: RanHere) -> None:
    """Raise InvalidField if the run has left what no result can contain, unless the user has accepted that."""
    if lost := RunRecord(draft.origin, ran.elements).list_unaccepted_losses():
        raise describe_lost(lost)


def require_result(result: Element) -> None:
    """Raise InvalidField if a rerun would have nothing to confirm."""
    _require_rebuilt_targets(result)
    if not (result.files or result.written.strip()):
        message = (
            "no bundle was written, because the run printed nothing and wrote no file, so a rerun would confirm nothing"
        )
        fix = "let the script print its result to the standard output, or save it in a file"
        raise errors.InvalidField(message, field="bundle", fix=fix)


def _require_rebuilt_targets(result: Element) -> None:
    if _IDLE_MAKE.search(result.written) and not result.files:
        message = "no bundle was written, because make rebuilt nothing, so a rerun would confirm nothing"
        raise errors.InvalidField(message, field="bundle", fix="rebuild all targets with make -B")


async def export_job(
    client: Client, job: str, path: Path, consent: Consent, allow: Collection[str], progress: Progress
) -> MadeBundle:
    """Write the bundle of a job that providers have run and voted on. Raises a UserError or a WorldError.

    Each data file needs the user's `consent`, because the job's options have only sent it to the providers.
    """
    key = load_signing_key()
    require_free_place(path, key, job)
    with draft_large_folder(path) as large_folder:
        voted = await read_voted_run(client, job, large_folder)
        require_none_withheld(map(name_of, (*(file.path for file in voted.run.recipe.inputs), *voted.result.files)))
        require_no_secret_arguments(list_arguments(voted.run.recipe), allow, "the bundle", voted.run.recipe.variables)
        if has_drawn_secrets(voted.result) and KNOWN_SEED not in allow:
            _require_seed_consent(consent)
        found = _select_data(voted.run, filter(is_users_file, withholding.list_public_inputs(voted.run)), JOB_DATA)
        origin = client.origin_of(job)
        if origin and origin.private_packages is not None:
            refuse_in_bundle(origin.private_packages)
        else:  # a job of a colleague or an earlier release, or a copy
            refuse_unknown_in_bundle(list_carried_packages(voted.run))
        if origin and origin.folder == os.getcwdb():
            require_consent(found, consent)
            remember_consent(found, consent, progress)
        else:  # The answers of this directory are about other files.
            require_consent(found, consent._replace(decisions=Decisions()))
        warn_of_open_edition(voted.run.recipe, progress)
        run = await carry_sources(voted.run, {}, progress)
        signing = prepare_signing(key, "exported")
        # Large results are fetched through this event loop, so the writing must not block it.
        report = await asyncio.to_thread(publish, large_folder, run, voted.result, signing, voted.receipt_file)
    return _describe_bundle(path, report, did_of_key(key), voted.result, None)


def _require_seed_consent(consent: Consent) -> None:
    """Raise PolicyRefused unless the user agrees to publish a seed from which a key in use elsewhere may derive."""
    message = "the job drew secret random numbers, and every reader could compute them from the seed in the bundle"
    if not (consent.ask and consent.ask(f"{message.capitalize()}. Publish it?")):
        way = "if no key, token or salt of this job is in use, "
        fix = errors.Fix(way, consent.advise(errors.Options(allow=[KNOWN_SEED])))
        raise errors.PolicyRefused(message, field="bundle", fix=fix)


def _describe_bundle(path: Path, report: BundleCheck, signer: str, result: Element, opening: Path | None) -> MadeBundle:
    large_folder = locate_large_folder(path) if report.large_files else None
    return MadeBundle(
        path=path, signer=signer, report=report, stdout=result.written, opening=opening, large_folder=large_folder
    )


def quote_difference(difference: Difference) -> str:
    """Return where two runs differ, with both lines if they are text."""
    if difference.first is None:
        return difference.summary
    return f"{difference.summary}: {difference.first!r} and {difference.again!r}"


def describe_difference(difference: Difference, lower_memory_bytes: int = 0) -> errors.RerunDiffers:
    """Return the error for a second run that differs from the first.

    Pass `lower_memory_bytes`, the second run's memory limit, only if a control run showed that it is the cause.
    """
    message = f"no bundle was written, because in a second run {quote_difference(difference)}"
    fix = "find what makes that output vary; if it is the order of threads or processes, sort it or use one core"
    if lower_memory_bytes:
        shown = "the result changed each time that the memory limit did"
        fix = f"{shown}, so add --memory-mib {lower_memory_bytes // MIB} or more to give all runs the same"
    return errors.RerunDiffers(message, field="bundle", fix=fix)


def _list_inputs_below(run: RecipeRun, tops: Collection[str]) -> list[str]:
    return [file.path for file in run.recipe.inputs if any(f"{file.path}/".startswith(f"{top}/") for top in tops)]
