"""The command-line side of project runs, `run --bundle` and `receipt --bundle`. `quorate.publishing` does the work."""

from __future__ import annotations

import contextlib
import dataclasses
import os
import time
from collections.abc import Callable, Coroutine, Sequence
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, TypeVar

import msgspec

from quorate import errors
from quorate.cli.jobs.job_draft import draft_request, request_of
from quorate.cli.jobs.job_ids import job_named, with_sender
from quorate.cli.jobs.mode_choice import forced_here
from quorate.cli.jobs.named_files import refuse_withheld
from quorate.cli.jobs.result_output import Destination, destination
from quorate.cli.jobs.run_here import LocalRun, announce, deliver_local_run, run_with_live_output
from quorate.cli.jobs.run_summary import holding_notes
from quorate.cli.jobs.streamed_output import OutputStreamer
from quorate.cli.options.array_options import parse_array
from quorate.cli.options.bundle_options import HostedResultOptions, RunResultOptions
from quorate.cli.options.global_options import OutputOptions
from quorate.cli.options.job_options import JobOptions
from quorate.cli.options.modes import Mode
from quorate.cli.options.option_checks import list_typed, require_compatible, require_honoured
from quorate.cli.terminal import confirmation, foreground, render
from quorate.cli.terminal.bundle_summary import announce_bundle
from quorate.cli.terminal.publishing_notes import print_progress
from quorate.client.draft import Draft
from quorate.client.local.missing_file_reruns import RunAllowance
from quorate.client.local.places import Watch
from quorate.client.records.run_record_check import RunRecord
from quorate.client.results.array_elements import Element
from quorate.client.results.result_files import SavedFile
from quorate.execute.packages.debian import TEXLIVE
from quorate.files.file_formatting import some
from quorate.files.job_paths import name_of
from quorate.files.project_files import SAVED_COMMAND_FILE
from quorate.files.user_notes import ImportantNote
from quorate.model.program import NATIVE
from quorate.model.runs.step_array import StepArray, decode_array
from quorate.publishing import making
from quorate.publishing.making import BundleMaker, FirstRun, LocalRunner
from quorate.publishing.private_data.decisions import Consent, Decisions, read_decisions
from quorate.publishing.private_data.derived_outputs import require_none_withheld
from quorate.publishing.private_data.disclosure import PublicFile, remember_consent, require_consent
from quorate.publishing.progress import Progress
from quorate.publishing.projects.project_results import ProjectRun, review_old_results, save_results
from quorate.publishing.projects.project_runs import Project, ProjectChoices, open_project
from quorate.publishing.recipe_runs import RecipeRun
from quorate.publishing.saved_permissions import remember_links
from quorate.scripts.request import RunRequest

if TYPE_CHECKING:
    from quorate.client.client import Client

_Done = TypeVar("_Done")


class _PrintingRunner(LocalRunner):
    """Runs a script with the options of the command, and prints its output while it runs."""

    def __init__(self, options: JobOptions, where: Destination, output: OutputOptions) -> None:
        super().__init__(print_progress(is_json=output.json), where.folder)
        self._options = options
        self._output = output
        self._announced: bytes | None = None
        self.ask = confirmation.asker(default=False)
        self.offer = confirmation.offerer()
        self.live = OutputStreamer(with_output=True)

    def draft(self, request: RunRequest, budget_micro: int | None = None) -> Draft:
        return draft_request(self._options, request, budget_micro)

    def announce(self, draft: Draft) -> None:
        if draft.module != self._announced:
            announce(draft, self._output)
        self._announced = draft.module
        if draft.origin and TEXLIVE in (draft.origin.packages or ()):  # TeX runs repeatedly, with changing output
            self.live.wait_for_end()

    def follow(self, work: Callable[[Watch], Coroutine[Any, Any, _Done]]) -> _Done:
        return run_with_live_output(work, self.live, self._output)

    def announce_repeat(self, why: str) -> None:
        render.note_field("again", why)
        self.live.again()


@foreground.interrupt_on_termination()
def run_project(
    words: Sequence[str],
    options: JobOptions,
    result_options: RunResultOptions,
    output: OutputOptions,
    *,
    clock_ms: int | None,
    on_drafted: Callable[[], None] = lambda: None,
) -> int:
    """Run the project's steps locally, on a host or at providers, and write a bundle if the options request one."""
    if options.runtime not in ("", NATIVE):
        return _bundle_in_webassembly(words, options, result_options, output)
    if not result_options.is_detached:
        choices = ProjectChoices(clock_ms, on_drafted=lambda draft: on_drafted())
        return run_steps(words, options, result_options, output, choices)
    if result_options.plain_run:
        message = "--plain-run cannot be used with --on or --slurm, because it needs your environment on this machine"
        raise errors.ContradictoryOptions(message, field="plain-run", fix="pass only one of them")
    from quorate.cli.hosts.starting import start_run  # slow import

    destination(result_options.out)  # validate the options before logging in to the host
    parse_array(result_options.seeds, "", options.seed)
    if result_options.each_row:
        rows = msgspec.json.encode(_read_array(words, options, result_options)).decode()
        result_options = HostedResultOptions(**vars(result_options), rows=rows)
    remember_links(options.dir)
    options = forced_here(options)
    return start_run(request_of(options, words, "project"), options, result_options, output, clock_ms, on_drafted)


