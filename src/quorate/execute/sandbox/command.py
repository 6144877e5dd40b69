"""A command to run in a jail, with its files, mounts and limits.

Some options need the determinism shim, a library that is preloaded into the jail's processes (`determinism/`).
"""

from __future__ import annotations

from typing import NamedTuple

import msgspec

from quorate.execute.engine import Limits
from quorate.files.job_paths import locate_kept
from quorate.model.runs.workspace import PACKAGES, InputTree, RunFiles, Symlinks
from quorate.model.units import MIB

RESERVE_BYTES = 512 * MIB
"""A run with `scratch_bytes` is stopped when less space is free. This is more than all runs of a provider can write
between two polls."""

LAYERS = ("unprivileged", "no_new_privs", "rlimits", "seccomp", "namespaces", "no_network", "read_only_root")
"""The required protections. The self-test verifies each from inside a jail, and a machine that lacks one runs no
commands. `landlock` and `cgroup` are added if the machine supports them."""
PROCESSES_MAX = 128
"""The limit on processes and threads together, for a run with one core."""
PROCESSES_PER_FURTHER_CORE = 32
OPEN_FILES_MAX = 256
PINNED_OPEN_FILES_MAX = 1024
"""A shell's usual limit, for runs with `is_pinned`. Other runs keep the lower one, to vote like older providers."""
GUEST_ID = 1000
"""The uid and gid that a command sees."""
LARGE_INPUT_DATE_S = 1_000_000_000
"""The modification time of every large input, except those that a container's earlier segments have written."""


class JailMount(msgspec.Struct, frozen=True):
    """A directory of the provider, mounted at `target`. `source` is relative to the *base directory*, which the caller
    names for each run."""

    source: str
    target: str
    is_writable: bool = False


class JailHandles(NamedTuple):
    """File descriptors for directories that the supervisor (the process that starts the jail) cannot reach by a path.

    `results` is the directory for large results. `inputs` is a detached tree of mounts (open_tree(2)), which replaces
    the mount at `JailCommand.inputs_target`. `disk` is `JailCommand.disk_folder` as a detached mount.
    """

    results: int | None = None
    inputs: int | None = None
    disk: int | None = None


NO_HANDLES = JailHandles()


class JailCommand(msgspec.Struct, frozen=True, kw_only=True):
    """A command and its jail. `files` are put into the working directory `folder`, directly below the root. The files
    that are new or changed there at the end are returned."""

    argv: tuple[str, ...]
    limits: Limits
    environment: tuple[str, ...] = ()
    """Entries of the form NAME=value. If two have the same name, the later one wins."""
    stdin: bytes = b""
    files: RunFiles = ()
    folder: str = "/.job"
    started_ms: int = 0  # the time at which the determinism shim's clock begins
    image: str = ""
    """The directory to mount as the root, which no run can change. If this is "", the root is an empty directory."""
    has_writable_root: bool = False
    """Whether the image gets an overlay that takes the run's changes. They are discarded, and the log names them."""
    is_log_voted: bool = False
    """Whether providers must write the same log, which must then not name a file whose name could be random."""
    inputs_layer: str = ""
    """For a writable root: the directory with the large inputs, on which the working directory is overlaid."""
    image_folder: str = ""
    """A directory in the image, as a path without symlinks. The working directory is overlaid on it."""
    scratch_folder: str = ""
    """An empty directory in the image, as a path without symlinks, that is made writable like /tmp."""
    advises_on_writes: bool = False
    """Whether to add a hint about writable paths to the log of a run that fails after writing to the image."""
    mounts: tuple[JailMount, ...] = ()
    links: dict[str, str] = {}
    """Symbolic links to create in writable directories, with their targets."""
    system_files: dict[str, bytes] = {}
    """Read-only, executable files by path. They may hide existing files."""
    is_pinned: bool = False
    """Whether the run is deterministic. This turns off the kernel's address space randomisation."""
    records_durations: bool = False
    """For a container: whether the run's record says if it has measured a duration. This needs the shim."""
    returns_rewritten: bool = False
    """Whether a file is also returned if it was rewritten with identical bytes. This needs the shim."""
    inputs_target: str = ""
    """The target of the mount with the large inputs."""
    local_sources: dict[str, str] = {}
    """For the tracer, which uses no mounts: maps each large input's path in the jail to the user's file."""
    disk_folder: str = ""
    """The directory for large results, if the writable tree should be stored there. This needs the shim."""
    is_observed: bool = False
    """Whether the execution reports which files the command read. This needs the shim."""
    moved_folder: str = ""
    """The path to which a script's starter moves the files of `folder` until the script ends."""
    vote_on: tuple[str, ...] = ()
    """The job's patterns. The execution reports those that name something which was left out of the result."""
    carried: tuple[str, ...] | None = None
    """For a segment of a chain: the inputs to return even if unchanged. The execution then names the missing ones."""
    symlinks: Symlinks | None = None
    """For a segment that passes on its symbolic links: those of the segment before it."""
    tree: InputTree | None = None
    """The arranged tree of the inputs, if the result is a tree too. Without one, all of `files` are executable."""
    kept_folders: tuple[str, ...] = ()
    """For a container: the reserved directories that are part of its result. All paths of the command and of its
    result are those of the job, and `locate` gives their places."""
    dates_s: dict[str, int] = {}
    """The modification times of `files` and their directories, by path. Other files have the time `started_ms`."""

    def locate(self, path: str) -> str:
        """Return where the file with this path of the job is, relative to the working directory."""
        return locate_kept(path, self.kept_folders)

    def list_executables(self) -> set[str]:
        """Return the paths of the `files` that are executable when the command starts."""
        paths = {file.path for file in self.files}
        if self.tree is None:
            return paths
        return paths.intersection(self.tree.executables) | {path for path in paths if path.startswith(PACKAGES)}

    @property
    def needs_disk(self) -> bool:
        """Whether the files must be on disk. In memory, the run could end otherwise than at the other providers."""
        return bool(self.disk_folder and self.limits.scratch_bytes)

    @property
    def reserve_bytes(self) -> int:
        """The free space that the run must leave on the disk, or 0 if its files need not be there."""
        return max(self.limits.reserve_bytes, RESERVE_BYTES) if self.needs_disk else 0

    @property
    def processes_max(self) -> int:
        return PROCESSES_MAX + PROCESSES_PER_FURTHER_CORE * max(0, self.limits.cpu_cores - 1)
