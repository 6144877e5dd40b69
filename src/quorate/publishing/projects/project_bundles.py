"""Makes the bundle of a project run. It holds the files that the steps have read, and nothing else.

maker = ProjectBundleMaker(path, consent, progress)               # rejects an unusable path before anything runs
with open_project(request, maker.extend(request, choices), runner) as project:
    made, run = maker.publish_run(project, project.run())         # asks for consent, confirms, signs and writes
"""

from __future__ import annotations

import contextlib
import dataclasses
import os
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from functools import cache
from pathlib import Path
from typing import NamedTuple

from msgspec import UNSET, msgpack
from msgspec.structs import replace

from quorate import errors
from quorate.bundle import format as layout
from quorate.bundle.code_files import is_code
from quorate.bundle.format import FailedProcess, RecipeStart, RunReport
from quorate.bundle.large_folder import locate_large_folder
from quorate.bundle.reader import open_bundle
from quorate.bundle.startup_code import read_start
from quorate.bundle.verify import REPEATED_READINGS
from quorate.client.draft import Draft
from quorate.client.local.local_run import core_here
from quorate.client.local.machine_limits import count_slots
from quorate.client.local.run_errors import error_of
from quorate.client.records.clock_and_seed_check import describe_known_seed
from quorate.client.records.run_record_check import RunRecord
from quorate.client.results.result_files import describe_unreplaced
from quorate.crypto.digests import digest
from quorate.execute.native.edition_starter import settings_of
from quorate.execute.native.engine import NativeScripts
from quorate.execute.native.local_files import require_unchanged
from quorate.execute.native.step_chain import JobTree, find_array, list_outputs, with_tree
from quorate.execute.sandbox.backend import TRACER
from quorate.execute.waiting import run_blocking
from quorate.files.file_formatting import some
from quorate.files.job_paths import name_of
from quorate.files.project_files import SAVED_COMMAND_FILE
from quorate.files.user_notes import ImportantNote, ReaderNote
from quorate.model.demands import KNOWN_SEED
from quorate.model.runs.large_files import LocalFile
from quorate.model.runs.trap import RunStatus
from quorate.model.runs.workspace import RunInput
from quorate.model.serialization.codec import encode
from quorate.model.units import MIB
from quorate.publishing.carried_sources import carry_sources
from quorate.publishing.citation import CITATION_FILE, read_citation
from quorate.publishing.differences import find_differences
from quorate.publishing.large_copies import describe_large_inputs, require_space_beside, stamp_local_files
from quorate.publishing.making import (
    BundleMaker,
    LocalRunner,
    MadeBundle,
    describe_difference,
    quote_difference,
    require_no_losses,
    require_result,
)
from quorate.publishing.needed_limits import choose_limits
from quorate.publishing.notebooks import strip_outputs
from quorate.publishing.open_editions import warn_of_open_edition
from quorate.publishing.private_data.decisions import Consent, save_disclosed
from quorate.publishing.private_data.disclosure import ONLY_NAME, PublicFile, require_consent
from quorate.publishing.private_data.withholding import require_no_secret_settings, withhold
from quorate.publishing.processors import name_used_sandbox, recall_instructions
from quorate.publishing.progress import Progress
from quorate.publishing.project_record import LastBundle, ProjectRecord
from quorate.publishing.project_view import INLINE_ROOM_BYTES, is_users_file, list_parents
from quorate.publishing.projects import plain_runs
from quorate.publishing.projects.array_checks import list_warnings
from quorate.publishing.projects.author_results import compare_results, report_differences, warn_of_last_digits
from quorate.publishing.projects.bundle_contents import BundleContents
from quorate.publishing.projects.confirmation import Mismatch, StepChecker, Verdict
from quorate.publishing.projects.known_differences import recall_differences
from quorate.publishing.projects.missed_lookups import list_missed_lookups
from quorate.publishing.projects.probes import assume_absent, list_old_results
from quorate.publishing.projects.project_results import ProjectRun, save_results
from quorate.publishing.projects.project_runs import Project, ProjectChoices, open_project
from quorate.publishing.projects.step_starts import (
    COMMON_SEED,
    has_drawn_numbers,
    has_used_start,
    list_starts,
    record_starts,
    without_readings,
)
from quorate.publishing.recipe_runs import JobParts, RecipeRun, read_run
from quorate.publishing.version_changes import list_version_changes
from quorate.publishing.writing import FormatAdditions, require_acceptable_recipe
from quorate.scripts.job_files import placed
from quorate.scripts.request import RunRequest
from quorate.scripts.steps.private_packages import refuse_in_bundle

