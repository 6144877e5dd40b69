"""Stores what earlier runs of the project in the current directory have found, in the user's cache.

The record is kept outside the project, because an untrusted repository must not be able to claim that a step has run.
It only saves work: a damaged or missing file counts as empty, and a failed write is ignored. Facts that every copy of
the project needs are also in `quorate.lock` ("the lock"), which `project_lock` reads into the record.
"""

from __future__ import annotations

import contextlib
import dataclasses
import hashlib
import os
import shutil
import stat
from collections.abc import Collection, Iterator, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, TypeVar, get_args

import msgspec
from msgspec.structs import replace

from quorate.bundle.code_files import is_code
from quorate.client.wall_clock import now_ms
from quorate.crypto.digests import blob_digest, digest
from quorate.errors import UserError
from quorate.files.job_paths import name_of
from quorate.files.operating_system import FILE_MODE
from quorate.files.private import make_private_folder
from quorate.files.replacement import open_replacement
from quorate.files.undo import hash_link
from quorate.files.user_cache import cache_folder
from quorate.model.runs.run_settings import StepKind, StepStart
from quorate.model.runs.step_array import ELEMENTS_MAX
from quorate.model.units import DAY_MS, DIGEST_BYTES, HOUR_MS, MIB
from quorate.publishing.lock_file import PublishedStart
from quorate.publishing.progress import Progress
from quorate.scripts.job_files import placed
from quorate.scripts.languages.launchers import COMMAND_SUFFIX
from quorate.scripts.request import RunRequest

if TYPE_CHECKING:
    from quorate.publishing.saved_command import SavedCommand

VERSIONS_MAX = 16
"""The number of earlier contents of a result file that are recognized, for example after checking out an old commit."""
CHECKS_MAX = 4 * ELEMENTS_MAX
STEPS_KEPT = 128 + ELEMENTS_MAX
ARGUMENTS_BYTES = 4
"""The number of bytes of the digest of a step's arguments that are compared."""
TEXT_BYTES_MAX = 64 * MIB
ORPHAN_MS = 90 * 24 * HOUR_MS
STANDARD_INPUT = "-"
_STATE = "state"
_Stored = TypeVar("_Stored")


class OwnFile(msgspec.Struct):
    """A result file that a run has saved in the project.

    `step` names the script that wrote it, and `arguments` is a digest of that script's arguments. `digests` has the
    SHA-256 of its contents, the newest last, and `stamp` the file's size, times and inode with the newest content.
    `output` is the name that the step gave it. `is_derived` is true if it is known to derive from withheld data.
    """

    step: str
    arguments: bytes
    digests: list[bytes]
    stamp: tuple[int, ...] = ()
    output: str = ""
    is_derived: bool = False
    equivalent: tuple[bytes, ...] = ()
    """If a run outside Quorate wrote the file: its digest, and that of the result, which differs only in metadata."""
    is_only_listed: bool = False
    """True if no run here has saved the file. The entry is then dropped when the lock no longer lists it."""


class LastRun(msgspec.Struct):
    """The last successful run: the digest of its `command`, its `inputs`, and the stamps of the code among them.

    `found` (values of `--file`), `folders` (empty ones), `programs` and `r_packages` are what it turned out to need.
    """

    command: bytes
    inputs: list[str]
    code: dict[str, tuple[int, ...]]
    found: list[str]
    folders: list[str]
    programs: list[str] = []
    r_packages: list[str] = []


class LastBundle(msgspec.Struct):
    """The path of the last bundle, the paths of its inputs and empty directories, and its memory limit."""

    place: bytes
    inputs: list[str]
    folders: list[str]
    memory_bytes: int
    has_own_starts: bool = False
    """Whether it has the seeds and clocks that its steps were given, and not the common ones."""


class ProjectState(msgspec.Struct):
    """The stored part of a project's record. File and directory names are relative to the project's directory.

    `inputs` has the job paths of the files that each step has read. `checks` has the keys of the passed checks for a
    bundle: confirmations (second runs of a step) and probes (runs with an input hidden).
    """

    folder: bytes  # the project's absolute path
    clock_ms: int
    """The day of the project's first run. It is the clock in each bundle whose results depend on none."""
    files: dict[str, OwnFile] = {}
    folders: dict[str, str] = {}
    """The directories that were created to save results, each with its step."""
    inputs: dict[str, list[str]] = {}
    checks: list[bytes] = []
    last_bundle: LastBundle | None = None
    last_run: LastRun | None = None
    time_zone: str = ""
    """The time zone in the lock."""
    steps: list[str] = []
    """The scripts that are or were steps of the saved command."""
    sources: dict[str, list[str]] = {}
    """The files from which the results of each step derive."""
    packages: dict[str, dict[str, Any]] = {}
    """The lock's packages after the last run. They are only used to detect that the user has deleted some."""
    has_new_packages: bool = False
    """Whether a run chose `packages` since `import_own_files`. A remote host then returns them for the user's lock."""
    starts: dict[str, PublishedStart] = {}
    """The starts in the lock."""
    submitted_starts: dict[bytes, StepStart] = {}
    """The starts of the tasks that a cluster has not finished, by the digest of all else in each task."""
    public_seeds: list[bytes] = []
    """The seeds that a bundle or the lock has shown, even if the lock no longer does."""


