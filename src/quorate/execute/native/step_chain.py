"""Runs each step of a job in its own sandbox, if the job has SEPARATE_STEPS_FILE.

A step sees the job's inputs and the earlier steps' files. It has its own seed and clock, so its output does not depend
on how those files were produced. An author can therefore skip a step, and a full rerun still gives the same bytes. With
ARRAY_FILE, the first step runs once for each array element, and no element sees the results of another. Results depend
on all of this, so a change must apply only to the unreleased edition.
"""

from __future__ import annotations

import contextlib
import hashlib
import os
import posixpath
import shutil
import tempfile
from collections.abc import Callable, Collection, Mapping
from itertools import islice
from pathlib import Path
from typing import NamedTuple

import msgspec
from msgspec.structs import replace

from quorate.crypto.digests import digest
from quorate.errors import InvalidField, MalformedBytes
from quorate.execute.engine import OUTPUT_BYTES_MAX, Execution, Glimpse, Tail, Task
from quorate.execute.native.array_elements import PRINTED_FILE, move_outputs, move_path, named_seed, specialise
from quorate.execute.native.edition_starter import settings_of
from quorate.execute.native.editions import SECOND_EDITION, require_edition
from quorate.execute.native.step_trees import is_below_any, move_tree
from quorate.execute.trees.input_trees import arrange_inputs, find_tree, list_link_copies
from quorate.execute.trees.result_trees import LOST_MAX, ResultTree, read_result_tree, select_links_to
from quorate.files.job_paths import JobFolders
from quorate.files.recorded_texts import list_recorded_texts
from quorate.guest.starter import RECORD
from quorate.model.claim import FUEL_PER_CPU_MS
from quorate.model.runs.large_files import (
    INLINE_TOTAL_BYTES_MAX,
    LARGE_RESULTS_FILE,
    LargeFile,
    LargeFiles,
    LocalFile,
    select_large_paths,
)
from quorate.model.runs.run_settings import (
    CLOCK_MS_MAX,
    SEPARATE_STEPS_FILE,
    SETTINGS_FILE,
    FileTime,
    RunSettings,
    Step,
)
from quorate.model.runs.segments import list_folders_above
from quorate.model.runs.step_array import ARRAY_FILE, ELEMENTS_FOLDER, ELEMENTS_MAX, StepArray, decode_array
from quorate.model.runs.trap import RunStatus
from quorate.model.runs.workspace import (
    FILES_MAX,
    InputTree,
    RunFile,
    Symlink,
    files_bytes,
    path_problem,
    require_paths,
)
from quorate.model.serialization.codec import decode, encode

STEP_INTERVAL_MS = 60_000
"""The offset between the start clocks of consecutive steps, so that files named after the time do not collide."""
_WORK_FOLDER = "dev"
"""The directory in the result directory that holds each step's large files. No result can have this name."""
_TAKEN_NAME = f"quorate: an element wrote to {PRINTED_FILE} or outside/; fix: choose another name\n".encode()
_CHANGED_ELEMENTS = f"quorate: a later step changed {ELEMENTS_FOLDER}/; fix: let it write elsewhere\n".encode()
"""Later steps must not change the elements' results, because a verifier reruns some elements and compares them."""
_MERGED_BYTES_MAX = 2**16
"""A larger *record* (the starter's report) is not deduplicated: the job controls it, and that work is not billed."""
_LOG_GAP = b"\n[...]\n"