def _read_array(words: Sequence[str], options: JobOptions, result_options: RunResultOptions) -> StepArray | None:
    if not result_options.each_row:
        return parse_array(result_options.seeds, result_options.each, options.seed)
    if isinstance(result_options, HostedResultOptions):
        return decode_array(result_options.rows.encode())
    from quorate.cli.jobs.sweep_options import read_row_array  # slow import

    require_compatible(list_typed(result_options))  # the saved command may have --seeds or --each
    return read_row_array(words, options, result_options)


@foreground.interrupt_on_termination()
def run_steps(
    words: Sequence[str],
    options: JobOptions,
    result_options: RunResultOptions,
    output: OutputOptions,
    choices: ProjectChoices,
) -> int:
    """Run the project's steps from this process, on the user's machine or on a host. Return the exit code."""
    where = destination(result_options.out)._replace(exit_code=result_options.exit_code)
    options = options if options.away else forced_here(options)
    request = dataclasses.replace(request_of(options, words, "project"), user_variables=choices.user_variables)
    runner = _PrintingRunner(options, where, output)
    # set only on the remote host of `--on`
    hosted = result_options if isinstance(result_options, HostedResultOptions) else None
    choices = choices._replace(
        unsent=hosted.unsent if hosted else (),
        is_forced=result_options.force,
        wants_plain_run=result_options.plain_run,
        array=_read_array(words, options, result_options),
        excluded=[Path(SAVED_COMMAND_FILE)],
    )
    if options.away:
        with holding_notes(), open_project(request, choices, runner) as project:
            return _run_at_providers(project, options, where, output)
    if result_options.bundle and not hosted:  # A host's pipe leads to the user, who watches the run.
        runner.live.wait_for_end()
    maker = None
    if result_options.bundle:
        from quorate.publishing.projects.project_bundles import (
            ProjectBundleMaker,  # slow
        )

        maker = ProjectBundleMaker(result_options.bundle, _gather_consent(result_options), runner.progress)
        choices = maker.extend(request, choices)
    began = time.monotonic()
    with holding_notes(), open_project(request, choices, runner) as project:
        project.record.withheld = result_options.withhold
        first = project.run()
        runs = [first]
        saves: list[RunRecord] = []

        def save(record: RunRecord, parts: Sequence[Element]) -> list[SavedFile]:
            saves.append(record)
            foreground.on_interruption("interrupted; the same command continues without repeating the finished steps")
            lacks_bundle = maker is not None and len(runs) == 1  # with changed inputs, publishing has come first
            saved = save_results(project.record, runs[-1], runner, record, keeps_inputs=lacks_bundle)
            if hosted:
                hosted.saved.extend(file.place for file in saved if file.how not in ("withheld", "equivalent", "lost"))
            return saved

        def publish() -> dict[str, Any]:
            assert maker is not None
            made, run = maker.publish_run(project, first)
            runs.append(run)
            if run is not first and saves:  # the saved results must match the bundle
                save(RunRecord(run.draft.origin, run.ran.elements), run.ran.elements)
            return {} if hosted else {"bundle": announce_bundle(made, is_json=output.json)}

        shown = LocalRun(first.draft, first.ran, int(1000 * (time.monotonic() - began)))
        where = where._replace(save=save)
        return deliver_local_run(
            shown, where, output, runner.live, publish if maker else None, overwrites=first.overwrites_needed_files
        )


def _run_at_providers(project: Project, options: JobOptions, where: Destination, output: OutputOptions) -> int:
    """Submit the project's steps to providers as one job, and deliver its result like that of any other job."""
    from quorate.cli.jobs.submission import reporting_cost, run_as_job
    from quorate.publishing.projects import project_jobs
    from quorate.publishing.projects.tex_files import list_lacked_by_products

    decisions = read_decisions()
    if withheld := (*decisions.withheld, *decisions.private_outputs):  # any other file may derive from these
        message = f"{SAVED_COMMAND_FILE} withholds {some(withheld)}, so the project cannot go to providers"
        raise errors.PolicyRefused(message, field="away", fix="omit --away")
    refuse_withheld([os.curdir, options.input or os.curdir], "away")  # an enclosing project may withhold these
    allowance = RunAllowance(options.budget, options.file, options.dir)

    def submit(run: ProjectRun) -> int:
        draft = project_jobs.draft_job(run)
        refuse_withheld([run.view.sources[path] for path in run.view.drafted & run.view.sources.keys()], "away")

        def review(record: RunRecord, parts: Sequence[Element]) -> None:
            nonlocal run
            record.require_complete(draft.on_unsent)
            run = project_jobs.add_result(run, parts[0], project.record)
            project.offer_outside_files(run, ask=None)  # do not prompt: a second run would cost money
            if lacked := sorted(map(name_of, list_lacked_by_products(run))):
                message = f"the job did not see {some(lacked)}, which TeX has left earlier; --file makes that an input"
                project.runner.progress("note", ImportantNote(message))
            review_old_results(project.record, run, where.folder, project.runner.progress)

        def save(record: RunRecord, parts: Sequence[Element]) -> list[SavedFile]:
            return save_results(project.record, run, project.runner, record)

        return run_as_job(draft, options, where._replace(review=review, save=save), "", output, allowance)

    with reporting_cost(allowance, is_free=False):
        return project.send(submit, allowance)