class ProjectRecord:
    """The record of the current directory. `state` is written by `save`."""

    def __init__(self) -> None:
        project = os.getcwdb()
        self.folder = cache_folder() / "projects" / digest("project", project).hex()[:32]
        self.state = _read(self.folder / _STATE, ProjectState) or ProjectState(project, now_ms() // DAY_MS * DAY_MS)
        self.saved_paths: set[str] = set()
        """The paths in the job of the results that this command has saved."""
        self.claimed: set[str] = set()
        """The results for which the lock listed a digest that this record did not have."""
        self.compared: dict[tuple[str, bytes], str | None] = {}
        """How the author's files have differed from this command's results, by the name and digest of each result."""
        self.differences: dict[str, str] = {}
        """The entries of `compared` for the latest results that differ in more than metadata, by name."""
        self.is_first_run = self.state.last_run is None
        self.uncompared_digits: set[str] = set()
        """The outputs of a first run whose last digits may depend on the processor, and that were not compared."""
        self.has_told_differences = False
        self.withheld: Collection[str] = ()
        """The names that this command withholds. `quorate.toml` may not list them yet."""
        self.packages: dict[str, dict[str, Any]] | None = None
        """The packages for the lock, or None if the project has no lock."""

    def save(self) -> None:
        del self.state.checks[:-CHECKS_MAX]
        del self.state.public_seeds[:-CHECKS_MAX]
        self.store(_STATE, self.state)

    def load(self, name: str, kind: type[_Stored]) -> _Stored | None:
        return _read(self.folder / name, kind)

    def store(self, name: str, value: object) -> None:
        path = self.folder / name
        with contextlib.suppress(OSError, UnicodeEncodeError):  # A step may have looked for a path that is not UTF-8.
            content = msgspec.msgpack.encode(value)
            make_private_folder(self.folder)
            # The digest detects a file that a power cut left incomplete, so no fsync is needed.
            with open_replacement(path, mode=FILE_MODE, sync=None, draft=self.folder / "draft") as file:
                file.write(blob_digest(content) + content)

    def add_own_file(self, name: str, step: str, sha256: bytes, arguments: bytes = b"") -> None:
        """Remember that `step` wrote this content. Call it before the file is saved, and `stamp_own_file` after."""
        earlier = self.state.files[name].digests if name in self.state.files else []
        digests = [*(one for one in earlier if one != sha256), sha256][-VERSIONS_MAX:]
        self.state.files[name] = OwnFile(step, arguments, digests)

    def export_own_files(self) -> bytes:
        """Serialize the record of saved results for another machine. Unlike the lock, it includes private results."""
        return msgspec.msgpack.encode(replace(self.state, inputs={}, checks=[], last_bundle=None, last_run=None))

    def import_own_files(self, exported: bytes) -> None:
        """Merge another machine's `export_own_files`, so that a step does not treat its results as inputs."""
        with contextlib.suppress(msgspec.MsgspecError):
            other = msgspec.msgpack.decode(exported, type=ProjectState)
            self.state.folders |= other.folders
            self.state.sources |= other.sources
            self.state.steps = other.steps
            self.state.time_zone = other.time_zone
            self.state.packages = other.packages
            self.state.clock_ms = other.clock_ms
            self.state.starts = other.starts
            self.state.has_new_packages = False
            if other.has_new_packages:
                self.packages = other.packages
            for name, file in other.files.items():
                known = self.state.files.get(name, file)
                digests = [one for one in known.digests if one not in file.digests] + file.digests
                stamp = known.stamp if known is not file and known.digests[-1:] == digests[-1:] else ()
                if digests:
                    self.state.files[name] = replace(file, digests=digests[-VERSIONS_MAX:], stamp=stamp)
            self.save()

    def stamp_own_file(self, name: str) -> None:
        own = self.state.files[name]
        own.stamp = _read_stamp(name)
        if os.path.islink(name):  # in another directory, a link to an input gets another target
            own.digests[-1] = hash_own_link(os.readlink(name))

    def is_own_file(self, name: str) -> bool:
        """Return whether the file exists with a content that a run has written."""
        return bool(self.recognize(name))

    def recognize(self, name: str) -> bytes:
        """Return the digest of the recorded result that the file contains, or empty bytes if it contains none."""
        own = self.state.files.get(name)
        if own and os.path.islink(name):
            return sha256 if (sha256 := hash_own_link(os.readlink(name))) in own.digests else b""
        if own is None or not (stamp := _read_stamp(name)):
            return b""
        if stamp == own.stamp:
            return own.digests[-1]
        with contextlib.suppress(OSError), open(name, "rb") as file:
            if (sha256 := hashlib.file_digest(file, "sha256").digest()) in own.digests:
                own.digests.sort(key=sha256.__eq__)
                own.stamp = stamp
                return sha256
            file.seek(0)
            if stamp[0] <= TEXT_BYTES_MAX and b"\0" not in (text := file.read()):
                # git may have converted the line endings. Store no stamp then, as a stamp implies exact bytes.
                plain = text.replace(b"\r\n", b"\n")
                digests = (hashlib.sha256(one).digest() for one in (plain, plain.replace(b"\n", b"\r\n")))
                return next((one for one in digests if one in own.digests), b"")
        return b""

    def list_old_results(self, scripts: Sequence[str], request: RunRequest) -> tuple[list[str], list[str]]:
        """Return the files and the directories that a run of these scripts must not see.

        They are the results of these scripts, of deleted scripts, and of former steps of the saved command. Results of
        any other command count as inputs, as do a former step's results in a directory that the user has passed.
        """
        state = self.state
        steps = {*(file.step for file in state.files.values()), *state.folders.values()}
        former = {*filter(is_gone, steps), *self._follow_saved_command(scripts, request)}
        given = tuple(f"{os.path.relpath(placed(name)[1])}/" for name in request.folders)

        def is_old(name: str, step: str) -> bool:
            return step in scripts or (step in former and not f"{name}/".startswith(given))

        files = [name for name, file in state.files.items() if is_old(name, file.step) and self.is_own_file(name)]
        return files, [name for name, step in state.folders.items() if is_old(name, step)]

    def _follow_saved_command(self, scripts: Sequence[str], request: RunRequest) -> list[str]:
        """Update and return the saved command's present and former steps. Return [] for any other command."""
        saved = find_saved_command(request)
        if saved is None:
            return []
        present = scripts[: 1 + len(saved.then)]
        earlier = [step for step in self.state.steps if not is_gone(step)]
        # If no step is shared and no script was renamed, this is a new command, so forget the earlier steps.
        if earlier == self.state.steps and not set(earlier).intersection(present):
            earlier = []
        self.state.steps = sorted({*earlier, *present})
        return self.state.steps

    def follow_renamed_scripts(self, successors: Mapping[str, str]) -> dict[str, str]:
        """Reassign the results of each script that no longer exists to its successor, and return those pairs."""
        renamed = {old: new for old, new in successors.items() if old != new and is_gone(old)}
        self.state.folders = {name: renamed.get(step, step) for name, step in self.state.folders.items()}
        for file in self.state.files.values():
            file.step = renamed.get(file.step, file.step)
        return renamed

    def find_saved_file(self, sha256: bytes) -> Path | None:
        """Return a saved file that still has this content."""
        names = (name for name, own in self.state.files.items() if own.digests[-1] == sha256)
        return next(
            (Path(name).absolute() for name in names if _read_stamp(name) == self.state.files[name].stamp != ()), None
        )

    def keep_last_run(self, given: RunRequest, used: RunRequest, inputs: Collection[str]) -> None:
        """Record the `inputs` of the `given` request, and what had to be added to it to get the `used` request."""
        code = {name: _read_stamp(name) for name in inputs if is_code(name)}
        found = sorted(os.fspath(name) for name in used.files if name not in given.files)
        folders = sorted({*used.empty_folders})
        self.state.last_run = LastRun(
            _digest_command(given), sorted(inputs), code, found, folders, [*used.programs], [*used.r_packages]
        )
        self.save()

    def add_found(self, request: RunRequest) -> RunRequest:
        """Return the request with the additions that the command's last run needed. Finding each again costs a run."""
        last = self.state.last_run
        if last is None or last.command != _digest_command(request):
            return request
        tops = tuple(
            f"{placed(name)[0]}/".lstrip("/")
            for name in (*request.files, *request.folders, *request.data)
            if isinstance(name, str)
        )
        files = [name for name in last.found if os.path.isfile(placed(name)[1])]
        # The user's options win.
        files = [name for name in files if not f"{placed(name)[0]}/".startswith(tops)]
        return dataclasses.replace(
            request,
            files=(*request.files, *files),
            empty_folders=(*request.empty_folders, *(path for path in last.folders if os.path.isdir(name_of(path)))),
            programs=last.programs,
            r_packages=last.r_packages if _has_same_code(last) else (),  # Changed code may no longer use them.
        )

    def list_inputs(self, steps: Collection[str]) -> list[str]:
        return sorted({path for step in steps for path in self.state.inputs.get(step, ())})


@contextlib.contextmanager
def open_record(progress: Progress) -> Iterator[ProjectRecord]:
    """Yield the record of the current directory. A second run in the same project waits until the block ends."""
    import fcntl  # Imported here, because jobs also read the record on systems without this module.

    folder = ProjectRecord().folder
    with contextlib.ExitStack() as stack:
        with contextlib.suppress(OSError):  # Without the file lock, each write is still atomic.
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
                _take_over_orphans(ProjectRecord())
        yield ProjectRecord()


def find_saved_command(request: RunRequest) -> SavedCommand | None:
    """Return the saved command if the request begins with its steps."""
    from quorate.publishing.saved_command import read_command  # Keeps the start of other jobs fast.

    with contextlib.suppress(UserError):  # A command that names its program does not need `quorate.toml`.
        saved = read_command()
        if saved and saved.program and tuple(request.then[: len(saved.then)]) == saved.then:
            return saved if os.path.abspath(saved.program) == os.path.abspath(request.program) else None
    return None


def hash_file(name: str | Path) -> bytes:
    with open(name, "rb") as file:
        return hashlib.file_digest(file, "sha256").digest()


def hash_own_link(target: str) -> bytes:
    return hashlib.sha256(hash_link(target)).digest()


def is_gone(step: str) -> bool:
    """Return whether a step's script was renamed or deleted. A command or `make` has no script."""
    has_script = step not in get_args(StepKind) and not step.endswith(COMMAND_SUFFIX)
    return has_script and not os.path.lexists(name_of(step))


def find_recorded_inputs(request: RunRequest) -> list[str]:
    """Return the files that the last project run has read, if it had this command and its code is unchanged."""
    last = ProjectRecord().state.last_run
    if last is None or last.command != _digest_command(request):
        return []
    return last.inputs if _has_same_code(last) else []


def _has_same_code(last: LastRun) -> bool:
    return all(_read_stamp(name) == stamp for name, stamp in last.code.items())


def _digest_command(request: RunRequest) -> bytes:
    words = (os.path.normpath(request.program), *request.arguments, "", *request.then)
    return digest("project command", repr((words, sorted(request.environment.items()))).encode())


def _read(path: Path, kind: type[_Stored]) -> _Stored | None:
    with contextlib.suppress(OSError, msgspec.MsgspecError):
        content = path.read_bytes()
        if content[:DIGEST_BYTES] == blob_digest(content[DIGEST_BYTES:]):
            return msgspec.msgpack.decode(content[DIGEST_BYTES:], type=kind)
    return None


def _read_stamp(name: str) -> tuple[int, ...]:
    """Return a regular file's size, times and inode, which change with each write. Return () for anything else."""
    with contextlib.suppress(OSError):
        if stat.S_ISREG((status := os.lstat(name)).st_mode):
            return status.st_size, status.st_mtime_ns, status.st_ctime_ns, status.st_ino
    return ()


def _remove_old_steps(folder: Path) -> None:
    steps = [path for path in folder.iterdir() if path.name != _STATE]
    for path in sorted(steps, key=os.path.getmtime)[:-STEPS_KEPT] if steps[STEPS_KEPT:] else ():
        path.unlink()


def _take_over_orphans(record: ProjectRecord) -> None:
    """Clean up the records of directories that no longer exist, and adopt one if its directory was renamed to this one.

    A rename is detected by a saved file with an unchanged stamp. The record is adopted because the lock does not list
    all results. Other orphaned records lose their cached results at once, and are deleted after `ORPHAN_MS`.
    """
    for folder in record.folder.parent.iterdir():
        state = _read(folder / _STATE, ProjectState)
        if state is None or os.path.lexists(state.folder):
            continue
        if any(file.stamp and file.stamp == _read_stamp(name) for name, file in state.files.items()):
            record.state = replace(state, folder=record.state.folder, checks=[], last_bundle=None, last_run=None)
            record.save()
        elif state.files and now_ms() - 1000 * (folder / _STATE).stat().st_mtime < ORPHAN_MS:
            for path in set(folder.iterdir()) - {folder / _STATE}:
                path.unlink()
            continue
        shutil.rmtree(folder, ignore_errors=True)