class JobTree(NamedTuple):
    """The files that a step sees, their modification times, and the directories that exist even if empty.

    If the job has a tree, some files are `executables`, and those at and below its `links` are copies.
    """

    files: Mapping[str, bytes | LocalFile]
    times_ns: Mapping[str, int]
    folders: frozenset[str]
    executables: frozenset[str] = frozenset()
    links: Mapping[str, str] = {}

    def without(self, paths: Collection[str]) -> JobTree:
        return self._replace(files={path: content for path, content in self.files.items() if path not in paths})

    def describe_inputs(self) -> InputTree:
        """Return those modes, empty directories and links that take effect with these files."""
        folders = self.folders.difference(*map(list_folders_above, self.files))
        links = tuple(Symlink(*pair) for pair in sorted(self.links.items()))
        given = InputTree(tuple(sorted(self.executables & self.files.keys())), tuple(sorted(folders)), links)
        small = [RunFile(path, content) for path, content in self.files.items() if isinstance(content, bytes)]
        return arrange_inputs(
            given, small, (path for path, one in self.files.items() if not isinstance(one, bytes))
        ).tree

    def with_copies(self, links: Mapping[str, str]) -> JobTree | None:
        """Return the tree with these links and their missing copies, or None if those are too many or too large."""
        pairs = dict(islice(list_link_copies(links, self.files), FILES_MAX + 1))
        copies = {
            path: one if isinstance(one := self.files[original], bytes) else one._replace(path=path)
            for path, original in pairs.items()
        }
        size_bytes = sum(len(content) for content in copies.values() if isinstance(content, bytes))
        if len(copies) > FILES_MAX or size_bytes > INLINE_TOTAL_BYTES_MAX:
            return None
        executables = self.executables.union(path for path, original in pairs.items() if original in self.executables)
        return self._replace(files={**copies, **self.files}, executables=executables, links=links)


def read_tree(task: Task) -> JobTree:
    """Return the files of a native task, without its settings."""
    settings = settings_of(task.workspace)
    files: dict[str, bytes | LocalFile] = {file.path: file.content for file in task.workspace.files}
    files |= {file.path: file for file in task.local_files}
    del files[SETTINGS_FILE]
    tree = JobTree(files, {one.path: one.modified_ns for one in settings.file_times}, frozenset(settings.empty_folders))
    if not (given := find_tree(task.workspace)):
        return tree
    given = arrange_inputs(given, task.workspace.files, task.large_input_paths).tree
    links = {link.path: link.target for link in given.symlinks}
    return JobTree(files, tree.times_ns, tree.folders.union(given.folders), frozenset(given.executables), links)


def with_tree(task: Task, tree: JobTree, settings: RunSettings) -> Task:
    """Return the task with these files and settings. Raises a UserError if a job cannot have them."""
    paths = sorted(tree.files)
    present = {*paths, *(file.path for data in task.workspace.data for file in data.files)}
    times = tuple(FileTime(*pair) for pair in sorted(tree.times_ns.items()) if pair[0] in present)
    settings = replace(settings, file_times=times, empty_folders=tuple(sorted(tree.folders)))
    contents = {**tree.files, SETTINGS_FILE: encode(settings)}
    require_paths(paths)
    files = tuple(RunFile(path, content) for path in sorted(contents) if isinstance(content := contents[path], bytes))
    local_files = tuple(content for path in paths if isinstance(content := contents[path], LocalFile))
    workspace = replace(task.workspace, files=files, tree=task.workspace.tree and tree.describe_inputs())
    return replace(task, workspace=workspace, local_files=local_files)


def with_settings(task: Task, **changes: object) -> Task:
    """Return the task with these fields of its settings changed."""
    settings = RunFile(SETTINGS_FILE, encode(replace(settings_of(task.workspace), **changes)))
    files = tuple(settings if file.path == SETTINGS_FILE else file for file in task.workspace.files)
    return replace(task, workspace=replace(task.workspace, files=files))


def has_separate_steps(task: Task) -> bool:
    is_requested = any(file.path == SEPARATE_STEPS_FILE for file in task.workspace.files)
    return is_requested and require_edition(task.entry).number > SECOND_EDITION.number


def find_array(task: Task) -> StepArray | None:
    """Return the array that a native task runs, if any. Raises InvalidField."""
    listed = next((file.content for file in task.workspace.files if file.path == ARRAY_FILE), None)
    return decode_array(listed) if listed is not None and has_separate_steps(task) else None


