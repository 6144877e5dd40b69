"""Runs the steps of the user's own project, observes what each reads, and skips those that are unchanged.

with open_project(request, choices, runner) as project:
    run = project.run()         # drafts the job, shows it the project, and runs until nothing is missing
"""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import os
import re
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Iterator, Mapping, Sequence
from functools import partial
from itertools import takewhile
from pathlib import Path
from typing import Any, NamedTuple, TypeVar

import msgspec
from msgspec.structs import replace

from quorate.bundle.startup_code import list_announcements
from quorate.client.draft import Draft
from quorate.client.drafting.unsent_files import RunAgain
from quorate.client.local.local_result_folder import LocalResultFolder
from quorate.client.local.local_run import (
    RanHere,
    build_task,
    describe_execution,
    open_native_engine,
    pack_for_this_machine,
    runnable_here,
    watched,
)
from quorate.client.local.machine_limits import count_slots, slots_of_cores, with_machine_limits
from quorate.client.local.missing_file_reruns import RunAllowance
from quorate.client.local.places import HERE, Place, Watch
from quorate.client.records.clock_and_seed_check import describe_known_seed
from quorate.client.records.draft_origin import Origin
from quorate.client.records.run_record_check import RunRecord
from quorate.client.results.array_elements import element_of
from quorate.client.results.large_files import FolderSource, LargeContent, RunFolderSource, list_contents
from quorate.client.run_loop import run_until_complete
from quorate.environments.conda.c_libraries import C_SUFFIXES
from quorate.errors import ContradictoryOptions, Options
from quorate.execute.engine import Execution, Glimpse, Tail, Task
from quorate.execute.native.array_elements import move_path
from quorate.execute.native.edition_starter import settings_of
from quorate.execute.native.engine import NativeScripts
from quorate.execute.native.local_files import require_unchanged
from quorate.execute.native.program import lock_of
from quorate.execute.native.step_chain import JobTree, StepChain, list_outputs, list_recorded, read_tree, with_tree
from quorate.execute.packages.cache import for_each
from quorate.execute.waiting import run_blocking
from quorate.files.file_formatting import plural, printable, some
from quorate.files.job_paths import name_of
from quorate.files.project_files import SAVED_COMMAND_FILE
from quorate.files.user_notes import ImportantNote, WaitingNote
from quorate.model.demands import KNOWN_SEED
from quorate.model.runs.large_files import LargeFile, LocalFile
from quorate.model.runs.run_settings import SEPARATE_STEPS_FILE, Step, StepStart
from quorate.model.runs.step_array import ARRAY_FILE, ELEMENTS_FOLDER, StepArray
from quorate.model.runs.trap import RunStatus
from quorate.model.runs.workspace import InputTree
from quorate.model.units import HOUR_MS, MIB, Millis
from quorate.publishing.making import LocalRunner
from quorate.publishing.project_record import ProjectRecord, find_recorded_inputs
from quorate.publishing.project_view import READ_BY_PRODUCTS, ProjectView, is_users_file, show_project
from quorate.publishing.projects.array_checks import list_warnings, require_combined
from quorate.publishing.projects.author_results import report_differences
from quorate.publishing.projects.figure_files import find_figure_files
from quorate.publishing.projects.host_checks import require_none_sought
from quorate.publishing.projects.missed_lookups import list_missed_lookups, list_named_variables
from quorate.publishing.projects.outside_files import offer_copies
from quorate.publishing.projects.project_lock import open_project_record
from quorate.publishing.projects.project_packages import ProjectPackages
from quorate.publishing.projects.project_results import ProjectRun, check_links, review_old_results
from quorate.publishing.projects.step_results import StepInputs, StepResult, StepRun
from quorate.publishing.projects.step_starts import (
    COMMON_SEED,
    StepStarts,
    draw_seed,
    has_drawn_secrets,
    list_starts,
    read_present_ms,
    with_starts,
)
from quorate.publishing.projects.tex_files import explain_tex_failure, find_tex_files, list_lacked_by_products
from quorate.publishing.recipe_runs import require_bundle_terms
from quorate.scripts.job_files import named_as
from quorate.scripts.languages.launchers import LAUNCHER_SUFFIX
from quorate.scripts.languages.table import LANGUAGE_OF_PROFILE
from quorate.scripts.request import RunRequest
from quorate.scripts.settings.host_settings import name_own_zone
from quorate.scripts.steps.named_files import is_code
from quorate.texts.strict_parsers import time_text

