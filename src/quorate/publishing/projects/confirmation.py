"""Confirms the steps of a project run: it runs each exactly as a reader will, and compares the bytes.

Once all steps are confirmed, the probes (`probes.py`) test whether any input is really an old result. Passed
confirmations and probes are stored in the project record, and are not repeated.
"""

from __future__ import annotations

import contextlib
import os
import re
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import NamedTuple, TypeVar, get_args

import msgspec
from msgspec.structs import replace

from quorate.client.draft import Draft
from quorate.client.local.local_result_folder import LocalResultFolder
from quorate.client.local.local_run import build_task, describe_execution, open_native_engine
from quorate.client.local.machine_limits import count_slots
from quorate.client.local.places import Place
from quorate.client.results.array_elements import Element, element_of
from quorate.client.results.large_files import FolderSource
from quorate.crypto.digests import digest
from quorate.execute.engine import Execution, Task
from quorate.execute.native.engine import NativeScripts
from quorate.execute.native.package_builds import list_recipes
from quorate.execute.native.program import lock_of
from quorate.execute.native.step_chain import StepChain, list_outputs, list_recorded, read_tree
from quorate.execute.native.store import NativeStore
from quorate.execute.packages.cache import for_each
from quorate.files.file_formatting import plural, printable, some
from quorate.files.job_paths import name_of
from quorate.model.locks.source_lock import SourceLock
from quorate.model.runs.large_files import LargeFile
from quorate.model.runs.trap import RunStatus
from quorate.publishing.differences import Difference, find_differences
from quorate.publishing.progress import Progress
from quorate.publishing.project_record import ProjectRecord
from quorate.publishing.projects.probes import (
    Finding,
    Probe,
    judge_probe,
    list_further_probes,
    list_probes,
    require_reproduced,
)
from quorate.publishing.projects.project_results import ProjectRun
from quorate.publishing.projects.step_results import StepInputs, StepRun
from quorate.publishing.recipe_runs import RecipeRun, draft_run

_ADDRESS = re.compile(rb"0x[0-9a-f]{6,16}|(?<![\d.])(2[6-9]|[3-6]\d|70)\d{12}(?![\d.])")
"""A printed memory address, or an `id()` in the range of a job's addresses. Times like 20240131120000 are lower."""


class Mismatch(NamedTuple):
    """How the confirmation of a step differs from its first run."""

    difference: Difference
    step_index: int
    done: Execution  # the confirming run
    is_in_addresses: bool
    """Whether only printed memory addresses differ. They depend on the number of files in the run."""

    def has_bytes_of(self, other: Execution) -> bool:
        """Return whether another run of the step has given the same bytes as this confirmation."""
        return (other.output, list_outputs(other)) == (self.done.output, list_outputs(self.done))


class Verdict(NamedTuple):
    """The findings of the confirmations and probes.

    `reproduced` has the user's files that a step rewrites with the same bytes if they are absent. `earlier_results` are
    other inputs that a step can write, and `unprobed` are the inputs whose probes were inconclusive or were not run.
    """

    mismatch: Mismatch | None
    reproduced: frozenset[str]
    is_confirmed: bool = False
    earlier_results: frozenset[str] = frozenset()
    unprobed: frozenset[str] = frozenset()


class _Confirmation(NamedTuple):
    key: bytes
    step_index: int
    step: StepRun
    task: Task


_Check = TypeVar("_Check", _Confirmation, Probe)


class _StepFiles(FolderSource):
    def __init__(self, locate: Callable[[LargeFile], Path]) -> None:
        super().__init__(Path())
        self._locate = locate

    def locate(self, file: LargeFile) -> Path:
        return self._locate(file)