PLACEHOLDER_BYTES_MAX = 4 * MIB
"""A *placeholder* replaces a file of which the run checked only the name or the size. Placeholders are filled with
zeros to their real size, unless their total exceeds this. Then all are empty."""


class _Candidate(NamedTuple):
    tree: JobTree
    placeholders: frozenset[str] = frozenset()  # the files whose content is replaced by zeros or by nothing


class _Attempt(NamedTuple):
    """The result of checking a run on the files of a candidate."""

    run: ProjectRun
    candidate: _Candidate
    recipe: RecipeRun
    verdict: Verdict
    has_own_starts: bool = True  # otherwise the recipe has other seeds or clocks than the run


class _Refutation(NamedTuple):
    """A run that the common start has failed to confirm. There is no `mismatch` if an earlier command found that."""

    run: ProjectRun
    candidate: _Candidate
    mismatch: Mismatch | None


class ProjectBundleMaker(BundleMaker):
    """Makes one bundle at `path`, with only the files for which it has the author's `consent`."""

    def __init__(self, path: Path, consent: Consent, progress: Progress) -> None:
        super().__init__(path, [os.path.expanduser(name) for name in consent.withheld], progress)
        disclosed = [os.path.expanduser(name) for name in consent.disclosed]
        self._consent = consent._replace(withheld=self._withheld, disclosed=disclosed)
        self._checker = StepChecker(path.parent, progress)
        # Several recipes are built from the same large files, and hashing those takes long.
        self._describe_large = cache(lambda stamped: describe_large_inputs(dict(stamped)))
        self._wants_plain_run = False
        self._may_withhold = bool(consent.private_names or consent.decisions.private_outputs)
        self._has_named_seed = False
        self._has_fixed_clock = False
        self._refuted: _Refutation | None = None

    def extend(self, request: RunRequest, choices: ProjectChoices) -> ProjectChoices:
        """Return the choices, extended with the checks and the excluded files that publishing needs."""

        if choices.wants_plain_run:
            plain_runs.require_possible(request, is_array=bool(choices.array))
        self._wants_plain_run = choices.wants_plain_run
        self._has_named_seed = request.seed is not None
        self._has_fixed_clock = bool(choices.clock_ms)

        def on_drafted(draft: Draft) -> None:
            refuse_in_bundle(draft.origin.private_packages if draft.origin else ())
            run = read_run(JobParts(core_here(draft), draft.module, draft.input))
            self._require_publishable_options(run)
            warn_of_open_edition(run.recipe, self._progress)
            choices.on_drafted(draft)

        excluded = (*choices.excluded, Path(SAVED_COMMAND_FILE), self._path, locate_large_folder(self._path))
        return choices._replace(
            excluded=excluded, on_drafted=on_drafted, beside_step=self._confirm_early, may_withhold=self._may_withhold
        )

    def _require_publishable_options(self, run: RecipeRun) -> None:
        """Raise a UserError if no run of these steps could be published, whichever other files it reads."""
        scripts = {step.path for step in read_start(run.recipe).steps}
        inputs = tuple(file for file in run.recipe.inputs if file.path in scripts or not is_users_file(file.path))
        run = dataclasses.replace(run, recipe=replace(run.recipe, inputs=inputs))
        tops = tuple(f"{placed(name)[0]}/".lstrip("/") for name in self._withheld)
        private = [path for path in scripts & run.files.keys() if f"{path}/".startswith(tops)]
        run = withhold(run, dict.fromkeys(private, ""))
        require_no_secret_settings(run)
        require_acceptable_recipe(run)

    async def _confirm_early(self, run: ProjectRun, record: ProjectRecord, engine: NativeScripts, folder: str) -> None:
        """Confirm a step in parallel with its first run, guessing that it needs the last bundle's files."""
        view = run.view.tree
        last = record.state.last_bundle
        if last is None or count_slots(run.task.limits.cpu_cores, last.memory_bytes) < 2:
            return
        paths = [*filter(is_users_file, last.inputs), *(path for path in view.files if not is_users_file(path))]
        mounted = view.files.keys() - run.view.drafted
        is_small = all(isinstance(view.files.get(path), bytes) or path in mounted for path in paths)
        if is_small:  # Large files would have to be hashed first.
            files = {path: _strip_notebook(path, view.files[path]) for path in paths}
            with contextlib.suppress(errors.UserError):  # The regular confirmation reports the error.
                recipe = self._build_recipe(run, view._replace(files=files, folders=frozenset(last.folders)))
                if not last.has_own_starts and (common := self._choose_common_start(record)):
                    recipe = recipe.with_starts([common])
                limits = replace(
                    recipe.recipe.limits,
                    memory_bytes=last.memory_bytes,
                    run_ms=run.draft.limits.run_ms,
                    fuel=run.draft.limits.fuel,
                )
                await self._checker.run_early(run, recipe.with_limits(limits), engine, folder)

    def make(self, request: RunRequest, choices: ProjectChoices, out: Path | None) -> MadeBundle:
        """Run the request without showing its output, publish it, and save its results in `out` if that is given."""
        with open_project(request, self.extend(request, choices), LocalRunner(self._progress, out)) as project:
            project.record.withheld = self._withheld
            first = project.run()
            if failure := error_of(first.draft, first.ran.elements, first.ran.logs[0], out):
                raise failure
            checked = RunRecord(first.draft.origin, first.ran.elements)
            for line in checked.notes():
                self._progress("note", line)
            made, run = self.publish_run(project, first)
            if out:  # Save last, because a result may overwrite an input.
                saved = save_results(project.record, run, project.runner, checked)
                if error := describe_unreplaced(saved, "pass out a new directory"):
                    raise error
        return made

    def publish_run(self, project: Project, first: ProjectRun) -> tuple[MadeBundle, ProjectRun]:
        """Confirm a successful run and write its bundle. Also return the bundled run, which may be a repeat.

        Raises a UserError, a JobError or a WorldError.
        """
        require_no_losses(first.draft, first.ran)
        agreed = self._ask_first(project, first)
        attempt = self._prefer_common_start(project, self._confirm_run(project, first))
        run, candidate, recipe, verdict, has_own_starts = attempt
        (result,) = run.ran.elements
        require_result(result)
        compare_results(project.record, result, run.input_names, run.packages, run.find_clock_ms)
        report_differences(project.record, self._progress)
        contents = BundleContents(run, recipe, candidate.placeholders, self._path)
        contents.withhold(self._consent, project.record, project.runner.out)
        if contents.private and KNOWN_SEED not in project.request.allow:
            self._require_secret_seeds(project, attempt)
        recipe = contents.review(self._consent, self._progress, agreed)
        recipe = run_blocking(carry_sources(recipe, contents.private_contents, self._progress))
        self._salts = contents.salts
        earlier = {*verdict.earlier_results, *_find_earlier_results(project, run), *_list_old_outputs(candidate.tree)}
        remarks, plain_differences = self._compare_with_author(project, run)
        has_private_data = bool(contents.private or self._consent.private_names)
        warnings = [*remarks, *_list_reader_warnings(run, has_private_data=has_private_data)]
        steps = contents.list_steps()
        report = RunReport(
            failed=tuple(_list_failures(run, is_private=contents.log is None))[: layout.FAILED_PROCESSES_MAX],
            placeholders=tuple(sorted(candidate.placeholders)),
            earlier_results=tuple(sorted(earlier)),
            unprobed=tuple(sorted(verdict.unprobed)),
            changed_versions=list_version_changes(run.usual.lanes.packing.warnings if run.usual.lanes else ()),
            warnings=tuple(line[: layout.REMARK_CHARACTERS_MAX] for line in warnings[: layout.REMARKS_MAX]),
            instructions=run_blocking(recall_instructions(run.place)),
            # Steps that share a sandbox are observed as one, so the files of each are unknown.
            steps=steps if len(steps) == len(settings_of(run.task.workspace).steps) else (),
            citation=read_citation(self._consent.private_names, self._progress) or UNSET,
        )
        state = project.record.state
        is_new = not self._path.exists()
        changed = contents.list_changes(
            Path(os.fsdecode(state.last_bundle.place)) if state.last_bundle and is_new else self._path
        )
        contents.announce(report, changed, self._progress)
        if name_used_sandbox(run.place) == TRACER:
            message = "the tracer made this bundle, and it answers a few rare system calls unlike most readers' sandbox"
            self._progress("note", f"{message}; if you can, rerun it once on a machine with user namespaces")
        replaced_id, signature_count = _read_replaced(self._path)
        additions = FormatAdditions(report, contents.log, contents.output_salts)
        made = self._write(recipe, contents.result, run.draft, additions, run.place)
        save_disclosed(self._consent, self._progress)
        if replaced_id not in ("", made.report.bundle) and (not changed or signature_count > 1):
            lost = ", and lacks your SSH and rerun signatures of the last one" if signature_count > 1 else ""
            self._progress("note", ImportantNote(f"this version has another id to cite{lost}"))
        paths = [file.path for file in recipe.recipe.inputs]
        memory_bytes = recipe.recipe.limits.memory_bytes
        folders = sorted(candidate.tree.folders)
        state.last_bundle = LastBundle(os.fsencode(self._path.absolute()), paths, folders, memory_bytes, has_own_starts)
        record_starts(project.record, run.steps, are_published=has_own_starts and not contents.private)
        project.record.save()
        public = tuple(dict.fromkeys((*contents.public, *([CITATION_FILE] if report.citation else []))))
        made = dataclasses.replace(made, public=public, private=contents.private, derived=contents.derived)
        made = dataclasses.replace(made, plain_differences=plain_differences)
        return dataclasses.replace(
            made, changed=changed, stdout=result.written, differences=project.record.differences
        ), run

    def _ask_first(self, project: Project, run: ProjectRun) -> set[PublicFile]:
        """Get consent for the files of the first run, so that a refusal costs no confirmation. Return those files.

        The review of the confirmed run asks about any others. Raises PolicyRefused.
        """
        if self._consent.is_hosted:
            return set()
        assumed = assume_absent(run, list_old_results(run))  # The bundle usually does without the overwritten files.
        candidates = self._list_candidates(assumed)
        recipe = self._build_recipe(assumed, next(candidates).tree)
        contents = BundleContents(assumed, recipe, (), self._path)
        contents.withhold(self._consent, project.record, project.runner.out)
        if not (files := contents.list_doubtful(self._consent)):
            return set()
        # Only the confirmation shows which placeholders are needed, and one question must cover their names too.
        if widest := [*candidates][-1:]:
            tree, placeholders = widest[0]
            most = BundleContents(assumed, self._build_recipe(assumed, tree), placeholders, self._path)
            if any(file.found == ONLY_NAME for file in most.list_doubtful(self._consent)):
                return set()
        names = {file.name for file in files if file.source}
        paths = {path for path in run.inputs if name_of(path) in names}
        # An ignored file is often a cache that the bundle computes itself. A question or a refusal would then stop a
        # command that needs no consent, so the probes of these files alone come first.
        if bool(paths) and run_blocking(self._checker.finds_results(run, recipe, project.record, paths)):
            return set()
        require_consent(contents.list_public_files(), self._consent)
        return set(files)

    def _compare_with_author(self, project: Project, run: ProjectRun) -> tuple[list[str], dict[str, str]]:
        """Make the plain run if it is wanted. Return the warnings for readers, and its differences for the author.

        Call this after all other questions, so that the offer takes no answer that is meant for one of them.
        """
        known = recall_differences(project.record, run)
        known.update_own_files(project.record)
        known.store(project.record)
        is_wanted = self._wants_plain_run
        if known.plain_remarks and not is_wanted:
            self._progress(plain_runs.LABEL, "readers get the result of your last plain run; --plain-run repeats it")
        elif not (is_wanted or self._consent.is_hosted or run.place.cluster or run.steps[0].folder):
            is_wanted = plain_runs.offer_plain_run(project.request, project.record, project.runner.offer)
        remarks = known.plain_remarks
        differences = {}
        if is_wanted:
            self._progress(plain_runs.LABEL, "running your command once outside the sandbox, to compare the results")
            comparison = plain_runs.compare_plain_run(project.request, run, project.record)
            plain_runs.report_comparison(comparison, self._progress)
            remarks = [layout.PLAIN_RUN_PREFIX + remark for remark in plain_runs.list_remarks(comparison)]
            differences = comparison.differences
            if comparison.failure:
                remarks += known.plain_remarks
            else:
                known.plain_remarks = remarks
                known.store(project.record)
        rounding = () if known.plain_remarks else warn_of_last_digits(run.ran.elements[0], run.packages)
        return [*remarks, *known.list_warnings(), *rounding], differences

    def _confirm_run(self, project: Project, first: ProjectRun) -> _Attempt:
        """Find the fewest files with which all steps reproduce their outputs, and return that confirmed attempt."""
        run = first
        restricted: list[_Candidate] = []
        earlier: Mismatch | None = None
        while True:
            attempt = self._try_candidates(project, run, restricted) if restricted else self._try_run(project, run)
            run, candidate, _, (mismatch, reproduced, *_), _ = attempt
            if reproduced:
                tree = run.view.tree
                names = sorted(map(name_of, reproduced & tree.files.keys()))
                verdict = "are results, so they are" if names[1:] else "is a result, so it is"
                self._progress("again", f"{some(names)} {verdict} computed and not read")
                folders = (one for one in tree.folders if reproduced.isdisjoint([one, *list_parents([one])]))
                run = run._replace(steps=tuple(map(without_readings, run.steps)))
                run = self._repeat(project, run, tree.without(reproduced)._replace(folders=frozenset(folders)))
                restricted = []
                earlier = None
                continue
            if mismatch is None:
                break
            if earlier or mismatch.done.status is not RunStatus.SUCCESS:
                # A script may do less work with less memory, so such a result must never replace the author's.
                memory_bytes = attempt.recipe.recipe.limits.memory_bytes
                if earlier and earlier.has_bytes_of(mismatch.done) and memory_bytes < run.draft.limits.memory_bytes:
                    raise describe_difference(mismatch.difference, memory_bytes)
                raise describe_difference(mismatch.difference)
            run = self._repeat_as_reader(project, run, candidate)
            if not run.inputs.isdisjoint(candidate.placeholders):
                raise describe_difference(mismatch.difference)
            earlier = mismatch
            restricted = [candidate]
        if earlier and not earlier.has_bytes_of(run.steps[earlier.step_index].result.done):
            raise describe_difference(earlier.difference)  # Two runs on the same files differed, so this is chance.
        if run is not first and (differences := list(find_differences(first.ran.elements[0], run.ran.elements[0]))):
            message = "the bundle holds a later run, which saw only the published files"
            self._progress("note", ImportantNote(f"{message}; there, {some([*map(quote_difference, differences)], 3)}"))
            known = recall_differences(project.record, run)
            known.depends_on_unread_files = True
            known.store(project.record)
        return attempt

    def _prefer_common_start(self, project: Project, confirmed: _Attempt) -> _Attempt:
        """Try the common start on the confirmed files, if it has failed only on others. Raises RerunDiffers."""
        run, candidate = confirmed.run, confirmed.candidate
        if self._refuted and (self._refuted.run is not run or self._refuted.candidate != candidate):
            self._refuted = None
            if (attempt := self._try_common_start(project, run, candidate)) and attempt.verdict.is_confirmed:
                return attempt
        if self._refuted and (first := self._refuted.mismatch):
            # The cause may be a race instead of the start, which only a new run can show.
            self._checker.spare_runs.clear()
            second = self._check_common_start(project, run, candidate).verdict.mismatch
            if second is None or not first.has_bytes_of(second.done):
                raise describe_difference(first.difference)
            project.record.state.checks.append(_name_start_check(run, candidate))
        return confirmed

    def _choose_common_start(self, record: ProjectRecord) -> RecipeStart | None:
        """Return the seed and the clock that all copies of the project share, if they may replace a run's own."""
        # Results may agree by chance, so the common seed could give away the noise that protects withheld data.
        if self._may_withhold or (self._has_named_seed and self._has_fixed_clock):
            return None
        seed = None if self._has_named_seed else COMMON_SEED.hex()
        return RecipeStart(seed, 0 if self._has_fixed_clock else record.state.clock_ms)

    def _check_common_start(self, project: Project, run: ProjectRun, candidate: _Candidate) -> _Attempt:
        common = self._choose_common_start(project.record)
        assert common is not None
        return self._check(project, run, candidate, is_last=False, restart=lambda recipe: recipe.with_starts([common]))

    def _try_common_start(self, project: Project, run: ProjectRun, candidate: _Candidate) -> _Attempt | None:
        """Check the run with the common start. Return None if its results need its own seeds or clocks."""
        if not self._choose_common_start(project.record) or self._refuted or any(map(has_used_start, run.steps)):
            return None
        mismatch = None
        if _name_start_check(run, candidate) not in project.record.state.checks:
            attempt = self._check_common_start(project, run, candidate)
            mismatch = attempt.verdict.mismatch
            if attempt.verdict.reproduced or mismatch is None:
                return attempt
        self._refuted = _Refutation(run, candidate, mismatch)
        return None

    def _require_secret_seeds(self, project: Project, confirmed: _Attempt) -> None:
        """Raise BadScript if the results of a bundle that withholds files depend on a seed that the user has named."""
        run = confirmed.run
        array = find_array(run.task)
        if array and array.seeds:
            is_dependent = True
        elif project.request.seed is None:
            return
        else:
            is_dependent = any(map(has_drawn_numbers, run.steps)) or self._differs_with_other_seed(project, confirmed)
        if is_dependent:
            raise describe_known_seed("the bundle withholds files, and its results depend on random numbers", "seed")

    def _differs_with_other_seed(self, project: Project, confirmed: _Attempt) -> bool:
        # The other seed is fixed, so that a passed check is not repeated.
        run = confirmed.run
        other = digest("job seed", settings_of(run.task.workspace).seed)
        attempt = self._check(
            project, run, confirmed.candidate, is_last=True, restart=lambda one: one.with_only_seed(other)
        )
        return attempt.verdict.mismatch is not None

    def _try_run(self, project: Project, run: ProjectRun) -> _Attempt:
        """Check a run, first without the old results that it has overwritten, as those usually make no difference."""
        old = list_old_results(run)
        results = [step.result for step in run.steps]
        noticed = {path for one in results for path in (*one.read, *one.tested, *one.list_matches(old))}
        if old & noticed:
            assumed = assume_absent(run, old)
            attempt = self._try_candidate(project, assumed, next(self._list_candidates(assumed)), is_last=False)
            if attempt.verdict.is_confirmed:
                return attempt
        # Retry without the old results that were only tested or listed. One that was read may be data: probe it later.
        if unread := (old & noticed) - run.inputs:
            names = some([*map(name_of, sorted(unread))], 3)
            self._progress("again", f"that run differed, so the steps start over without the old results {names}")
            with contextlib.suppress(errors.RerunDiffers):  # A step that needs them to exist gets placeholders.
                run = self._repeat(project, run, assume_absent(run, old - run.inputs).view.tree)
        return self._try_candidates(project, run, list(self._list_candidates(run)))

    def _repeat_as_reader(self, project: Project, run: ProjectRun, candidate: _Candidate) -> ProjectRun:
        """Run all steps again on only the files of the candidate, ignoring stored results.

        Even unread files change memory addresses and inode numbers, which the check for unchanged steps cannot detect.
        """
        self._progress("again", "that run differed, so the steps start over with only the files of a reader")
        project.forget_results()
        self._checker.spare_runs.clear()  # The cause may be a race, which only a new run can show.
        return self._repeat(project, run, candidate.tree)

    def _repeat(self, project: Project, run: ProjectRun, tree: JobTree) -> ProjectRun:
        again = project.repeat(run, tree)
        if not again.ran.elements[0].ok or len(again.steps) < len(run.steps):
            message = f"no bundle was written, because {some([again.steps[-1].name])} failed in a second run"
            raise errors.RerunDiffers(message, field="bundle", fix="move the old results away, and run it again")
        return again

    def _try_candidates(self, project: Project, run: ProjectRun, candidates: Sequence[_Candidate]) -> _Attempt:
        """Return the first attempt that needs no further files, or else the last one without old notebook outputs."""
        attempts: list[_Attempt] = []
        for candidate in candidates:
            if attempts:
                names = some([*map(name_of, sorted(candidate.placeholders))]) or "the project's other entries"
                self._progress("note", f"that run differed, so the next one also sees the names of {names}")
            attempt = self._try_candidate(project, run, candidate, is_last=candidate is candidates[-1])
            mismatch = attempt.verdict.mismatch
            if attempt.verdict.reproduced or mismatch is None or mismatch.is_in_addresses:
                return attempt
            attempts.append(attempt)
        return next((one for one in reversed(attempts) if not _list_old_outputs(one.candidate.tree)), attempts[-1])

    def _try_candidate(self, project: Project, run: ProjectRun, candidate: _Candidate, *, is_last: bool) -> _Attempt:
        """Check the run on the candidate's files, with the common start if that gives the same bytes."""
        return self._try_common_start(project, run, candidate) or self._check(project, run, candidate, is_last=is_last)

    def _check(
        self,
        project: Project,
        run: ProjectRun,
        candidate: _Candidate,
        *,
        is_last: bool,
        restart: Callable[[RecipeRun], RecipeRun] | None = None,
    ) -> _Attempt:
        """Check the run, and retry with more memory while that may help. `restart` gives it other seeds or clocks."""
        recipe = self._build_recipe(run, candidate.tree)
        if restart:
            recipe = restart(recipe)
        recipe = recipe.with_limits(choose_limits(recipe.recipe.limits, run.draft.limits, run.ran, run.wall_ms))
        while True:
            verdict = run_blocking(self._checker.check(run, recipe, project.record))
            recipe.require_unchanged_inputs()
            status = verdict.mismatch.done.status if verdict.mismatch and not verdict.reproduced else RunStatus.SUCCESS
            # Another failure may be due to a missing placeholder, so try the other candidates before adding memory.
            may_lack_memory = status is RunStatus.MEMORY_LIMIT or (is_last and status is not RunStatus.SUCCESS)
            if not (may_lack_memory and (more := self._add_memory(recipe, run.draft.limits.memory_bytes))):
                return _Attempt(run, candidate, recipe, verdict, has_own_starts=not restart)
            recipe = more

    def _list_candidates(self, run: ProjectRun) -> Iterator[_Candidate]:
        """Yield ever larger candidates. Start with the files that were read, then add placeholders for tested files,
        then for listed files, and finally keep the stored outputs of notebooks that are not steps."""
        view = run.view.tree
        results = [step.result for step in run.steps]
        kept = {path for path in view.files if path in run.inputs or not is_users_file(path)}
        # Keep a file that the user named as an input, even if a step only tests whether it exists.
        kept |= {path for result in results for path in result.tested if path in run.view.named and path in view.files}
        folders = {folder for result in results for folder in result.used}
        tested = {path for result in results for path in result.tested} & view.files.keys()
        entries = [*filter(is_users_file, view.files), *view.folders, *list_parents(view.files)]
        listed = {path for result in results for path in result.list_matches(entries)}
        originals = {*view.folders, *list_parents([*view.files, *view.folders])}
        earlier = None
        for further, strips in ((set[str](), True), (tested, True), (tested | listed, True), (tested | listed, False)):
            placeholders = frozenset((further & view.files.keys()) - kept)
            files = {path: _strip_notebook(path, view.files[path]) if strips else view.files[path] for path in kept}
            files |= _make_placeholders(view, placeholders, sized=tested)
            empty = ((folders | further) & originals) - list_parents(files)
            times_ns = {path: time_ns for path, time_ns in view.times_ns.items() if path in kept or path in tested}
            candidate = _Candidate(
                view._replace(files=files, times_ns=times_ns, folders=frozenset(empty)), placeholders
            )
            if candidate != earlier:
                yield candidate
            earlier = candidate

    def _build_recipe(self, run: ProjectRun, tree: JobTree) -> RecipeRun:
        """Return the run's recipe for these files. Files mounted only for speed go into the zip if they fit."""
        mounted = [
            one for path, one in tree.files.items() if isinstance(one, LocalFile) and path not in run.view.drafted
        ]
        inline_bytes = sum(len(content) for content in tree.files.values() if isinstance(content, bytes))
        if inline_bytes + sum(file.size_bytes for file in mounted) <= INLINE_ROOM_BYTES:
            with contextlib.suppress(OSError):  # `require_unchanged` below reports the file.
                tree = tree._replace(
                    files={**tree.files, **{one.path: Path(one.source).read_bytes() for one in mounted}}
                )
            require_unchanged(mounted)
        task = with_tree(run.task, tree, settings_of(run.task.workspace))
        large = stamp_local_files(task.local_files)
        require_space_beside(self._path, sum(file.size_bytes for file in large.values()))
        given = encode(RunInput(workspace=task.workspace, arguments=task.args, inputs=(task.stdin,)))
        core = core_here(dataclasses.replace(run.usual, started_ms=run.draft.started_ms))
        recipe = read_run(JobParts(core, run.draft.module, given), self._describe_large(tuple(large.items())))
        return dataclasses.replace(recipe, large=large)