def _gather_consent(options: RunResultOptions) -> Consent:
    """Return the publishing consent. A host neither prompts nor saves answers: the user's machine does that later."""
    if isinstance(options, HostedResultOptions):
        decisions = Decisions(options.lasting, options.private_outputs)
        return Consent(options.withhold, options.disclose, decisions, ask=lambda question: True, is_hosted=True)
    return _build_consent(options.withhold, options.disclose)


def _build_consent(withhold: Sequence[str], disclose: Sequence[str]) -> Consent:
    consent = Consent(
        withhold, disclose, read_decisions(withhold, disclose), confirmation.asker(), confirmation.selector()
    )
    return consent._replace(command_with=confirmation.advise_options)


class _WebAssemblyMaker(BundleMaker):
    def __init__(self, path: Path, consent: Consent, progress: Progress) -> None:
        super().__init__(path, consent.withheld, progress)
        self._consent = consent._replace(can_withhold=False)
        self._agreed: set[PublicFile] = set()

    def run_first(self, request: RunRequest, runner: LocalRunner) -> FirstRun:
        return super().run_first(dataclasses.replace(request, has_tree=True), runner)

    def review_found(self, files: Sequence[PublicFile]) -> None:
        require_consent(files, self._consent, self._agreed)
        remember_consent(files, self._consent, self._progress)
        self._agreed.update(files)

    def review_recipe(self, run: RecipeRun) -> None:
        require_none_withheld(name_of(file.path) for file in run.recipe.inputs)


def _bundle_in_webassembly(
    words: Sequence[str], options: JobOptions, result_options: RunResultOptions, output: OutputOptions
) -> int:
    """Bundle the files that are named in the script's source, because only the native sandbox can trace file reads."""
    require_honoured(Mode.WASM_BUNDLE, list_typed(result_options))  # checked late: quorate.toml may set the runtime
    if not result_options.bundle:
        raise errors.ContradictoryOptions(
            "a saved command needs the runtime native", field="runtime", fix="omit --runtime"
        )
    where = destination(result_options.out)._replace(exit_code=result_options.exit_code)
    consent = _build_consent(result_options.withhold, result_options.disclose)
    maker = _WebAssemblyMaker(result_options.bundle, consent, print_progress(is_json=output.json))

    def publish(first: FirstRun) -> dict[str, Any]:
        return {"bundle": announce_bundle(maker.publish(first), is_json=output.json)}

    return run_and_publish(words, options, maker, publish, where, output)


@foreground.interrupt_on_termination()
def run_and_publish(
    words: Sequence[str],
    options: JobOptions,
    maker: BundleMaker,
    publish: Callable[[FirstRun], dict[str, Any]],
    where: Destination,
    output: OutputOptions,
) -> int:
    """Run `maker` and print the output. On success, call `publish`, which returns extra fields for --json."""
    options = forced_here(options)
    runner = _PrintingRunner(options, where, output)
    runner.live.wait_for_end()
    with holding_notes(), contextlib.ExitStack() as stack:
        first = maker.run_first(request_of(options, words, "bundle"), runner)
        stack.callback(first.ran.close)
        run = LocalRun(first.draft, first.ran, first.elapsed_ms)
        return deliver_local_run(run, where, output, runner.live, partial(publish, first))


def export_job(
    job: str | None,
    path: Path,
    disclose: Sequence[str],
    allow: Sequence[str],
    privacy: str | None,
    output: OutputOptions,
) -> int:
    """Write the bundle of a job that providers have run."""
    consent = _build_consent((), disclose)._replace(can_withhold=False)

    async def work(client: Client) -> int:
        view = await job_named(client, job, privacy)
        made = await making.export_job(client, view.job, path, consent, allow, print_progress(is_json=output.json))
        facts = announce_bundle(made, is_json=output.json)
        if output.json:
            render.say_json({"job": view.job, "settled": made.report.receipts[0].settled, "bundle": facts})
        return 0

    return with_sender(job, work)