class StepChecker:
    """Confirms and probes steps, in parallel if possible. Large results are kept temporarily near `destination`."""

    def __init__(self, destination: Path, progress: Progress) -> None:
        self.spare_runs: dict[bytes, tuple[Execution, Path]] = {}
        """Successful runs that have not confirmed a step yet, by task digest. Each can replace a run of that task."""
        self._destination = destination
        self._progress = progress
        self._turn = "a second time"

    async def run_early(self, run: ProjectRun, recipe: RecipeRun, engine: NativeScripts, folder: str) -> None:
        """Start the confirmation of the step after those of `run` during its first run, using a guessed `recipe`."""
        chain = StepChain(replace(build_task(draft_run(recipe)), result_folder=folder))
        for step in run.steps:
            chain.add_step(step.result.done, step.locate)
        task = replace(chain.prepare_step(), id=b"early", result_folder=chain.make_step_folder())
        done = await engine.run(task)
        if done.status is RunStatus.SUCCESS:
            self.spare_runs[_hash_task(task)] = done, Path(task.result_folder)

    async def check(self, run: ProjectRun, recipe: RecipeRun, record: ProjectRecord) -> Verdict:
        """Check those steps of `run` that need it. `recipe` is what the bundle will hold.

        Raises PolicyRefused if a step uses a file that it would write differently.
        """
        draft = draft_run(recipe)
        await _confirm_builds(draft, run.place, self._progress)
        with contextlib.closing(LocalResultFolder(self._destination)) as folder:
            chain = StepChain(replace(build_task(draft), result_folder=str(folder.path)))
            verdict = await self._confirm(run, draft, chain, record)
            if verdict.mismatch or verdict.reproduced:
                return verdict
            return await _Prober(run, draft, chain, record, self._progress).probe_all()

    async def _confirm(self, run: ProjectRun, draft: Draft, chain: StepChain, record: ProjectRecord) -> Verdict:
        mismatches: list[Mismatch] = []
        reproduced: set[str] = set()

        def judge(check: _Confirmation, done: Execution, folder: Path) -> None:
            describe_execution(done, check.task.limits.run_ms)  # Raises an error if this machine has failed.
            if paths := _list_reproduced(run, check, done):
                reproduced.update(paths)
            elif mismatch := _compare(check, done, folder):
                mismatches.append(mismatch)
            else:
                record.state.checks.append(check.key)
                record.save()
                return
            # Keep the run to confirm a retry without the old results, unless it has large files, which get deleted.
            if done.status is RunStatus.SUCCESS and LargeFile not in map(type, list_outputs(done).values()):
                self.spare_runs[_hash_task(check.task)] = done, folder

        todo = []
        for check in _list_confirmations(run, chain):
            if check.key in record.state.checks:
                continue
            if self.spare_runs and (spare := self.spare_runs.pop(_hash_task(check.task), None)):
                judge(check, *spare)
            else:
                todo.append(check)
        if todo:
            subject = "it" if len(todo) == len(run.steps) else some([*dict.fromkeys(one.step.name for one in todo)])
            self._progress("again", f"running {subject} {self._turn}, to check that it produces the same bytes")
            await _run_checks(todo, draft, run.place, chain, judge)
        self._turn = "once more"
        return Verdict(min(mismatches, key=lambda one: one.step_index, default=None), frozenset(reproduced))

    async def finds_results(self, run: ProjectRun, recipe: RecipeRun, record: ProjectRecord, paths: set[str]) -> bool:
        """Run only the probes that hide one of `paths`, and return whether a step then wrote a hidden file itself."""
        draft = draft_run(recipe)
        with contextlib.closing(LocalResultFolder(self._destination)) as folder:
            chain = StepChain(replace(build_task(draft), result_folder=str(folder.path)))
            prober = _Prober(run, draft, chain, record, self._progress)
            probes = prober.list_probes()
            probes += [part for one in probes for part in list_further_probes(run, one)]
            await prober.run_new([one for one in probes if not paths.isdisjoint(one.choice.files)])
            return bool(prober.reproduced)


class _Prober:
    """Runs the probes of one run, and stores their findings. `reproduced` is as in `Verdict`."""

    def __init__(
        self, run: ProjectRun, draft: Draft, chain: StepChain, record: ProjectRecord, progress: Progress
    ) -> None:
        self.reproduced: set[str] = set()
        self._run = run
        self._draft = draft
        self._chain = chain
        self._record = record
        self._progress = progress

    def list_probes(self) -> list[Probe]:
        published = read_tree(build_task(self._draft)).files
        return [one for step in _choose_probed_steps(self._run) for one in list_probes(self._run, step, published)]

    async def probe_all(self) -> Verdict:
        """Run the probes, and then those for the parts of each inconclusive mixed group."""
        probes = self.list_probes()
        await self.run_new(probes)
        mixed = [one for one in probes if one.choice.parts and self._recall(one) == "unknown"]
        further = [part for one in mixed for part in list_further_probes(self._run, one)]
        if not self.reproduced:
            await self.run_new(further)
        divided = {one.key for one in mixed}
        decisive = [*(one for one in probes if one.key not in divided), *further]
        earlier = self._list_files(decisive, "earlier result")
        tested = {path for one in further if self._recall(one) for path in one.choice.files}
        unprobed = self._list_files(decisive, "unknown") | (self._list_files(mixed, "unknown") - tested)
        return Verdict(None, frozenset(self.reproduced), True, earlier, unprobed - earlier)

    async def run_new(self, probes: Sequence[Probe]) -> None:
        """Run the probes that have no stored finding."""
        if todo := [one for one in probes if not self._recall(one)]:
            hidden = sorted({name_of(path) for one in todo for path in one.choice.files or [one.choice.folder]})
            message = f"checking with {plural(len(todo), 'further start')} that these inputs are no old results"
            self._progress("again", f"{message}: {some(hidden, 3)}")
            await _run_checks(todo, self._draft, self._run.place, self._chain, self._judge)

    def _judge(self, probe: Probe, done: Execution, folder: Path) -> None:
        if done.failure:
            describe_execution(done, probe.task.limits.run_ms)
        found = judge_probe(self._run, probe, done)
        if isinstance(found, list):
            self.reproduced.update(found)
            # The steps will restart without these files. Cache this result, so that this step need not run again.
            if not (start := probe.step.result.start).readings:  # those were the times of another computation
                result = StepInputs(probe.task, {}).describe_result(done)
                self._record.store(probe.step.entry_name, replace(result, start=start))
        else:
            self._record.state.checks.append(_hash_finding(probe.key, found))
            self._record.save()

    def _recall(self, probe: Probe) -> str:
        """Return the stored finding of the probe, or an empty string."""
        passed = self._record.state.checks
        return next((word for word in get_args(Finding) if _hash_finding(probe.key, word) in passed), "")

    def _list_files(self, probes: Sequence[Probe], finding: Finding) -> frozenset[str]:
        return frozenset(path for one in probes if self._recall(one) == finding for path in one.choice.files)


