"""Converts a script's task into the command for its jail. Results depend on all of this, so a change may apply only to
the unreleased edition. `tests/unit/execute/native/test_edition_recipe.py` checks the command from edition 2 on."""

from __future__ import annotations

import msgspec

from quorate.crypto.digests import digest
from quorate.crypto.run_seeds import derive_run_seed
from quorate.errors import InvalidField
from quorate.execute.determinism.pinning import pinned
from quorate.execute.engine import OUTPUT_BYTES_MAX, Task
from quorate.execute.native.edition_starter import IMAGE, edition_starter, settings_of
from quorate.execute.native.editions import SECOND_EDITION, Edition, require_edition
from quorate.execute.sandbox.command import JailCommand, JailMount
from quorate.execute.segment_dates import choose_dates, list_carried, list_with_folders
from quorate.files.job_paths import OUTSIDE
from quorate.model.locks.environment_lock import PYTHON_2_VERSION, EnvironmentLock
from quorate.model.locks.source_lock import decode_lock
from quorate.model.locks.wheel_lock import WheelLock
from quorate.model.runs.run_settings import SETTINGS_FILE, FileTime, RunSettings
from quorate.model.runs.segments import list_folders_above
from quorate.model.serialization.codec import decode

PYTHON = "/usr/bin/python3"
FOLDER = "/.job"
DATA = "/dev/job/data"
"""Where data sets are mounted. The starter moves the working directory, so that holds only links to these files."""
OUTPUT_LIMIT = "/dev/job/output-limit"
"""A file that exists if the job has large inputs. It gives the determinism shim the maximum size of an input that may
be updated in place (`determinism/c/inputs.c`)."""
REAL_CLOCK = "/dev/job/real-clock"
READINGS = "/dev/job/readings"
"""With one of these files, the job gets true time (`determinism/c/true_time.c`)."""
DISK_CLOCK_MS_MAX = 2**32 * 1000
"""The latest start time whose file timestamps fit on a disk (`sandbox/disk_tree.py`)."""
LINKS = {"/bin": "usr/bin", "/lib": "usr/lib", "/lib64": "usr/lib64"}
ENVIRONMENT = ("HOME=/tmp", "LANG=C.UTF-8", "PATH=/usr/bin", "PYTHONDONTWRITEBYTECODE=1")
LOCAL_PATH = "PATH=/usr/local/bin:/usr/bin"
"""From edition 2 on, the programs of the job's conda packages come first in PATH."""
ALWAYS_MAKE = "QUORATE_ALWAYS_MAKE=1"
ACCOUNTS = {"/etc/passwd": b"job:x:1000:1000::/tmp:/bin/sh\n", "/etc/group": b"job:x:1000:\n"}


def checked_lock(task: Task) -> WheelLock | EnvironmentLock:
    """Return the task's lock after checking that it and the settings fit the edition, so that nothing is fetched for a
    job that cannot start. Raise a UserError or MalformedBytes."""
    edition = require_edition(task.entry)
    if not edition.has_starter:
        return decode(task.module, WheelLock)
    settings_of(task.workspace)
    if edition != SECOND_EDITION:
        return decode_lock(task.module)
    lock = decode(task.module, EnvironmentLock)
    if lock.conda_python == PYTHON_2_VERSION:
        raise InvalidField("the second edition cannot run Python 2", field="conda")
    return lock


def script_command(task: Task, mounts: tuple[JailMount, ...], starter_image: bytes = b"") -> JailCommand:
    """Build the jail command. `mounts` supply the interpreter, packages and data sets, and `starter_image` the start-up
    code of the task's edition. Raise a UserError if the job's settings are invalid."""
    workspace = task.workspace
    data = {f"{FOLDER}/{path}": f"{DATA}/{path}" for path in task.large_input_paths}
    command = JailCommand(
        argv=(PYTHON, "--", workspace.name, *task.args),
        limits=task.limits,
        environment=ENVIRONMENT + workspace.environment,
        stdin=task.stdin,
        files=workspace.files,
        folder=FOLDER,
        started_ms=task.started_ms,
        mounts=mounts,
        links=LINKS | data,
        system_files=ACCOUNTS,
        inputs_target=DATA,
    )
    edition = require_edition(task.entry)
    if edition.has_starter:
        return _with_edition_starter(command, task, edition, starter_image)
    return _with_carried_starter(command, task)


