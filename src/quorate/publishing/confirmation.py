"""Confirms the steps of a project run: it runs each exactly as a reader will, and compares the bytes.

The step's probes (`probes.py`) run at the same time. Both are remembered once they have passed.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import re
from collections.abc import Callable, Collection, Iterator
from pathlib import Path
from typing import NamedTuple, get_args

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
from quorate.files.file_formatting import plural, printable, some
from quorate.files.job_paths import name_of
from quorate.model.large_files import LargeFile
from quorate.model.source_lock import SourceLock
from quorate.model.trap import RunStatus
from quorate.publishing.differences import Difference, find_differences
from quorate.publishing.probes import Finding, Probe, judge_probe, list_probes, require_reproduced
from quorate.publishing.progress import Progress
from quorate.publishing.project_record import ProjectRecord
from quorate.publishing.project_runs import ProjectRun, cancel_all
from quorate.publishing.recipe_runs import RecipeRun, draft_run
from quorate.publishing.step_results import StepInputs, StepRun

_ADDRESS = re.compile(rb"0x[0-9a-f]{6,16}")


class Mismatch(NamedTuple):
    """How the confirmation of a step differs from its first run."""

    difference: Difference
    step_index: int
    done: Execution
    is_in_addresses: bool
    """Whether only printed memory addresses differ, which move with the number of files."""

    def has_bytes_of(self, other: Execution) -> bool:
        """Return whether another run of the step has given the same bytes as this confirmation."""
        return (other.output, list_outputs(other)) == (self.done.output, list_outputs(self.done))


class Verdict(NamedTuple):
    """What the checks have found.

    `reproduced` has the user's files that a step writes with the same bytes if it does not find them. `earlier_results`
    are other inputs that a step can write, and `unprobed` those about which the probes have shown nothing.
    """

    mismatch: Mismatch | None
    reproduced: frozenset[str]
    earlier_results: frozenset[str]
    unprobed: frozenset[str]


class _Confirmation(NamedTuple):
    key: bytes
    step_index: int
    step: StepRun
    task: Task


class _StepFiles(FolderSource):
    def __init__(self, locate: Callable[[LargeFile], Path]) -> None:
        super().__init__(Path())
        self._locate = locate

    def locate(self, file: LargeFile) -> Path:
        return self._locate(file)


class EarlyRuns:
    """Confirmations that ran beside the first runs of their steps, on a guess at the recipe.

    One counts only if its task turns out to be exactly that of the real recipe.
    """

    def __init__(self) -> None:
        self._ended: dict[bytes, tuple[Execution, Path]] = {}

    async def run_next_step(self, run: ProjectRun, recipe: RecipeRun, engine: NativeScripts, folder: str) -> None:
        """Run the step that follows those of `run`, as a reader of `recipe` would."""
        chain = StepChain(replace(build_task(draft_run(recipe)), result_folder=folder))
        for step in run.steps:
            chain.add_step(step.result.done, step.locate)
        task = replace(chain.prepare_step(), id=b"early", result_folder=chain.make_step_folder())
        self._ended[self._identify(task)] = await engine.run(task), Path(task.result_folder)

    def take(self, task: Task) -> tuple[Execution, Path] | None:
        ended = self._ended.pop(self._identify(task), None) if self._ended else None
        return ended if ended and ended[0].status is RunStatus.SUCCESS else None

    @staticmethod
    def _identify(task: Task) -> bytes:
        limits = (task.limits.memory_bytes, task.limits.cpu_cores, task.limits.disk_bytes)
        return digest(
            "early run",
            msgspec.msgpack.encode(
                (task.digest, task.entry, task.args, task.stdin, task.workspace, task.local_files, limits)
            ),
        )


class StepChecker:
    """Confirms and probes steps, several at once if the machine has room. Large results wait near `destination`."""

    def __init__(self, destination: Path, progress: Progress) -> None:
        self.early = EarlyRuns()
        self._destination = destination
        self._progress = progress

    async def check(self, run: ProjectRun, recipe: RecipeRun, record: ProjectRecord) -> Verdict:
        """Check those steps of `run` that need it. `recipe` is what the bundle will hold.

        Raises PolicyRefused if a step uses a file that it would write differently.
        """
        draft = draft_run(recipe)
        await _confirm_builds(draft, run.place, self._progress)
        published = {file.path for file in recipe.recipe.inputs}
        probes = [probe for step in _choose_probed_steps(run) for probe in list_probes(run, step, published)]
        passed = record.state.checks
        reproduced: set[str] = set()
        mismatches = []
        async with contextlib.AsyncExitStack() as stack:
            folder = stack.enter_context(contextlib.closing(LocalResultFolder(self._destination)))
            chain = StepChain(replace(build_task(draft), result_folder=str(folder.path)))
            due: list[_Confirmation | Probe] = [one for one in _list_confirmations(run, chain) if one.key not in passed]
            ended = {one.key: early for one in due if (early := self.early.take(one.task))}
            due += [one for one in probes if not any(_mark(one.key, word) in passed for word in get_args(Finding))]
            running = {}
            if started := [one for one in due if one.key not in ended]:
                _announce(started, len(run.steps), self._progress)
                slots = count_slots(recipe.recipe.limits.cores, recipe.recipe.limits.memory_bytes)
                engine = await stack.enter_async_context(open_native_engine(draft, slots, run.place))
                turns = asyncio.Semaphore(engine.slots)  # a task that waits in the engine holds open files
                running = {id(one): asyncio.ensure_future(_run(engine, one.task, chain, turns)) for one in started}
                stack.push_async_callback(cancel_all, running.values())
            for one in due:
                done, place = ended.get(one.key) or await running[id(one)]
                if isinstance(one, _Confirmation) or done.failure:
                    describe_execution(done, one.task.limits.run_ms)  # it raises an error if this machine has failed
                found = judge_probe(run, one, done) if isinstance(one, Probe) else _judge(run, one, done, place)
                if isinstance(found, Mismatch):
                    mismatches.append(found)
                elif isinstance(found, list):
                    reproduced.update(found)
                else:
                    passed.append(_mark(one.key, found) if found else one.key)
                    record.save()
        earlier, unknown = (
            frozenset(path for one in probes if _mark(one.key, word) in passed for path in one.choice.files)
            for word in ("earlier result", "unknown")
        )
        return Verdict(next(iter(mismatches), None), frozenset(reproduced), earlier, unknown - earlier)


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
    """Of the elements that have used the same files and folders besides their arguments, only the first is probed."""
    seen = set()
    for step in run.steps:
        used = frozenset({*step.result.read, *step.result.tested, *step.result.used}).difference(step.task.args)
        if not step.folder or used not in seen:
            yield step
        seen.add(used)


def _list_confirmations(run: ProjectRun, chain: StepChain) -> Iterator[_Confirmation]:
    """Each step is given the first results of the earlier ones, so it need not wait for their confirmations."""
    due: list[StepInputs] = []
    for index, step in enumerate(run.steps):
        inputs, *due = due or [StepInputs(task, chain.outputs) for task in chain.prepare_together()]
        yield _Confirmation(inputs.compute_confirmation_key(step.result), index, step, inputs.task)
        chain.add_step(step.result.done, step.locate)


async def _run(engine: NativeScripts, task: Task, chain: StepChain, turns: asyncio.Semaphore) -> tuple[Execution, Path]:
    folder = chain.make_step_folder()
    async with turns:
        return await engine.run(replace(task, id=os.urandom(16), result_folder=folder)), Path(folder)


def _mark(key: bytes, finding: str) -> bytes:
    """Return the key under which the record keeps this finding of a probe."""
    return digest("probe finding", key, finding.encode())


def _announce(started: Collection[_Confirmation | Probe], step_count: int, progress: Progress) -> None:
    names = [one.step.name for one in started if isinstance(one, _Confirmation)]
    choices = [one.choice for one in started if isinstance(one, Probe)]
    hidden = sorted({name_of(path) for choice in choices for path in choice.files or [choice.folder]})
    parts = []
    if names:
        subject = "it" if len(names) == step_count else some([*dict.fromkeys(names)])
        parts.append(f"running {subject} a second time, to check that it produces the same bytes")
    if hidden:
        parts.append(f"checking that these inputs are no old results: {some(hidden, 3)}")
    progress("again", "; ".join(parts))


def _judge(run: ProjectRun, check: _Confirmation, done: Execution, folder: Path) -> Mismatch | list[str] | None:
    """Return how a confirmation differs, or the user's files that it lacked and then wrote with the same bytes."""
    step = check.step
    absent = (step.tree.files.keys() & run.view.sources.keys()) - read_tree(check.task).files.keys()
    written = (list_outputs(done).keys() & absent) - list_outputs(step.result.done).keys()
    if written and done.status is RunStatus.SUCCESS:
        return require_reproduced(step, sorted(written), done)
    return _compare(check, done, folder)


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
