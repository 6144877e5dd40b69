"""Keeps what earlier runs of the project in the current directory have found, in the user's cache.

The record is not in the project, because a stranger's repository must not be able to claim that a step has run. It only
saves work: a damaged or missing file counts as an empty one, and a failed write is no error.
"""

from __future__ import annotations

import contextlib
import dataclasses
import hashlib
import os
import shutil
import stat
from collections.abc import Collection, Iterator
from pathlib import Path
from typing import TypeVar

import msgspec

from quorate.bundle.code_files import is_code
from quorate.client.wall_clock import now_ms
from quorate.crypto.digests import blob_digest, digest
from quorate.files.job_paths import name_of
from quorate.files.private import FILE_MODE, make_private_folder
from quorate.files.replacement import open_replacement
from quorate.files.user_cache import cache_folder
from quorate.model.step_array import ELEMENTS_MAX
from quorate.model.units import DIGEST_BYTES
from quorate.publishing.progress import Progress
from quorate.scripts.job_files import placed
from quorate.scripts.request import RunRequest

VERSIONS_MAX = 16
"""So many earlier contents of a result file are recognized, for example after a checkout of an older commit."""
CHECKS_MAX = 4 * ELEMENTS_MAX
STEPS_KEPT = 128 + ELEMENTS_MAX
_STATE = "state"
_Stored = TypeVar("_Stored")


class OwnFile(msgspec.Struct):
    """A file in the project that a run has saved.

    `step` names the script that wrote it, and `arguments` is a digest of those that it had. `digests` has the SHA-256
    of its contents, the newest last, and `stamp` the status of the file with that newest content.
    """

    step: str
    arguments: bytes
    digests: list[bytes]
    stamp: tuple[int, ...] = ()


class LastRun(msgspec.Struct):
    """The last successful run: the digest of its `command`, its `inputs`, and the stamps of the code among them.

    `found` has the values of `--file`, and `folders` the paths of empty folders, that the run turned out to need.
    So it did the `programs` and the `r_packages`.
    """

    command: bytes
    inputs: list[str]
    code: dict[str, tuple[int, ...]]
    found: list[str]
    folders: list[str]
    programs: list[str] = []
    r_packages: list[str] = []


class LastBundle(msgspec.Struct):
    """The place of the last bundle, the paths of its inputs and empty folders, and its limit on memory."""

    place: bytes
    inputs: list[str]
    folders: list[str]
    memory_bytes: int


class ProjectState(msgspec.Struct):
    """Files and folders are named from the project's directory.

    `inputs` has the paths in the job of the files that each step has read, and `checks` the keys of the confirmations
    and probes that have passed.
    """

    folder: bytes
    clock_ms: int
    files: dict[str, OwnFile] = {}
    folders: dict[str, str] = {}
    """The folders that were created to save results, and the step of each."""
    inputs: dict[str, list[str]] = {}
    checks: list[bytes] = []
    last_bundle: LastBundle | None = None
    last_run: LastRun | None = None