def _hash_task(task: Task) -> bytes:
    limits = (task.limits.memory_bytes, task.limits.cpu_cores, task.limits.disk_bytes)
    given = (task.digest, task.entry, task.args, task.stdin, task.workspace, task.local_files, limits)
    return digest("early run", msgspec.msgpack.encode(given))


async def _confirm_builds(draft: Draft, place: Place, progress: Progress) -> None:
    """Build each package from its source a second time, as a reader will. Raises BuildFailed if one differs."""
    lock = lock_of(draft.module)
    if isinstance(lock, SourceLock) and (
        count := sum(not one.is_confirmed(NativeStore().files) for one in list_recipes(lock))
    ):
        progress(
            "again", f"building {plural(count, 'package')} a second time, to check that readers get the same bytes"
        )
        async with open_native_engine(draft, place=place) as engine:
            await engine.make_builder().build_lock(lock, confirms=True)


def _choose_probed_steps(run: ProjectRun) -> Iterator[StepRun]:
    """Yield the steps to probe. Of the runs of one step for several seeds or inputs (those with a `folder`), skip any
    that used the same paths as an earlier one, apart from its arguments."""
    seen = set()
    for step in run.steps:
        used = frozenset({*step.result.read, *step.result.tested, *step.result.used}).difference(step.task.args)
        if not step.folder or used not in seen:
            yield step
        seen.add(used)


def _list_confirmations(run: ProjectRun, chain: StepChain) -> Iterator[_Confirmation]:
    """Yield a confirmation for each step. Each uses the first run's earlier results, so all can run in parallel."""
    pending: list[StepInputs] = []
    for index, step in enumerate(run.steps):
        inputs, *pending = pending or [StepInputs(task, chain.outputs) for task in chain.prepare_together()]
        yield _Confirmation(inputs.compute_confirmation_key(step.result), index, step, inputs.task)
        chain.add_step(step.result.done, step.locate)


async def _run_checks(
    pending: Sequence[_Check],
    draft: Draft,
    place: Place,
    chain: StepChain,
    judge: Callable[[_Check, Execution, Path], None],
) -> None:
    """Run the checks, and pass each result to `judge` in order, with the directory of its large files."""
    waiting = list(reversed(pending))
    results: dict[int, tuple[Execution, Path]] = {}

    async def run(engine: NativeScripts, check: _Check) -> None:
        task = replace(check.task, id=os.urandom(16), result_folder=chain.make_step_folder())
        results[id(check)] = await engine.run(task), Path(task.result_folder)
        while waiting and (end := results.pop(id(waiting[-1]), None)):
            judge(waiting.pop(), *end)

    slots = count_slots(draft.resources.cpu_cores, draft.limits.memory_bytes)
    async with open_native_engine(draft, slots, place) as engine:
        await for_each(pending, lambda check: run(engine, check), min(len(pending), engine.slots))


def _hash_finding(key: bytes, finding: str) -> bytes:
    """Return the key under which the record keeps this finding of a probe."""
    return digest("probe finding", key, finding.encode())


def _list_reproduced(run: ProjectRun, check: _Confirmation, done: Execution) -> list[str]:
    """Return the user's files that a confirmation lacked and then wrote. Raises PolicyRefused if their bytes differ."""
    step = check.step
    absent = (step.tree.files.keys() & run.view.sources.keys()) - read_tree(check.task).files.keys()
    written = (list_outputs(done).keys() & absent) - list_outputs(step.result.done).keys()
    return require_reproduced(step, sorted(written), done) if done.status is RunStatus.SUCCESS else []


def _compare(check: _Confirmation, done: Execution, folder: Path) -> Mismatch | None:
    first = check.step.result.done
    difference = next(
        find_differences(_as_element(first, check.step.locate), _as_element(done, lambda file: folder / file.path)),
        None,
    )
    if difference is None and list_recorded(first, "new_folder") != list_recorded(done, "new_folder"):
        difference = Difference(f"{printable(check.step.name)} made other directories")
    if difference is None:
        return None
    return Mismatch(difference, check.step_index, done, _mask_addresses(first) == _mask_addresses(done))


def _as_element(done: Execution, locate: Callable[[LargeFile], Path]) -> Element:
    return element_of(0, str(done.status), done.exit_code, done.output, done.files, _StepFiles(locate))


def _mask_addresses(done: Execution) -> object:
    outputs = {**list_outputs(done), "": done.output}
    return done.status, {
        path: _ADDRESS.sub(b"", one) if isinstance(one, bytes) else one for path, one in outputs.items()
    }