def _with_carried_starter(command: JailCommand, task: Task) -> JailCommand:
    # In edition 1 the job carries its starter. The seed omits the date, so a rerun tomorrow draws the same numbers.
    given = msgspec.msgpack.encode((command.argv, command.environment, command.stdin, command.files))
    return pinned(command, derive_run_seed(digest("native random", task.digest, given), task.workspace))


def choose_disk_folder(task: Task, started_ms: int) -> str:
    """Return the directory for the job's files, or "" to keep them in memory."""
    limits = task.limits
    fits_in_memory = 0 < limits.disk_bytes <= limits.memory_bytes  # there, the limit is exact
    is_preferred = task.keeps_files_on_disk and limits.output_bytes > OUTPUT_BYTES_MAX and not fits_in_memory
    is_wanted = is_preferred or limits.scratch_bytes > 0
    return task.result_folder if is_wanted and started_ms < DISK_CLOCK_MS_MAX else ""


def _files_for_inputs(task: Task, *, is_on_disk: bool) -> dict[str, bytes]:
    """Return OUTPUT_LIMIT, which caps copies: opening an input for update, as SQLite does by default, copies it."""
    limits = task.limits
    room_bytes = min(limits.disk_bytes or limits.memory_bytes, limits.memory_bytes) // 4
    size_bytes = limits.output_bytes if is_on_disk else min(limits.output_bytes, room_bytes)
    return {OUTPUT_LIMIT: size_bytes.to_bytes(8, "little")} if task.large_input_paths else {}


def _with_carried(settings: RunSettings, task: Task, started_ms: int) -> RunSettings:
    """Date the files of a segment, and drop the user's empty directories where earlier segments have written files."""
    carried = list_carried(task.workspace)
    paths = (*(file.path for file in task.workspace.files), *task.large_input_paths)
    # An input above the working directory may lie in a read-only directory of the system.
    inner = list_with_folders(path for path in paths if not path.startswith(OUTSIDE))
    usual_ns = dict.fromkeys(inner, started_ms * 10**6) | {one.path: one.modified_ns for one in settings.file_times}
    times = tuple(FileTime(*pair) for pair in choose_dates(carried, usual_ns, started_ms * 10**6).items())
    written = set(carried)
    folders = tuple(one for one in settings.empty_folders if written.isdisjoint((one, *list_folders_above(one))))
    return msgspec.structs.replace(settings, file_times=times, empty_folders=folders)


def _with_edition_starter(command: JailCommand, task: Task, edition: Edition, starter_image: bytes) -> JailCommand:
    workspace = task.workspace
    settings = settings_of(workspace)
    started_ms = settings.clock_ms or task.started_ms
    environment: tuple[str, ...] = (*ENVIRONMENT, LOCAL_PATH)
    if list_carried(workspace):
        if not settings.file_times:  # the user's files are still equally old, so make cannot tell which are stale
            environment += (ALWAYS_MAKE,)
        settings = _with_carried(settings, task, started_ms)
    variables = {entry.partition("=")[0] for entry in workspace.environment}
    starter = edition_starter(edition.load_starter(), settings, variables)
    reserved = (f"{SETTINGS_FILE}/", f"{starter.path}/")  # also drop directories with these names
    own_files = (file for file in workspace.files if not f"{file.path}/".startswith(reserved))
    disk_folder = choose_disk_folder(task, started_ms)
    command = msgspec.structs.replace(
        command,
        limits=msgspec.structs.replace(task.limits, allows_large=True),
        argv=(PYTHON, "--", starter.path, *task.args),
        environment=(*environment, *workspace.environment),
        files=(*own_files, starter),
        started_ms=started_ms,
        system_files=command.system_files
        | _files_for_inputs(task, is_on_disk=bool(disk_folder))
        | ({REAL_CLOCK: b""} if settings.has_real_clock else {})
        | ({READINGS: settings.readings} if settings.readings or task.records_clock else {})
        | {IMAGE: starter_image},
        disk_folder=disk_folder,
        moved_folder=settings.folder,
        # Projects often contain earlier results. Return a rewritten file even if it is unchanged, to show what has run.
        returns_rewritten=True,
        is_observed=task.is_observed,
    )
    # The elements of an array differ only in their input, and they must not draw the same numbers.
    given = msgspec.msgpack.encode((task.args, task.stdin))
    return pinned(command, derive_run_seed(digest("native random", settings.seed, given), workspace), edition.number)