class ProjectRecord:
    """The record of the current directory. `state` is written by `save`."""

    def __init__(self) -> None:
        project = os.getcwdb()
        self.folder = cache_folder() / "projects" / digest("project", project).hex()[:32]
        self.state = _read(self.folder / _STATE, ProjectState) or ProjectState(project, now_ms() // 1000 * 1000)
        self.saved_paths: set[str] = set()

    def save(self) -> None:
        del self.state.checks[:-CHECKS_MAX]
        self.store(_STATE, self.state)

    def load(self, name: str, kind: type[_Stored]) -> _Stored | None:
        return _read(self.folder / name, kind)

    def store(self, name: str, value: object) -> None:
        content = msgspec.msgpack.encode(value)
        path = self.folder / name
        with contextlib.suppress(OSError):
            make_private_folder(self.folder)
            # The digest shows a file that a power cut has left incomplete, so it need not be synced.
            with open_replacement(path, mode=FILE_MODE, sync=None, draft=self.folder / "draft") as file:
                file.write(blob_digest(content) + content)

    def add_own_file(self, name: str, step: str, sha256: bytes, arguments: bytes = b"") -> None:
        """Remember that `step` wrote this content. Call it before the file is saved, and `stamp_own_file` after."""
        earlier = self.state.files[name].digests if name in self.state.files else []
        digests = [*(one for one in earlier if one != sha256), sha256][-VERSIONS_MAX:]
        self.state.files[name] = OwnFile(step, arguments, digests)

    def export_own_files(self) -> bytes:
        """Return what runs have saved, for the record of a copy of the project on another machine."""
        return msgspec.msgpack.encode((self.state.files, self.state.folders))

    def import_own_files(self, exported: bytes) -> None:
        """Recognise the results that another machine has saved. Otherwise a step would take them for inputs."""
        with contextlib.suppress(msgspec.MsgspecError):
            files, folders = msgspec.msgpack.decode(exported, type=tuple[dict[str, OwnFile], dict[str, str]])
            self.state.folders |= folders
            for name, file in files.items():
                known = self.state.files[name].digests if name in self.state.files else []
                for sha256 in () if known == file.digests else file.digests:
                    self.add_own_file(name, file.step, sha256, file.arguments)
            self.save()

    def stamp_own_file(self, name: str) -> None:
        self.state.files[name].stamp = _stamp(name)

    def is_own_file(self, name: str) -> bool:
        """Return whether the file exists with a content that a run has written."""
        own = self.state.files.get(name)
        if own is None or not (stamp := _stamp(name)):
            return False
        if stamp == own.stamp:
            return True
        with contextlib.suppress(OSError), open(name, "rb") as file:
            return hashlib.file_digest(file, "sha256").digest() in own.digests
        return False

    def find_saved_file(self, sha256: bytes) -> Path | None:
        """Return a saved file that still has this content."""
        names = (name for name, own in self.state.files.items() if own.digests[-1] == sha256)
        return next(
            (Path(name).absolute() for name in names if _stamp(name) == self.state.files[name].stamp != ()), None
        )

    def keep_last_run(self, given: RunRequest, used: RunRequest, inputs: Collection[str]) -> None:
        """Remember the files that the `given` command has read, and what the request that was `used` has added."""
        code = {name: _stamp(name) for name in inputs if is_code(name)}
        found = sorted(os.fspath(name) for name in used.files if name not in given.files)
        folders = sorted({*used.empty_folders})
        self.state.last_run = LastRun(
            _digest_command(given), sorted(inputs), code, found, folders, [*used.programs], [*used.r_packages]
        )
        self.save()

    def add_found(self, request: RunRequest) -> RunRequest:
        """Return the request with what the command's last run turned out to need. Each would cost a second run."""
        last = self.state.last_run
        if last is None or last.command != _digest_command(request):
            return request
        tops = tuple(
            f"{placed(name)[0]}/".lstrip("/")
            for name in (*request.files, *request.folders, *request.data)
            if isinstance(name, str)
        )
        files = [name for name in last.found if os.path.isfile(placed(name)[1])]
        files = [name for name in files if not f"{placed(name)[0]}/".startswith(tops)]  # the user's options decide
        return dataclasses.replace(
            request,
            files=(*request.files, *files),
            empty_folders=(*request.empty_folders, *(path for path in last.folders if os.path.isdir(name_of(path)))),
            programs=last.programs,
            r_packages=last.r_packages,
        )

    def list_inputs(self, steps: Collection[str]) -> list[str]:
        return sorted({path for step in steps for path in self.state.inputs.get(step, ())})


@contextlib.contextmanager
def open_record(progress: Progress) -> Iterator[ProjectRecord]:
    """Yield the record of the current directory. A second run in the same project waits until the block ends."""
    import fcntl  # not at the top: every job reads the record, also on a system that lacks the module

    folder = ProjectRecord().folder
    with contextlib.ExitStack() as stack:
        with contextlib.suppress(OSError):  # without a lock, each file of the record is still replaced as a whole
            is_new = not folder.exists()
            make_private_folder(folder)
            lock = os.open(folder, os.O_RDONLY | os.O_CLOEXEC)
            stack.callback(os.close, lock)
            try:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                progress("waiting", "for another run in this directory to end")
                fcntl.flock(lock, fcntl.LOCK_EX)
            _remove_old_steps(folder)
            if is_new:
                _remove_orphans(folder.parent)
        yield ProjectRecord()


def read_clock_ms() -> int:
    """Return the fixed clock of the project's runs: that of the first one, or else the present time."""
    return ProjectRecord().state.clock_ms


def find_recorded_inputs(request: RunRequest) -> list[str]:
    """Return the files that the last project run has read, if it had this command and its code is unchanged."""
    last = ProjectRecord().state.last_run
    if last is None or last.command != _digest_command(request):
        return []
    return last.inputs if all(_stamp(name) == stamp for name, stamp in last.code.items()) else []


def _digest_command(request: RunRequest) -> bytes:
    words = (os.path.normpath(request.program), *request.arguments, "", *request.then)
    return digest("project command", repr((words, sorted(request.environment.items()))).encode())


def _read(path: Path, kind: type[_Stored]) -> _Stored | None:
    with contextlib.suppress(OSError, msgspec.MsgspecError):
        content = path.read_bytes()
        if content[:DIGEST_BYTES] == blob_digest(content[DIGEST_BYTES:]):
            return msgspec.msgpack.decode(content[DIGEST_BYTES:], type=kind)
    return None


def _stamp(name: str) -> tuple[int, ...]:
    """Return what changes with each write to a regular file, or nothing for any other entry."""
    with contextlib.suppress(OSError):
        if stat.S_ISREG((status := os.lstat(name)).st_mode):
            return status.st_size, status.st_mtime_ns, status.st_ctime_ns, status.st_ino
    return ()


def _remove_old_steps(folder: Path) -> None:
    steps = [path for path in folder.iterdir() if path.name != _STATE]
    for path in sorted(steps, key=os.path.getmtime)[:-STEPS_KEPT] if steps[STEPS_KEPT:] else ():
        path.unlink()


def _remove_orphans(parent: Path) -> None:
    """Remove the records of directories that no longer exist, because they hold copies of results."""
    for folder in parent.iterdir():
        if (state := _read(folder / _STATE, ProjectState)) and not os.path.lexists(state.folder):
            shutil.rmtree(folder, ignore_errors=True)