def _read_replaced(path: Path) -> tuple[str, int]:
    """Return the id of the bundle at `path` and the number of its signatures, or an empty id if there is none."""
    with contextlib.suppress(errors.QuorateError), open_bundle(path) as bundle:
        return bundle.id, len(bundle.signatures)
    return "", 0


def _strip_notebook(path: str, content: bytes | LocalFile) -> bytes | LocalFile:
    if not path.lower().endswith(".ipynb"):
        return content
    return strip_outputs(content if isinstance(content, bytes) else Path(content.source).read_bytes())


def _name_start_check(run: ProjectRun, candidate: _Candidate) -> bytes:
    """Return the record's key for the finding that a run needs its own starts. Each belongs to one real run."""
    return digest("job seed", msgpack.encode((list_starts(run.steps), sorted(candidate.tree.files))))


def _list_old_outputs(tree: JobTree) -> list[str]:
    """Return the notebooks that still have their stored outputs."""
    return [
        path
        for path, content in tree.files.items()
        if is_users_file(path) and _strip_notebook(path, content) != content
    ]


def _make_placeholders(view: JobTree, paths: Collection[str], sized: Collection[str]) -> Mapping[str, bytes]:
    contents = {path: view.files[path] for path in paths if path in sized}
    sizes = {path: len(one) if isinstance(one, bytes) else one.size_bytes for path, one in contents.items()}
    is_small = sum(sizes.values()) <= PLACEHOLDER_BYTES_MAX
    return {path: bytes(sizes.get(path, 0) if is_small else 0) for path in paths}


