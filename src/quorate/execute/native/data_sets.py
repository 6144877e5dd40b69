"""Writes the data sets of a native job to a directory of plain files while the job runs. The directory also has an
empty mount point for each *local file*, a large input that is read in place on the user's machine.

Compiled libraries read and map files through the kernel, so blocks cannot be decrypted on demand as for WebAssembly.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import shutil
import sys
import tempfile
from collections import Counter
from collections.abc import AsyncIterator
from pathlib import Path
from typing import TypeAlias

from quorate.errors import TooLarge
from quorate.execute.engine import Task
from quorate.execute.native.local_files import (
    is_readable_in_place,
    mount_files,
    mount_private_copies,
    require_unchanged,
)
from quorate.execute.packages.cache import SPARE_BYTES, locked
from quorate.execute.packages.tree_cache import deleted_meanwhile
from quorate.execute.sandbox.command import LARGE_INPUT_DATE_S
from quorate.execute.trees.input_trees import find_tree
from quorate.execute.worker_jail import NOBODY
from quorate.files.job_paths import locate_kept
from quorate.files.shared_folders import is_of_other_machine, mark_of_machine
from quorate.model.job_parts.dataset import BLOCK_BYTES, HIDDEN_PATH, DataSet
from quorate.model.runs.large_files import LocalFile

if sys.platform != "win32":  # a client on Windows imports this module, but never runs a job
    import fcntl

LINGER_S = 1.0
"""How long the files are kept after a run, so that the next element of an array can reuse them."""

Dates: TypeAlias = tuple[tuple[str, int], ...]
"""Pairs of a path and its modification time in seconds."""
_Executables: TypeAlias = frozenset[str] | None
"""The large inputs of a container that are executable, or None if all are."""
_Inputs: TypeAlias = tuple[tuple[DataSet, ...], tuple[LocalFile, ...], Dates, tuple[str, ...], _Executables]


class OpenedData:
    """The decrypted data sets in use. Each directory is locked, so that `sweep` can recognize leftovers of a crash.

    With `is_layer`, a directory will be the lower layer of a container's overlay. An overlay does not see mounts, so
    local files are then copied, and it lets the guest change only files that the guest owns.
    """

    def __init__(self, folder: Path, *, is_traced: bool = False, is_layer: bool = False) -> None:
        self._is_layer = is_layer
        self._owner = os.geteuid() or (0 if is_traced else NOBODY)
        self._is_traced = is_traced
        self._folder = folder
        self.private_folder: Path | None = None
        self._copies: dict[_Inputs, _PlainCopy] = {}
        self._users: Counter[_Inputs] = Counter()

    def sweep(self) -> None:
        for left in self._folder.glob("*"):
            with contextlib.suppress(OSError):
                if not is_of_other_machine(left) and (lock := locked(left, fcntl.LOCK_EX)) is not None:
                    shutil.rmtree(left, ignore_errors=True)
                    os.close(lock)

    @contextlib.asynccontextmanager
    async def folder_of(self, task: Task, dates: Dates = (), kept: tuple[str, ...] = ()) -> AsyncIterator[Path]:
        """Yield the directory with the task's data. Raise TooLarge or the errors of `task.blocks`. On exit, raise a
        WorldError if files were deleted meanwhile, as a cache cleaner may do because of their old timestamps.
        `kept` are the reserved directories that a container has."""
        sets = task.workspace.data, task.local_files, dates, kept, _select_executables(task) if self._is_layer else None
        if sets not in self._copies:
            self._copies[sets] = (_LayerCopy if self._is_layer else _PlainCopy)(self._folder, self._owner, dates, kept)
        self._users[sets] += 1
        try:
            copy = self._copies[sets]
            await copy.fill(task)
            fill_count = copy.fill_count
            yield copy.folder
            if not await copy.has_all_files(task) or copy.fill_count != fill_count:
                raise deleted_meanwhile()
        finally:
            asyncio.get_running_loop().call_later(LINGER_S, self._release, sets)

    @contextlib.asynccontextmanager
    async def local_tree_of(self, task: Task) -> AsyncIterator[int | None]:
        """Inside `folder_of`, yield the descriptor of a detached mount of that directory with the local files. Yield
        None without local files or under the tracer. Raise InvalidField on entry or exit if a file has changed."""
        if not task.local_files:
            yield None
            return
        copy = self._copies[task.workspace.data, task.local_files, (), (), None]
        checked = () if task.is_observed else task.local_files  # an observed task's caller checks what was read
        await asyncio.to_thread(require_unchanged, checked)
        if self._is_traced:
            await copy.add_copies([file for file in task.local_files if not is_readable_in_place(file)])
            yield None
            await asyncio.to_thread(require_unchanged, checked)
            return
        tree, unmounted = await asyncio.to_thread(mount_files, copy.folder, task.local_files)
        if unmounted and self.private_folder:
            os.close(tree)
            tree = await asyncio.to_thread(
                mount_private_copies, copy.folder, task.local_files, unmounted, self.private_folder
            )
            unmounted = []
        try:
            await copy.add_copies(unmounted)
            yield tree
        finally:
            os.close(tree)
        await asyncio.to_thread(require_unchanged, checked)

    def close(self) -> None:
        while self._copies:
            self._copies.popitem()[1].remove()

    def _release(self, sets: _Inputs) -> None:
        self._users -= Counter([sets])
        if sets in self._copies and sets not in self._users:
            asyncio.get_running_loop().run_in_executor(None, self._copies.pop(sets).remove)


def _select_executables(task: Task) -> _Executables:
    tree = find_tree(task.workspace)
    return frozenset(task.large_input_paths).intersection(tree.executables) if tree else None


class _PlainCopy:
    def __init__(self, parent: Path, owner: int, dates: Dates, kept: tuple[str, ...]) -> None:
        self._owner = owner
        self._kept = kept
        self._dates_s = {locate_kept(path, kept): date_s for path, date_s in dates}
        parent.mkdir(exist_ok=True)
        parent.chmod(0o711)
        lock = None
        while lock is None:  # another provider's `sweep` may delete the new directory
            self.folder = Path(tempfile.mkdtemp(mark_of_machine(parent), dir=parent))
            lock = locked(self.folder, fcntl.LOCK_EX)
        self._lock = lock
        self._filling = asyncio.Lock()
        self._is_whole = False
        self._copied: set[LocalFile] = set()
        self.fill_count = 0

    async def has_all_files(self, task: Task) -> bool:
        paths = map(self._locate, task.large_input_paths)
        return await asyncio.to_thread(lambda: all(map(os.path.exists, paths)))

    async def fill(self, task: Task) -> None:
        async with self._filling:
            if self._is_whole and await self.has_all_files(task):
                return
            self._is_whole = False
            self.fill_count += 1
            size_bytes = sum(file.size_bytes for data in task.workspace.data for file in data.visible_files)
            if task.workspace.data and not self._has_room(size_bytes):
                raise TooLarge(
                    "the disk has too little free space to decrypt the data sets",
                    field="data",
                    fix="use fewer or smaller data sets",
                )
            for index in range(len(task.workspace.data)):
                await self._write(task, index)
            await asyncio.to_thread(self._add_local_files, task.local_files)
            await asyncio.to_thread(self._hand_over, task)
            self._is_whole = True

    async def add_copies(self, files: list[LocalFile]) -> None:
        """Copy the local files that cannot be mounted. Raise TooLarge if the disk has no room."""
        async with self._filling:
            missing = [file for file in files if file not in self._copied]
            if missing and not self._has_room(sum(file.size_bytes for file in missing)):
                message = (
                    f"{missing[0].source} cannot be mounted, and {self.folder.parent} has too little free space for a "
                    "copy"
                )
                raise TooLarge(message, field="files", fix="free some space, or let all users read the file")
            for file in missing:
                await asyncio.to_thread(self._copy, file)
                self._copied.add(file)

    def remove(self) -> None:
        shutil.rmtree(self.folder, ignore_errors=True)
        os.close(self._lock)

    def _locate(self, path: str) -> Path:
        return self.folder / locate_kept(path, self._kept)

    def _has_room(self, size_bytes: int) -> bool:
        return size_bytes <= shutil.disk_usage(self.folder).free - SPARE_BYTES

    def _add_local_files(self, files: tuple[LocalFile, ...]) -> None:
        """Create an empty mount point for each file."""
        self._copied.clear()
        for file in files:
            path = self._locate(file.path)
            path.parent.mkdir(parents=True, exist_ok=True)
            path.touch()

    def _copy(self, file: LocalFile) -> None:
        path = self._locate(file.path)
        path.chmod(0o644)
        shutil.copyfile(file.source, path)
        path.chmod(0o444)

    async def _write(self, task: Task, index: int) -> None:
        assert task.blocks is not None
        block = memoryview(b"")  # the bytes that have been decrypted from `position` on
        position = 0
        for file in task.workspace.data[index].files:
            if file.path == HIDDEN_PATH:
                block = block[file.size_bytes :]
                position += file.size_bytes
                continue
            path = self._locate(file.path)
            path.parent.mkdir(parents=True, exist_ok=True)
            path.unlink(missing_ok=True)  # a file left by an earlier `fill` is read-only
            with path.open("wb") as target:
                while left := file.size_bytes - target.tell():
                    if not block:
                        number, offset = divmod(position, BLOCK_BYTES)
                        block = memoryview(await task.blocks(index, number))[offset:]
                    position += await asyncio.to_thread(target.write, block[:left])
                    block = block[left:]

    def _hand_over(self, task: Task) -> None:
        """Normalize modes and timestamps, so that they are the same at every provider, and set the owner."""
        for path in self.folder.rglob("*"):
            path.chmod(0o755 if path.is_dir() else 0o444)
            date_s = self._dates_s.get(str(path.relative_to(self.folder)), LARGE_INPUT_DATE_S)
            os.utime(path, (date_s, date_s))
        if self._owner != os.geteuid():
            os.chown(self.folder, self._owner, self._owner)


class _LayerCopy(_PlainCopy):
    def _add_local_files(self, files: tuple[LocalFile, ...]) -> None:
        """Copy the files. Raise TooLarge if the disk has no room, and InvalidField if a file changes."""
        if files and not self._has_room(sum(file.size_bytes for file in files)):
            message = f"{self.folder.parent} has too little free space for a copy of the container's large inputs"
            raise TooLarge(message, field="files", fix="free some space, or set XDG_CACHE_HOME to a larger disk")
        require_unchanged(files)
        super()._add_local_files(files)
        for file in files:
            self._copy(file)
        require_unchanged(files)

    def _hand_over(self, task: Task) -> None:
        super()._hand_over(task)
        executables = _select_executables(task)
        places = {*map(self._locate, executables or ())}
        for path in self.folder.rglob("*"):
            path.chmod(0o755 if executables is None or path in places or path.is_dir() else 0o644)
            os.chown(path, self._owner, os.getegid() if self._owner == os.geteuid() else self._owner)