ALWAYS_MAKE = "QUORATE_ALWAYS_MAKE=1"
"""Makes a `make` that a script starts rebuild all targets, even those that are newer than their sources."""
_MAKEFILE = re.compile(r"(?i)(.*/)?((gnu)?makefile[^/]*|[^/]*\.mk)")
PROGRESS_S = 30
_Outcome = TypeVar("_Outcome")
_StepEnd = tuple[StepResult, Callable[[LargeFile], Path]]
"""A step's result, and a function that returns the local path of each of its large files."""


class ProjectChoices(NamedTuple):
    """The options of a project run.

    `clock_ms` is the clock that the user has fixed; without it, a step starts at the present time. `is_forced` runs
    unchanged steps too. The steps do not see the `excluded` files. The first step runs once for each *element* of
    `array`, which is a seed or an input file. `on_drafted` is called once the request has been validated.
    """

    clock_ms: int | None = None
    is_forced: bool = False
    array: StepArray | None = None
    unsent: Sequence[str] = ()
    """On a remote host (`--on`), the project's files that were not sent to it. A directory ends with a slash."""
    excluded: Sequence[Path] = ()
    on_drafted: Callable[[Draft], None] = lambda draft: None
    beside_step: Callable[[ProjectRun, ProjectRecord, NativeScripts, str], Awaitable[None]] | None = None
    """Runs in parallel with each step. It gets the run so far, the record, the engine and a result directory."""
    place: Place = HERE
    user_variables: Sequence[str] | None = None
    """On a remote host, the value for `RunRequest`."""
    wants_plain_run: bool = False
    """Whether publishing also runs the command outside the sandbox. Only the user may ask for that, never a file."""
    may_withhold: bool = False
    """Whether the run is for a bundle that may withhold files, so that its seeds must be secret."""