def list_outputs(done: Execution) -> dict[str, bytes | LargeFile]:
    """Return a sandbox's result files by path, without RECORD, in which the starter reports on the run."""
    files = {file.path: file.content for file in done.files if file.path != RECORD}
    listing = files.pop(LARGE_RESULTS_FILE, None)
    return {**files, **{file.path: file for file in (decode(listing, LargeFiles).files if listing else ())}}


def read_record(done: Execution) -> bytes:
    return next((file.content for file in done.files if file.path == RECORD), b"")


def list_recorded(done: Execution, name: str) -> list[str]:
    """Return the values that the starter (Quorate's code inside the sandbox) has recorded under `name`."""
    return list_recorded_texts(read_record(done), name)


class StepChain:
    """The state of a job between its sandboxes. Call `add_step` for each prepared task, and then `finish`.

    A job without separate steps is a chain of one sandbox. `outputs` holds the files that the steps have written.
    """

    def __init__(self, task: Task) -> None:
        self._task = task
        self._settings = settings_of(task.workspace)
        steps = self._settings.steps
        self.groups: list[tuple[Step, ...]] = [(step,) for step in steps] if has_separate_steps(task) else [steps]
        self.outputs: dict[str, bytes | LargeFile] = {}
        self.tree = read_tree(task)
        self._array = find_array(task)
        self.folders = self._array.folders if self._array else ()
        """The result directory of each array element. The elements are the first entries of `groups`."""
        if self._array:
            self.groups[:1] *= len(self.folders)
            self.tree = self.tree.without([ARRAY_FILE])
        self._inputs = self.tree
        self._entries: set[bytes] = set()
        self._remaining = task.limits
        self._is_parallel = False
        self._has_tree = find_tree(task.workspace) is not None
        self._count = 0
        self._folders: set[str] = set()
        self._deleted: set[str] = set()
        self._lost: tuple[str, ...] = ()
        self._record = b""
        self._total = Execution(status=RunStatus.SUCCESS, counts_fuel=False)
        self._log_end = 0

    @property
    def is_finished(self) -> bool:
        return self._count == len(self.groups) or self._total.status is not RunStatus.SUCCESS

    def prepare_step(self) -> Task:
        """Return the task of the next step. Raises a UserError if the job's files now exceed its limits."""
        return self._prepare(self._count)

    def prepare_together(self, count_max: int = ELEMENTS_MAX) -> list[Task]:
        """Return the tasks that can run now: array elements, each with the job's full time limit, or one step."""
        if self._count >= len(self.folders):
            return [self.prepare_step()]
        self._is_parallel = True
        indices = range(self._count, len(self.folders))[:count_max]
        return [replace(self._prepare(index), id=b"%s %d" % (self._task.id, index)) for index in indices]

    @property
    def next_folder(self) -> str:
        """The result directory of the next array element, or "" if no element is left."""
        return self.folders[self._count] if self._count < len(self.folders) else ""

    def _number_step(self, index: int) -> int:
        return max(0, index - max(0, len(self.folders) - 1))

    def _prepare(self, index: int) -> Task:
        task, settings, number = self._task, self._settings, self._number_step(index)
        group = self.groups[index]
        tree = self.tree if number else self._inputs
        if self._array and not number:
            task = specialise(task, self._array, index)
        clock_ms = min(CLOCK_MS_MAX, (settings.clock_ms or task.started_ms) + number * STEP_INTERVAL_MS)
        # Omit the times of other steps' scripts, so that editing one does not affect a step that never reads it.
        others = {step.path for step in settings.steps} - {step.path for step in group}
        times_ns = {path: time_ns for path, time_ns in tree.times_ns.items() if path not in others}
        step = replace(task, args=() if number else task.args, limits=self._remaining)
        own = replace(settings, steps=group, seed=self._choose_seed(index), later_starts=(), clock_ms=clock_ms)
        own = replace(own, readings=b"") if index else own
        if 0 < index <= len(settings.later_starts):
            start = settings.later_starts[index - 1]
            has_named_seed = self._array and self._array.seeds and not number
            own = replace(own, **(replace(start, seed=None) if has_named_seed else start).changes)
        return with_tree(step, tree._replace(times_ns=times_ns), own)

    def _choose_seed(self, index: int) -> bytes:
        settings = self._settings
        number = self._number_step(index)
        if self._array and self._array.seeds and not number:
            return named_seed(self._array.seeds[index])
        if not number:  # the first step keeps the seed, so it behaves as if it ran alone
            return settings.seed
        group = self.groups[index]
        repeats = self.groups[index - number : index].count(group)
        return digest("step seed", settings.seed, msgspec.msgpack.encode(group), bytes([repeats]))

    def make_step_folder(self) -> str:
        """Create and return a directory for one sandbox's large results, or "" if the job may have none."""
        if not self._task.result_folder:
            return ""
        parent = Path(self._task.result_folder, _WORK_FOLDER)
        parent.mkdir(exist_ok=True)
        return tempfile.mkdtemp(dir=parent)

    def add_step(self, done: Execution, locate: Callable[[LargeFile], Path]) -> None:
        """Merge the next step's result into the job's state. `locate` returns the path of a large result file."""
        folder = self.next_folder
        self._count += 1
        left = self._read_result_tree(done)
        self._add_record(read_record(done).removeprefix(left.encode_entry()), is_element=bool(folder))
        self._add_totals(replace(done, output=b"") if folder else done, folder)
        own = list_outputs(done)
        left = move_tree(left, own, folder) if folder else left
        written = move_outputs(own, done.output, folder, has_tree=self._has_tree)
        places = {
            move_path(path, folder, has_tree=self._has_tree): locate(one)
            for path, one in own.items()
            if isinstance(one, LargeFile)
        }
        gone = set() if folder else self._list_changed(done, "gone").union(left.deleted)
        made = set(left.folders).union(() if folder else self._list_changed(done, "new_folder"))
        kept = {posixpath.dirname(path) for path in gone if path in self.tree.files}
        folders = frozenset(filter(None, ((self.tree.folders | kept) - gone) | made))
        earlier = self.tree.files.items()
        files = {path: one for path, one in earlier if not (path in gone or is_below_any(path, self.tree.links))}
        for path, content in written.items():
            files[path] = content if isinstance(content, bytes) else _describe_local(path, places[path])
        times_ns = {path: time_ns for path, time_ns in self.tree.times_ns.items() if path not in written}
        self.outputs = {path: content for path, content in self.outputs.items() if path not in gone} | written
        executables = self.tree.executables.difference(written, gone).union(left.executables)
        links = {path: target for path, target in self.tree.links.items() if path not in gone and path not in written}
        linked = JobTree(files, times_ns, folders, executables).with_copies(links | left.links)
        self.tree = linked or self.tree
        self._folders = self._folders.difference(gone).union(left.folders)
        self._deleted.update(left.deleted)
        self._lost = (*self._lost, *left.lost)[:LOST_MAX]
        if done.status not in (RunStatus.SUCCESS, RunStatus.NONZERO_EXIT):
            self.fail(done.status, done.log)
        elif folder and len(written) < len(own) + bool(done.output):
            self.fail(RunStatus.NONZERO_EXIT, _TAKEN_NAME, exit_code=1)
        elif self.folders and not folder and any(path.startswith(f"{ELEMENTS_FOLDER}/") for path in (*written, *gone)):
            self.fail(RunStatus.NONZERO_EXIT, _CHANGED_ELEMENTS, exit_code=1)
        elif linked is None or not self._has_room():
            self.fail(RunStatus.OUTPUT_LIMIT)

    def fail(self, status: RunStatus, log: bytes = b"", exit_code: int = 0) -> None:
        self.outputs = {}
        self._record = b""
        self._has_tree = False
        self._total = replace(self._total, status=status, exit_code=exit_code, output=b"", log=log)

    def shift(self, glimpse: Glimpse) -> Glimpse:
        """Convert the running step's live output and processor time into those of the whole job."""
        stdout = Tail(len(self._total.output) + glimpse.stdout.end, glimpse.stdout.data)
        stderr = Tail(self._log_end + glimpse.stderr.end, glimpse.stderr.data)
        return glimpse._replace(cpu_ms=self._total.cpu_ms + glimpse.cpu_ms, stdout=stdout, stderr=stderr)

    def finish(self) -> Execution:
        """Return the job's result. Large files in the step directories are moved to their final paths."""
        files = [RunFile(path, content) for path, content in self.outputs.items() if isinstance(content, bytes)]
        large = tuple(content for _, content in sorted(self.outputs.items()) if isinstance(content, LargeFile))
        files += [RunFile(LARGE_RESULTS_FILE, encode(LargeFiles(files=large)))] if large else []
        left = self._describe_result_tree()
        files += [RunFile(RECORD, record)] if (record := left.encode_entry() + self._record) else []
        if left.is_too_large or files_bytes(files) + len(self._total.output) > INLINE_TOTAL_BYTES_MAX:
            self.fail(RunStatus.OUTPUT_LIMIT)
            return self._total
        for file in large:
            local = self.tree.files[file.path]
            if isinstance(local, LocalFile) and Path(local.source).is_relative_to(self._task.result_folder):
                target = Path(self._task.result_folder, file.path)
                target.parent.mkdir(parents=True, exist_ok=True)
                os.rename(local.source, target)
        return replace(self._total, files=tuple(sorted(files, key=lambda file: file.path)))

    def remove_replaced_files(self) -> None:
        """Delete the large files that a later step has replaced or removed."""
        needed = {one.source for one in self.tree.files.values() if isinstance(one, LocalFile)}
        for folder, _, names in (
            os.walk(Path(self._task.result_folder, _WORK_FOLDER)) if self._task.result_folder else ()
        ):
            for place in {os.path.join(folder, name) for name in names} - needed:
                os.unlink(place)

    def remove_step_folders(self) -> None:
        if self._task.result_folder:
            shutil.rmtree(Path(self._task.result_folder, _WORK_FOLDER), ignore_errors=True)

    def _read_result_tree(self, done: Execution) -> ResultTree:
        """Return the tree of a step's result. A step can forge one, which then counts no more than none."""
        with contextlib.suppress(MalformedBytes):
            return read_result_tree(read_record(done) if self._has_tree else b"")
        return ResultTree()

    def _describe_result_tree(self) -> ResultTree:
        """Return how the files after the last step differ from the job's inputs, besides their content."""
        if not self._has_tree:
            return ResultTree()
        before, after = self._inputs, self.tree
        links = {path: target for path, target in sorted(after.links.items()) if before.links.get(path) != target}
        present = {*after.files, *after.links, *self._folders}
        filled = set[str]().union(*map(list_folders_above, present))
        given = {*before.files, *before.links, *before.folders}
        deleted = (self._deleted & given) - present
        return ResultTree(
            executables=tuple(sorted(after.executables & self.outputs.keys())),
            plain=tuple(sorted((before.executables & self.outputs.keys()) - after.executables)),
            folders=tuple(sorted(self._folders.difference(filled, after.files, after.links))),
            links=links,
            deleted=tuple(sorted(deleted)),
            lost=self._lost,
            links_to_inputs=select_links_to(links, given - deleted),
        )

    def _add_record(self, record: bytes, *, is_element: bool) -> None:
        """Append a record. Skip entries that array elements repeat, which would crowd out those of later steps."""
        if is_element and len(record) <= _MERGED_BYTES_MAX and len(self._record) <= 16 * _MERGED_BYTES_MAX:
            words = record.split(b"\0")
            entries = dict.fromkeys(b"%s\0%s\0" % one for one in zip(words[::2], words[1::2], strict=False))
            record = b"".join(one for one in entries if one not in self._entries)
            self._entries.update(entries)
        self._record += record

    def _add_totals(self, done: Execution, folder: str) -> None:
        if not (folder and self._is_parallel):
            fuel = max(1, self._remaining.fuel - done.cpu_ms * FUEL_PER_CPU_MS)
            self._remaining = replace(self._remaining, fuel=fuel, run_ms=max(1, self._remaining.run_ms - done.wall_ms))
        total = self._total
        log = total.log + done.log
        self._log_end += len(done.log)
        if done.status is RunStatus.NONZERO_EXIT and self.groups[1:]:
            (step,) = self.groups[self._count - 1]
            name = (step.path or step.kind) + (folder and f" for {folder}")
            name = "".join(letter if letter.isprintable() else "?" for letter in name)
            place = f"{self._number_step(self._count - 1) + 1} of {len(self._settings.steps)}"
            message = f"quorate: step {place} ({name}) failed with exit code {done.exit_code}\n"
            log += b"" if done.log.rstrip().rpartition(b"\n")[2].startswith(b"quorate: ") else message.encode()
        if len(log) > (size_bytes := self._task.limits.log_bytes):
            log = log[: size_bytes // 2] + _LOG_GAP + log[len(log) - size_bytes // 2 + len(_LOG_GAP) :]
        self._total = replace(
            done,
            output=total.output + done.output,
            log=log,
            files=(),
            observation=None,
            cpu_ms=total.cpu_ms + done.cpu_ms,
            wall_ms=total.wall_ms + done.wall_ms,
            in_bytes=total.in_bytes or done.in_bytes,
            memory_peak_bytes=max(total.memory_peak_bytes, done.memory_peak_bytes),
            disk_peak_bytes=max(total.disk_peak_bytes, done.disk_peak_bytes),
            incomplete_patterns=tuple(sorted({*total.incomplete_patterns, *done.incomplete_patterns})),
        )

    def _list_changed(self, done: Execution, name: str) -> set[str]:
        """Return the paths recorded under `name`. The job controls its record, so invalid paths are dropped."""
        job = JobFolders(self._settings.folder, self._settings.home)
        return {path for path in map(job.path_of, filter(None, list_recorded(done, name))) if not path_problem(path)}

    def _has_room(self) -> bool:
        """Return whether the results so far fit the job's limits, moving some from memory to disk if necessary."""
        printed_bytes = len(self._total.output)
        sizes = {path: len(one) if isinstance(one, bytes) else one.size_bytes for path, one in self.outputs.items()}
        total_bytes = printed_bytes + sum(len(path.encode()) + size for path, size in sizes.items())
        count = max(len(sizes), len(self.tree.folders), 0 if self.is_finished else len(self.tree.files) + 2)
        if total_bytes > self._task.limits.output_bytes or printed_bytes > OUTPUT_BYTES_MAX or count > FILES_MAX:
            return False
        if printed_bytes + len(self._record) > INLINE_TOTAL_BYTES_MAX or not _are_valid(self.outputs):
            return False
        inline = {path: size for path, size in sizes.items() if isinstance(self.outputs[path], bytes)}
        large = select_large_paths(inline, INLINE_TOTAL_BYTES_MAX - printed_bytes - len(self._record)) if inline else []
        if large and not self._task.result_folder:
            return False
        for path in large:
            self._store_as_large(path)
        return True

    def _store_as_large(self, path: str) -> None:
        content = self.outputs[path]
        assert isinstance(content, bytes)
        place = Path(self.make_step_folder(), "content")
        place.write_bytes(content)
        place.chmod(0o644)
        self.outputs[path] = LargeFile(path, len(content), hashlib.sha256(content).digest())
        self.tree = self.tree._replace(files={**self.tree.files, path: _describe_local(path, place)})


def _are_valid(paths: Collection[str]) -> bool:
    """Return whether the paths can coexist. A forged record can put a file where another step has a directory."""
    try:
        require_paths(sorted([*paths, RECORD, LARGE_RESULTS_FILE]))
    except InvalidField:
        return False
    return True


def _describe_local(path: str, place: Path) -> LocalFile:
    status = place.stat()
    return LocalFile(path, str(place), status.st_size, status.st_mtime_ns)
