"""Records what the result of a step depends on, and checks whether a stored result is still valid."""

from __future__ import annotations

import copy
import glob
import hashlib
import os
import re
from collections.abc import Callable, Collection, Mapping
from fnmatch import translate
from pathlib import Path
from typing import NamedTuple

import msgspec
from msgspec.structs import replace

from quorate.crypto.digests import digest
from quorate.execute.engine import Execution, FailedCommand, Task
from quorate.execute.native.array_elements import move_outputs
from quorate.execute.native.edition_starter import settings_of
from quorate.execute.native.step_chain import (
    JobTree,
    list_outputs,
    list_recorded,
    read_record,
    read_tree,
    with_settings,
)
from quorate.execute.native.step_trees import move_tree
from quorate.execute.trees.input_trees import list_link_copies
from quorate.execute.trees.result_trees import ResultTree, read_result_tree
from quorate.files.job_paths import JobFolders, name_of
from quorate.model.runs.large_files import LargeFile, LocalFile
from quorate.model.runs.run_settings import NO_START, StepStart
from quorate.publishing.project_view import is_users_file, list_parents

RECORDED_PATHS_MAX = 5000
"""Quorate's launcher in the sandbox records at most this many paths of each kind."""
_LISTINGS = ("listed", "globbed", "scanned", "files")
_MODULE = re.compile(r"(.*/)?[A-Za-z_]\w*(\.py|\.[\w.-]*so)")
"""Matches Python modules. A new one may shadow a module imported from a package, and such imports are not recorded."""


class StepResult(msgspec.Struct, frozen=True):
    """A run of a step, and what it depended on. Files and directories are named by their paths in the job.

    `key` is a digest of everything except the user's files. For those, `read` has a digest of content and time, and
    `tested` the size and time. `visible` has all paths that the step could see, and `used` the directories it needed. A
    path that appears or disappears matters if it is in `created`, or matches `listings` or `sought`. `missing` and
    `unset` are the absolute paths and the variables that any process of the step has looked for in vain.
    `programs` names what those processes ran. `start` has the step's seed and clock, unless the user named them, and
    the times that it has read.
    """

    key: bytes
    done: Execution
    read: dict[str, bytes]
    tested: dict[str, tuple[int, int]]
    visible: frozenset[str]
    used: frozenset[str]
    created: frozenset[str]
    listings: tuple[str, ...]
    sought: tuple[str, ...]
    failed: tuple[FailedCommand, ...]
    missing: tuple[str, ...] = ()
    unset: tuple[str, ...] = ()
    programs: tuple[str, ...] = ()
    start: StepStart = NO_START

    def list_matches(self, paths: Collection[str]) -> list[str]:
        """Return the paths that match a directory listing or glob of the step."""
        return match_patterns(self.listings, paths)


class StepRun(NamedTuple):
    """A step of a run: its `task`, the files that it was given, and its result.

    `name` is its script. `inputs` has the files that it read and that no earlier step had written. `locate` returns the
    local path of a large output. If a step runs once for each seed or input, each run has its own result `folder`.
    `entry_name` is that of its `StepInputs`.
    """

    name: str
    task: Task
    tree: JobTree
    result: StepResult
    inputs: frozenset[str]
    locate: Callable[[LargeFile], Path]
    folder: str = ""
    entry_name: str = ""

    @property
    def outputs(self) -> dict[str, bytes | LargeFile]:
        """The files that the step adds to the job's result."""
        return move_outputs(list_outputs(self.result.done), self.result.done.output, self.folder)

    @property
    def left(self) -> ResultTree:
        """What the step adds to the job's result besides the content of files."""
        tree = read_result_tree(read_record(self.result.done))
        return move_tree(tree, list_outputs(self.result.done), self.folder) if self.folder else tree