class Project:
    """Runs the steps of one command, possibly several times. The large results exist until `close`."""

    def __init__(
        self, request: RunRequest, choices: ProjectChoices, runner: LocalRunner, record: ProjectRecord
    ) -> None:
        self.record = record
        self.runner = runner
        if choices.array:  # The step that combines the results must not see those of an earlier, larger array.
            choices = choices._replace(excluded=(*choices.excluded, Path(ELEMENTS_FOLDER)), beside_step=None)
        self._request = request
        self._used = request
        self._choices = choices
        self._packages = ProjectPackages(record, request, runner.progress)
        self._starts = StepStarts(record, must_be_secret=choices.may_withhold, is_forced=choices.is_forced)
        self._folders = contextlib.ExitStack()
        self._has_run: set[str] = set()
        self._shares_sandbox = any(request.inputs)  # The steps share one standard input.
        self._remakes_all = True
        self._accepts_lack = False  # whether later steps run although an earlier one lacked something

    @property
    def request(self) -> RunRequest:
        """The command as the user has given it."""
        return self._request

    def close(self) -> None:
        self._folders.close()

    def run(self) -> ProjectRun:
        """Run the steps, and repeat while they turn out to need more files. Raises a UserError, JobError or
        WorldError."""
        return self._run_until_complete(self._attempt, is_observed=True)

    def send(self, submit: Callable[[ProjectRun], _Outcome], allowance: RunAllowance) -> _Outcome:
        """Have `submit` run the steps elsewhere, again if it raises RunAgain. It gets a run without results."""
        outcome = self._run_until_complete(lambda draft: submit(self._prepare(draft)), allowance, is_observed=False)
        self._packages.keep()
        return outcome

    def _run_until_complete(
        self, attempt: Callable[[Draft], _Outcome], allowance: RunAllowance | None = None, *, is_observed: bool
    ) -> _Outcome:
        request = dataclasses.replace(self.record.add_found(self._request), is_observed=is_observed)
        request = dataclasses.replace(request, lock_packages=self._packages.lock)
        zone = self.record.state.time_zone
        if zone and "TZ" not in request.environment and zone != name_own_zone():
            request = dataclasses.replace(request, time_zone=zone)
            self.runner.progress("clock", f"the steps have the project's time zone {zone}; --env TZ=ZONE sets another")
        if not is_observed:
            recorded = find_recorded_inputs(self._request)
            old = set(filter(self.record.is_own_file, self.record.state.files)).difference(recorded)
            request = dataclasses.replace(request, recorded=recorded, old_results=old)
        if array := self._choices.array:  # Unlike `--file`, a pattern gives no consent to publish these files.
            request = dataclasses.replace(request, files=(*request.files, *array.files))
        draft = self._redraft(request, allowance.budget_micro if allowance else None)
        self._choices.on_drafted(draft)
        check_links(self.record, request, draft, self.runner)
        if self._choices.is_forced:
            self.record.state.checks.clear()
        self.record.save()
        allowance = allowance or RunAllowance(None, self._used.files, self._used.folders)
        return run_until_complete(draft, attempt, self._redraft, self.runner.announce_repeat, allowance)

    def _redraft(self, request: RunRequest, budget_micro: int | None) -> Draft:
        """Draft the request with all files that earlier runs of this command have needed."""
        self._used = dataclasses.replace(request, files=[*dict.fromkeys((*self._used.files, *request.files))])
        return self._draft(self._used, budget_micro)

    def _attempt(self, draft: Draft) -> ProjectRun:
        """Run or skip each step once. Raises RunAgain if the run must be discarded and repeated, for example because it
        lacked a hidden *by-product* of TeX, such as a .bbl file."""
        self.runner.announce(draft)
        run = self.runner.follow(partial(self._run_steps, self._prepare(draft)))
        if self._choices.unsent and self._request.needed != "skip":
            require_none_sought(run.steps, self._choices.unsent)
        checked = RunRecord(run.draft.origin, run.ran.elements)
        if draft.on_unsent and (tools := checked.lacked_tools()):
            draft.on_unsent(tools)
        if reason := self._change_sandboxes(run) or self._add_found_code(run):
            raise RunAgain(self._used, reason=reason)
        checked.require_complete(draft.on_unsent)
        if draft.on_unsent and (variables := list_named_variables(run)):
            draft.on_unsent(variables)
        is_ok = run.ran.elements[0].ok
        if is_ok and len(run.steps) < len(StepChain(run.task).groups):
            self._accepts_lack = True
            raise RunAgain(self._used, reason="the later steps run without what was missing")
        if lacked := list_lacked_by_products(run):
            self.record.store(READ_BY_PRODUCTS, lacked.union(self.record.load(READ_BY_PRODUCTS, set[str]) or ()))
            raise RunAgain(self._used, some(sorted(map(name_of, lacked))))
        if folder := self.offer_outside_files(run, self.runner.ask):
            raise RunAgain(self._used, reason=f"the steps run again with your files in {folder}/")
        self._explain_failure(run)
        for line in list_missed_lookups(run):
            self.runner.progress("note", line)
        review_old_results(self.record, run, self.runner.out, self.runner.progress)
        self._check_array(run)
        if is_ok:
            self._packages.keep()
            self.record.keep_last_run(self._request, self._used, run.input_names)
        return run

    def offer_outside_files(self, run: ProjectRun, ask: Callable[[str], bool] | None) -> str:
        """Offer to copy outside files that the run lacked into the project. Return their directory, or ""."""
        for find_files in (find_figure_files, find_tex_files):
            files = find_files(run, self.runner.progress)
            if offer_copies(files, self.record, self.runner.progress, ask):
                return files.folder
        return ""

    def repeat(self, run: ProjectRun, tree: JobTree) -> ProjectRun:
        """Run the steps of `run` on other files, without showing their output."""
        self._accepts_lack = True
        view = run.view._replace(tree=tree)
        return run_blocking(self._run_steps(run._replace(view=view), watch=None))

    def forget_results(self) -> None:
        """Make each step run once more, even if its stored result seems to be right."""
        self._choices = self._choices._replace(is_forced=True)
        self._has_run.clear()

    def _draft(self, request: RunRequest, budget_micro: int | None = None) -> Draft:
        draft = pack_for_this_machine(self.runner.draft(request, budget_micro))
        require_bundle_terms(draft)
        return dataclasses.replace(runnable_here(draft), choices=())

    def _prepare(self, usual: Draft) -> ProjectRun:
        """Return the run before its first step, with all that determines its results, wherever it will run."""
        assert usual.origin is not None
        started_ms = Millis(self._choices.clock_ms or read_present_ms())
        draft = with_machine_limits(dataclasses.replace(usual, started_ms=started_ms), self.runner.out)
        draft = self._share_memory(usual, draft)
        task = build_task(draft)
        task = replace(task, workspace=replace(task.workspace, tree=InputTree((), (), ())))  # The view fills it.
        settings = settings_of(task.workspace)
        scripts = [name_step(step) for step in settings.steps]
        view = show_project(read_tree(task), usual.origin, self._request, scripts, self.record, self._choices.excluded)
        is_shared = self._shares_sandbox or _builds_extensions(task, settings.steps[0])
        marks = {ARRAY_FILE: msgspec.json.encode(self._choices.array)} if self._choices.array else {}
        if marks and is_shared:
            message = "the steps of an array cannot share standard input, links, files in /tmp or a compiled extension"
            raise ContradictoryOptions(message, field="seeds", fix="let them pass on plain files in the project")
        if marks or (settings.steps[1:] and not is_shared):
            view = view._replace(tree=view.tree._replace(files={**view.tree.files, **marks, SEPARATE_STEPS_FILE: b""}))
        if self._remakes_all:  # A later step's seed depends on its arguments, so ALWAYS_MAKE would change it.
            steps = (
                replace(one, arguments=("--always-make", *one.arguments)) if one.kind == "make" else one
                for one in settings.steps
            )
            settings = replace(settings, steps=tuple(steps))
        variables = [ALWAYS_MAKE] if self._remakes_all and _may_run_make(draft, scripts, view) else []
        task = _add_variables(with_tree(task, view.tree, settings), view, variables)
        return ProjectRun(usual, draft, task, view, (), RanHere((), (), 0), self._choices.place)

    def _share_memory(self, usual: Draft, draft: Draft) -> Draft:
        """Divide this machine's memory among an array's elements. Under Slurm, use the default memory limit."""
        memory_bytes = usual.limits.memory_bytes
        if not self._choices.place.cluster:
            if not self._choices.array:
                return draft
            count = min(len(self._choices.array.values), slots_of_cores(draft.resources.cpu_cores))
            memory_bytes = max(memory_bytes, draft.limits.memory_bytes // count // MIB * MIB)
        return dataclasses.replace(draft, limits=replace(draft.limits, memory_bytes=memory_bytes))

    async def _run_steps(self, run: ProjectRun, watch: Watch | None) -> ProjectRun:
        """Run or skip each step in turn, until one fails or turns out to lack a file or a program."""
        draft = run.draft
        view = run.view
        assert draft.origin is not None
        folder = LocalResultFolder(self.runner.out)
        self._folders.callback(folder.close)
        task = with_tree(run.task, view.tree, settings_of(run.task.workspace))
        if self._request.seed is None:  # No step runs with this seed. It only tells their stored results apart.
            task = with_starts(task, [StepStart(COMMON_SEED, 0)])
        earlier = {step.entry_name: step.result.start for step in run.steps}
        observed = replace(task, is_observed=True, records_clock=not self._choices.clock_ms)
        chain = StepChain(replace(observed, result_folder=str(folder.path)))
        origin = replace(
            draft.origin, sent=(*view.drafted, *view.tree.files, *view.tree.folders, *view.tree.links, *view.hidden)
        )
        run = run._replace(draft=dataclasses.replace(draft, origin=origin), task=task, steps=())
        skipped: list[str] = []
        async with self._open_engine(draft) as get_engine:
            must_stop = False
            while not (chain.is_finished or must_stop):
                planned = dict(self._plan_step(chain, one, run.steps, earlier) for one in chain.prepare_together())
                pending = list(planned)
                names = [*map(name_step, chain.groups[len(run.steps)])]
                ends = {inputs: stored for inputs, stored in planned.items() if stored}
                if watch and (count := sum(inputs.entry_name not in self._has_run for inputs in ends)):
                    skipped += [f"{plural(count, 'element')} of {names[0]}"] if chain.next_folder else names
                if missing := [inputs for inputs in pending if inputs not in ends]:
                    self._report_skipped(skipped)
                    self.record.save()  # A cluster's jobs outlive this process.
                    ends |= await self._run_together(await get_engine(), run, chain, missing, watch)
                    self.record.state.submitted_starts = {}
                for inputs in takewhile(lambda _: not chain.is_finished, pending):
                    started = inputs.with_start(ends[inputs][0].start)  # now with the times that it has read
                    step = await _add_to_chain(chain, names[0], started, ends[inputs], watch)
                    # The copies for a link that a step has made are no inputs.
                    step = step._replace(inputs=step.inputs.intersection(view.tree.files))
                    run = run._replace(steps=(*run.steps, step))
                    origin = replace(origin, sent=(*origin.sent, *step.outputs))
                last = run.steps[-len(pending) :]
                must_stop = not chain.is_finished and self._must_stop(origin, last)
        self._report_skipped(skipped)
        return self._finish(run._replace(task=with_starts(task, list_starts(run.steps))), chain, folder)

    def _plan_step(
        self, chain: StepChain, task: Task, steps: Sequence[StepRun], earlier: Mapping[str, StepStart]
    ) -> tuple[StepInputs, _StepEnd | None]:
        """Return the inputs of the step after `steps` with its start, and its stored result if it need not run.

        A run that is repeated for a bundle keeps its `earlier` starts, because the author has seen their results.
        """
        inputs = StepInputs(task, chain.outputs)
        stored = self._load_result(inputs)
        if start := earlier.get(inputs.entry_name):
            inputs = inputs.with_start(start)
            return inputs, self._reuse(inputs, stored)
        array = self._choices.array
        has_named_seed = self._request.seed is not None or (chain.next_folder and array and array.seeds)
        clock_ms = 0 if self._choices.clock_ms else read_present_ms(steps)
        fresh = StepStart(None if has_named_seed else draw_seed(), clock_ms)
        if stored and (start := self._starts.recall(fresh, stored)):
            recalled = inputs.with_start(start)
            if end := self._reuse(recalled, stored):
                return recalled, end
        if self._choices.place.cluster:
            fresh = self._starts.resume(fresh, task)
        return inputs.with_start(self._starts.choose(fresh, inputs)), None

    async def _run_together(
        self,
        engine: NativeScripts,
        run: ProjectRun,
        chain: StepChain,
        pending: Sequence[StepInputs],
        watch: Watch | None,
    ) -> dict[StepInputs, _StepEnd]:
        """Run one step, or an array's elements. If an element fails, the others finish and are kept."""
        names = some([*map(name_step, chain.groups[len(run.steps)])])
        clock_ms = settings_of(pending[0].task.workspace).clock_ms
        if watch and abs(read_present_ms() - clock_ms) > 12 * HOUR_MS:
            way = f"as in {SAVED_COMMAND_FILE}" if self._choices.clock_ms else "as before; --force sets it to now"
            self.runner.progress("clock", f"of {names} starts at {time_text(clock_ms)}, {way}")
        if not chain.next_folder:
            if watch and chain.groups[1:]:
                self.runner.progress("running", WaitingNote(names))
            return {pending[0]: await self._run_step(engine, run, chain, pending[0], watch)}
        self.runner.progress("running", f"{plural(len(pending), 'element')} of {names}")
        ends: dict[StepInputs, _StepEnd] = {}
        noted_at = time.monotonic()

        async def run_element(inputs: StepInputs) -> None:
            nonlocal noted_at
            ends[inputs] = await self._run_step(engine, run, chain, inputs, None)
            if time.monotonic() > noted_at + PROGRESS_S and not self._choices.place.cluster:  # Slurm reports its own.
                noted_at = time.monotonic()
                self.runner.progress("running", f"{len(ends):,} of {len(pending):,} elements have ended")

        await for_each(pending, run_element, min(len(pending), engine.slots))
        return ends

    @contextlib.asynccontextmanager
    async def _open_engine(self, draft: Draft) -> AsyncIterator[Callable[[], Awaitable[NativeScripts]]]:
        """Yield a function that returns the engine, starting it lazily so that a run of skipped steps needs none."""
        async with contextlib.AsyncExitStack() as stack:
            engines: list[NativeScripts] = []

            async def get_engine() -> NativeScripts:
                if not engines:
                    slots = (
                        count_slots(draft.resources.cpu_cores, draft.limits.memory_bytes) if self._choices.array else 2
                    )
                    engines.append(
                        await stack.enter_async_context(open_native_engine(draft, slots, self._choices.place))
                    )
                return engines[0]

            yield get_engine

    def _load_result(self, inputs: StepInputs) -> StepResult | None:
        if self._choices.is_forced and inputs.entry_name not in self._has_run:
            return None
        return self.record.load(inputs.entry_name, StepResult)

    def _reuse(self, inputs: StepInputs, result: StepResult | None) -> _StepEnd | None:
        """Return the step's stored result if it is still valid, and its large files are where they were saved."""
        if result is None or not inputs.is_unchanged(result) or not _is_within(result.done, inputs.task):
            return None
        large = (file for file in list_outputs(result.done).values() if isinstance(file, LargeFile))
        places = {file: place for file in large if (place := self.record.find_saved_file(file.sha256))}
        is_complete = all(isinstance(one, bytes) or one in places for one in list_outputs(result.done).values())
        return (result, places.__getitem__) if is_complete else None

    async def _run_step(
        self, engine: NativeScripts, run: ProjectRun, chain: StepChain, inputs: StepInputs, watch: Watch | None
    ) -> _StepEnd:
        task = replace(inputs.task, result_folder=chain.make_step_folder())

        def glimpse() -> Glimpse | None:
            return chain.shift(seen) if (seen := engine.glimpse(task.id)) else None

        async with contextlib.AsyncExitStack() as stack:
            beside = []
            if watch and not self._choices.place.cluster and (work := self._choices.beside_step):
                run = run._replace(task=with_starts(run.task, [*list_starts(run.steps), inputs.start]))
                beside.append(asyncio.ensure_future(work(run, self.record, engine, chain.make_step_folder())))
                stack.push_async_callback(cancel_all, beside)
            running = engine.run(task)
            result = inputs.describe_result(await (watched(running, glimpse, watch) if watch else running))
            await asyncio.gather(*(beside if result.done.status is RunStatus.SUCCESS else ()))
        require_unchanged([file for file in task.local_files if file.path in result.read])
        if reason := self._starts.discard_if_misused(inputs, result):
            raise RunAgain(self._used, reason=reason)
        self._has_run.add(inputs.entry_name)
        if result.done.status is RunStatus.SUCCESS:
            self.record.store(inputs.entry_name, result)
        return result, lambda file: Path(task.result_folder, file.path)

    def _must_stop(self, origin: Origin, steps: Sequence[StepRun]) -> bool:
        """Return whether to stop before the later steps, because `steps` will have to run again anyway."""
        ends = [step.result.done for step in steps]
        if list_recorded(ends[0], "shared") and not steps[0].folder:
            return True
        checked = RunRecord(origin, [element_of(0, str(one.status), one.exit_code, b"", one.files) for one in ends])
        return not self._accepts_lack and bool(checked.unsent() or checked.unreached())

    def _finish(self, run: ProjectRun, chain: StepChain, folder: LocalResultFolder) -> ProjectRun:
        """Add the result of the whole chain to `run`, and remember what its steps have read."""
        places = {path: Path(one.source) for path, one in chain.tree.files.items() if isinstance(one, LocalFile)}
        ran = describe_execution(chain.finish(), run.draft.limits.run_ms, folder, keeps_folder=True)
        final: dict[LargeFile, FolderSource] = {}
        for content in list_contents(ran.elements[0].files).values():
            if isinstance(content, LargeContent) and isinstance(content.source, RunFolderSource):
                final[content.file] = content.source
                if not places[content.file.path].is_relative_to(folder.path):  # Saved by an earlier run.
                    content.source.note_renamed(content.file, places[content.file.path])
        steps = tuple(step._replace(locate=partial(_locate, final, step)) for step in run.steps)
        for name in {step.name for step in steps}:
            read = {path for step in steps if step.name == name for path in step.inputs}
            self.record.state.inputs[name] = sorted(
                read.difference(run.draft.origin.renamed if run.draft.origin else ())
            )
        self.record.save()
        large = tuple(file for file in run.task.local_files if file.path in run.inputs)
        return run._replace(draft=dataclasses.replace(run.draft, local_files=large), steps=steps, ran=ran)

    def _report_skipped(self, names: list[str]) -> None:
        if names:
            self.runner.progress("skipped", f"{some(names)}: unchanged")
            names.clear()

    def _change_sandboxes(self, run: ProjectRun) -> str:
        """Switch to a shared sandbox, or stop forcing make to rebuild, if the run needs that.

        Return the reason to run again, or an empty string.
        """
        step = run.steps[-1]
        done = step.result.done
        if (
            run.ran.elements[0].ok
            and len(run.steps) < len(StepChain(run.task).groups)
            and list_recorded(done, "shared")
            and not step.folder
        ):
            self._shares_sandbox = True
            return f"{printable(step.name)} leaves links or files in /tmp, so all steps run again in one sandbox"
        if self._remakes_all and not self._request.fetch and any(map(_has_make_failed_offline, run.steps)):
            self._remakes_all = False
            return "a rule needs the network or a missing program, so make keeps the targets that are up to date"
        return ""

    def _add_found_code(self, run: ProjectRun) -> str:
        """Add the scripts and pickles that the run has read. Return a reason to run again if they need packages."""
        view = run.view
        found = [path for path in sorted(run.inputs - view.drafted) if _may_need_packages(path, view.tree.files[path])]
        if not found:
            return ""
        names = [named_as(path, view.sources[path]) for path in found]
        draft = self._redraft(dataclasses.replace(self._used, files=names), None)
        tree = read_tree(build_task(draft))
        compared = [path for path in tree.files if path in found or not is_users_file(path)]
        if draft.module == run.usual.module and all(tree.files[path] == view.tree.files.get(path) for path in compared):
            return ""
        return f"that run did not have the packages of {some([*map(name_of, found)])}; it runs again with them"

    def _check_array(self, run: ProjectRun) -> None:
        require_combined(run.steps)
        has_named_seeds = self._choices.array and self._choices.array.seeds
        draws_secrets = any(step.folder and has_drawn_secrets(step.result) for step in run.steps)
        if has_named_seeds and draws_secrets and KNOWN_SEED not in self._request.allow:
            raise describe_known_seed("the script drew secret random numbers", run.steps[0].name)
        for line in list_warnings(run.steps):
            self.runner.progress(
                "warning", ImportantNote(f"{line}; {{}} in its arguments becomes the seed or the file")
            )
        if self._choices.array and run.ran.elements[0].ok:
            top = self.runner.out or Path()
            present = {
                path.relative_to(top).as_posix() for path in (top / ELEMENTS_FOLDER).rglob("*") if path.is_file()
            }
            others = present - run.ran.elements[0].files.keys()
            if old := sorted(name for name in others if not self.record.is_own_file(os.path.relpath(top / name))):
                self.runner.progress("note", ImportantNote(f"these files are not from this run: {some(old, 3)}"))

    def _explain_failure(self, run: ProjectRun) -> None:
        """Tell the user if a failed step has looked for a hidden file, or any step for git's history."""
        done = run.steps[-1].result.done
        sought = {place.lstrip("/") for kind in ("missing", "folders") for place in list_recorded(done, kind)}
        # Interpreter profiles are hidden too, but they are not old results.
        names = sorted(sought.intersection(map(name_of, run.view.hidden)) - LANGUAGE_OF_PROFILE.keys())
        if folders := [os.path.dirname(name) for name in names if ".git" in Path(name).parts]:
            message = f"the step did not see the history in {folders[0]}, because that would become public"
            options = Options(dirs=folders[0], disclose=folders[0]).for_command_line()
            fix = f"add {options} before the program's name"
            self.runner.progress("note", f"{message}; if it needs that, {fix}")
        elif message := explain_tex_failure(run):
            self.runner.progress("note", ImportantNote(message))
        elif done.exit_code and names:
            message = f"the step did not see {some(names)}, which an earlier run of these steps has written"
            self.runner.progress("note", f"{message}; if that is an input, pass it with --file")


@contextlib.contextmanager
def open_project(request: RunRequest, choices: ProjectChoices, runner: LocalRunner) -> Iterator[Project]:
    """Yield the project in the current directory, with the command that `request` describes."""
    with (
        open_project_record(runner.progress) as record,
        contextlib.closing(Project(request, choices, runner, record)) as project,
    ):
        yield project
        report_differences(record, runner.progress)  # Last, so that the steps' output does not bury them.


async def cancel_all(running: Collection[asyncio.Future[Any]]) -> None:
    """Cancel the futures, and wait until they have ended."""
    for one in running:
        one.cancel()
    await asyncio.gather(*running, return_exceptions=True)


def _may_run_make(draft: Draft, scripts: Collection[str], view: ProjectView) -> bool:
    """Return whether a script may start make. Only then is ALWAYS_MAKE set, because a bundle shows it to readers."""
    has_make = any(one.package == "make" for one in lock_of(draft.module).conda)
    return has_make and {*scripts} != {"make"} and any(map(_MAKEFILE.fullmatch, view.tree.files))


def _has_make_failed_offline(step: StepRun) -> bool:
    """Return whether make has failed, as the step or inside it, in a run that lacked the network or a program."""
    done = step.result.done
    programs = {os.path.basename(command.partition(" ")[0]) for command, _ in step.result.failed}
    has_failed = done.exit_code if step.name == "make" else "make" in programs
    return bool(has_failed) and any(list_recorded(done, kind) for kind in ("hosts", "sockets", "programs"))


def _add_variables(task: Task, view: ProjectView, variables: Collection[str]) -> Task:
    """Return the task with these variables, and those that declare startup files such as `.Rprofile` to readers."""
    drafted = {path: one for path in view.drafted if isinstance(one := view.tree.files.get(path), bytes)}
    given = (*variables, *task.workspace.environment, *list_announcements(drafted))
    entries = {entry.partition("=")[0]: entry for entry in given}
    return replace(
        task, workspace=replace(task.workspace, environment=tuple(map(entries.__getitem__, sorted(entries))))
    )


async def _add_to_chain(chain: StepChain, name: str, inputs: StepInputs, end: _StepEnd, watch: Watch | None) -> StepRun:
    """Show what a step has printed, and pass its files on to the later ones."""
    result, locate = end
    read = frozenset(result.read.keys() - chain.outputs.keys())
    step = StepRun(name, inputs.task, inputs.tree, result, read, locate, chain.next_folder, inputs.entry_name)
    printed, log = b"" if step.folder else result.done.output, result.done.log
    if watch:
        await watch(chain.shift(Glimpse(0, None, Tail(len(printed), printed), Tail(len(log), log))))
    chain.add_step(result.done, locate)
    return step


def _builds_extensions(task: Task, first: Step) -> bool:
    """Return whether the first step compiles extensions. They are not results, so later steps need the same sandbox."""
    return first.path == "setup.py" and "build_ext" in task.args


def name_step(step: Step) -> str:
    """Return the name of a step: its script, or else its kind. Results belong to this name, whatever the arguments."""
    return step.path.removesuffix(LAUNCHER_SUFFIX) or step.kind


def _is_within(done: Execution, task: Task) -> bool:
    """Return whether a stored run stayed within the limits of the task."""
    limits = task.limits
    has_disk = not limits.disk_bytes or done.disk_peak_bytes <= limits.disk_bytes
    return has_disk and done.memory_peak_bytes <= limits.memory_bytes and done.wall_ms <= limits.run_ms


def _locate(final: dict[LargeFile, FolderSource], step: StepRun, file: LargeFile) -> Path:
    """Return the local path of a step's large file. Saving moves the file, unless a later step has replaced it."""
    moved = replace(file, path=move_path(file.path, step.folder))
    return final[moved].locate(moved) if moved in final else step.locate(file)


def _may_need_packages(path: str, content: bytes | LocalFile) -> bool:
    return (
        is_code(Path(name_of(path)))
        or (isinstance(content, bytes) and content[:1] == b"\x80")
        or path.endswith((".pkl", ".pickle", ".joblib", *C_SUFFIXES))
    )