def _list_reader_warnings(run: ProjectRun, *, has_private_data: bool) -> list[str]:
    """Return what readers are told about the run. It comes from each ReaderNote that the author has got."""
    packing = run.usual.lanes.packing.warnings if run.usual.lanes else ()
    notes = RunRecord(run.draft.origin, run.ran.elements).list_reader_notes()
    notes += [note for note in packing if isinstance(note, ReaderNote)]
    notes += list_missed_lookups(run)
    shared = dict.fromkeys(note.nameless if has_private_data else note.public for note in notes)
    if has_private_data and any(step.result.start.readings for step in run.steps):  # the recipe may not show them
        shared[REPEATED_READINGS] = None
    return [*shared, *RunRecord(None, run.ran.elements).compiler_warnings(), *list_warnings(run.steps)]


def _list_failures(run: ProjectRun, *, is_private: bool) -> Iterator[FailedProcess]:
    """Yield the processes that failed. If files are withheld, arguments that might quote them are left out."""
    further_elements = sum(bool(step.folder) for step in run.steps[1:])
    for number, step in enumerate(run.steps, 1 - further_elements):
        for command, exit_code in step.result.failed:
            program, *words = command.split(" ")
            if is_private:
                scripts = (word for word in words if word in step.result.read and is_code(word))
                command = " ".join([program, *scripts])
            yield FailedProcess(max(1, number), command[: layout.COMMAND_CHARACTERS_MAX], exit_code)


def _find_earlier_results(project: Project, run: ProjectRun) -> Iterator[str]:
    """Yield the inputs that another command has written, or that a later step writes without reading them.

    Also yield an input that a step finds in a directory and then overwrites, as when it joins all tables there into
    one. The probes miss that, because they hide such files together.
    """
    rewritten = {path for step in run.steps for path in list_outputs(step.result.done) if path not in step.result.read}
    joined = (path for step in run.steps for path in step.result.list_matches(list_outputs(step.result.done)))
    rewritten.update(path for path in joined if not is_code(path))
    for path in run.inputs:
        source = run.view.sources.get(path)
        if path in rewritten or (source and project.record.is_own_file(os.path.relpath(source))):
            yield path