class StepInputs:
    """The inputs of a step that is about to run. `outputs` are the files that the earlier steps wrote."""

    def __init__(self, task: Task, outputs: Mapping[str, bytes | LargeFile]) -> None:
        self.task = task
        self.tree = read_tree(task)
        self.outputs = outputs
        self._settings = settings_of(task.workspace)
        paths = [*filter(is_users_file, self.tree.files), *self.tree.folders]
        self._visible = frozenset({*paths, *list_parents(paths)})
        self.start = NO_START
        named = (self._settings.steps, task.args, self._settings.seed)
        self.entry_name = digest("step", msgspec.msgpack.encode(named)).hex()
        """The name of the step's last result in the project's record. Its `start` does not change it."""

    def with_start(self, start: StepStart) -> StepInputs:
        """Return the inputs of the same step with another seed and clock."""
        started = copy.copy(self)
        started.task = with_settings(self.task, **start.changes)
        started._settings = replace(self._settings, **start.changes)
        started.start = start
        return started

    def compute_key(self) -> bytes:
        """Return the digest of everything that the step depends on except the user's files.

        The `patterns` and `findings` from the analysis of the code are omitted, because they affect only what is
        recorded. The memory limit is omitted too, because it varies with the machine's load.
        """
        settings = replace(self._settings, file_times=(), empty_folders=(), patterns=(), findings=(), readings=b"")
        packages = [(path, self._hash(path)) for path in self.tree.files if not is_users_file(path)]
        return self._digest("step key", settings, packages, *self._describe_tree())

    def compute_confirmation_key(self, first: StepResult) -> bytes:
        """Return the digest of the task and its `first` result, without the contents that were not read."""
        files = [
            (path, self._hash(path) if path in first.read or not is_users_file(path) else first.tested.get(path))
            for path in self.tree.files
        ]
        large = sorted(file.path for file in self.task.local_files)
        result = (first.done.output, sorted(list_outputs(first.done).items()))
        given = (self._settings, files, large, self.task.limits.memory_bytes, *self._describe_tree())
        left = read_result_tree(read_record(first.done))
        return self._digest("confirmed step", *given, result, left)

    def describe_result(self, done: Execution) -> StepResult:
        """Return an observed run of the step with its dependencies."""
        seen = done.observation
        job = JobFolders(self._settings.folder, self._settings.home)
        touched = {*map(job.path_of, seen.touched)} if seen else set()
        read = {*seen.read, *map(job.path_of, seen.updated)} if seen else set()
        # A file whose mode has changed returns with its content, even if the step has never opened it.
        left = read_result_tree(read_record(done))
        outputs = list_outputs(done)
        changed = {*left.plain, *left.executables} - (self.tree.executables.intersection(left.executables))
        read.update(path for path in changed if outputs.get(path) == self.tree.files.get(path))
        read = {path for path in self._add_other_names(read) if path in self.tree.files and is_users_file(path)}
        touched = self._add_other_names(touched)
        removed = {job.path_of(place.lstrip("/")) for place in list_recorded(done, "removed")}
        reached = {*touched, *read, *removed, *list_outputs(done)}
        reached |= list_parents(reached)
        tested = ((touched | removed) & self._visible & self.tree.files.keys()) - read
        listings = [pattern for kind in _LISTINGS for pattern in list_recorded(done, kind)]
        sought = [glob.escape(place) for kind in ("missing", "folders") for place in list_recorded(done, kind)]
        sought += [glob.escape(place) + end for place in list_recorded(done, "modules") for end in ("", ".*")]
        passed = list_recorded(done, "passed_modules")
        sought += [glob.escape(place) + end for place in passed for end in (".py", "/__init__.py")]
        sought += ["figure-*"] if any(path.startswith("figure-") for path in list_outputs(done)) else []
        is_cut = max(len(listings), len(sought), len(reached)) >= RECORDED_PATHS_MAX
        return StepResult(
            key=self.compute_key(),
            done=replace(done, observation=None),
            read={path: self._fingerprint(path) for path in sorted(read)},
            tested={path: self._stamp(path) for path in sorted(tested)},
            visible=self._visible,
            used=frozenset((reached & self._visible) - self.tree.files.keys()),
            created=frozenset(() if is_cut else reached - self._visible),
            listings=tuple(listings),
            sought=("**",) if is_cut else tuple(sought),
            failed=seen.failed if seen else (),
            missing=seen.missing if seen else (),
            unset=seen.unset if seen else (),
            programs=seen.programs if seen else (),
            start=replace(self.start, readings=seen.readings) if seen and seen.readings else self.start,
        )

    def is_unchanged(self, earlier: StepResult) -> bool:
        """Return whether the step would give the `earlier` result again."""
        changed = self._visible ^ earlier.visible
        return (
            earlier.key == self.compute_key()
            and changed.isdisjoint({*earlier.read, *earlier.tested, *earlier.used, *earlier.created})
            and earlier.read.keys() | earlier.tested.keys() <= self.tree.files.keys()
            and not any(map(_MODULE.fullmatch, changed - earlier.visible))
            and not match_patterns((*earlier.listings, *earlier.sought), changed)
            and all(self._stamp(path) == stamp for path, stamp in earlier.tested.items())
            and all(self._fingerprint(path) == fingerprint for path, fingerprint in earlier.read.items())
        )

    def _describe_tree(self) -> list[object]:
        return [*sorted(self.tree.executables), *sorted(self.tree.links.items())]

    def _add_other_names(self, paths: set[str]) -> set[str]:
        """Add the names that links give to these files, because nothing shows which of them a step has used."""
        copies = dict(list_link_copies(self.tree.links, self.tree.files))
        originals = {copies.get(path, path) for path in paths}
        return paths | originals | {path for path, original in copies.items() if original in originals}

    def _digest(self, purpose: str, *parts: object) -> bytes:
        task = self.task
        given = (task.digest, task.entry, task.args, task.stdin, task.workspace.environment, task.limits.cpu_cores)
        return digest(purpose, msgspec.msgpack.encode((given, parts)))

    def _hash(self, path: str) -> object:
        """Return a file's digest. For a user's large file, return its size and times, to avoid reading it."""
        content = self.tree.files[path]
        if isinstance(output := self.outputs.get(path), LargeFile):
            return output.sha256
        if isinstance(content, LocalFile):
            try:
                return content.size_bytes, content.modified_ns, os.stat(content.source).st_ctime_ns
            except OSError:
                return None
        return hashlib.sha256(content).digest()

    def _fingerprint(self, path: str) -> bytes:
        return digest("step input", msgspec.msgpack.encode((self._hash(path), self._stamp(path))))

    def _stamp(self, path: str) -> tuple[int, int]:
        content = self.tree.files[path]
        return len(content) if isinstance(content, bytes) else content.size_bytes, self.tree.times_ns.get(path, 0)


def match_patterns(patterns: Collection[str], paths: Collection[str]) -> list[str]:
    """Return the job paths that a recorded pattern matches. This may include more than the step really saw."""
    names = {path: name_of(path) for path in paths}
    found: set[str] = set()
    for pattern in {pattern.lstrip("/") for pattern in patterns} if names else ():
        matches = re.compile(translate(pattern.replace("**/", "*"))).match
        depth = None if "**" in pattern else pattern.count("/")
        found.update(path for path, name in names.items() if depth in (None, name.count("/")) and matches(name))
    return sorted(found)
