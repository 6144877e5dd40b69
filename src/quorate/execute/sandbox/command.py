"""A command to run in a jail, with its files, mounts and limits."""

from __future__ import annotations

from typing import NamedTuple

import msgspec

from quorate.execute.engine import Limits
from quorate.model.runs.workspace import RunFiles

LAYERS = ("unprivileged", "no_new_privs", "rlimits", "seccomp", "namespaces", "no_network", "read_only_root")
"""The self-test observes each from inside a jail. A machine that lacks one runs no commands. `landlock` and
`cgroup` are added where the machine has them."""
PROCESSES_MAX = 128
"""For one core. Threads count too."""
PROCESSES_PER_FURTHER_CORE = 32
OPEN_FILES_MAX = 256
PINNED_OPEN_FILES_MAX = 1024
"""The usual limit of a shell. Other runs keep the lower one, because older members vote on them."""
GUEST_ID = 1000
"""The user and the group that a command sees."""


class JailMount(msgspec.Struct, frozen=True):
    """A directory of the provider, mounted at `target`. `source` is relative to the base directory of the run."""

    source: str
    target: str
    is_writable: bool = False


class JailHandles(NamedTuple):
    """File descriptors for what a supervisor cannot reach by a path.

    `results` is the directory for large results. `inputs` is a detached tree of mounts, which replaces the mount at
    `JailCommand.inputs_target`. `disk` is `JailCommand.disk_folder` as a detached mount.
    """

    results: int | None = None
    inputs: int | None = None
    disk: int | None = None


NO_HANDLES = JailHandles()


class JailCommand(msgspec.Struct, frozen=True, kw_only=True):
    """A command and its jail. `files` are put into the working directory `folder`, directly below the root.

    Files that are new or changed there at the end are returned.
    """

    argv: tuple[str, ...]
    limits: Limits
    environment: tuple[str, ...] = ()
    """Entries of the form NAME=value. If two have the same name, the later one wins."""
    stdin: bytes = b""
    files: RunFiles = ()
    folder: str = "/.job"
    started_ms: int = 0
    image: str = ""
    """The source of a read-only root. Without it, the root is an empty folder in memory."""
    image_folder: str = ""
    """A folder of the image, by a path without links. The working directory is overlaid on it."""
    scratch_folder: str = ""
    """An empty folder of the image, by a path without links, that is writable like /tmp."""
    advises_on_writes: bool = False
    """Whether the log of a run that fails after a write to the image says where it can write."""
    mounts: tuple[JailMount, ...] = ()
    links: dict[str, str] = {}
    """Symbolic links in writable folders, with their targets."""
    system_files: dict[str, bytes] = {}
    """Files that can be read and executed, and not changed. They may cover others."""
    is_pinned: bool = False
    """Whether the kernel's randomisation of addresses is off."""
    returns_rewritten: bool = False
    """Whether a file also comes back if it was written with the bytes that it had. It needs the shim."""
    inputs_target: str = ""
    """The target of the mount with the large inputs."""
    local_sources: dict[str, str] = {}
    """For the tracer, which needs no mounts: the user's file for each path of a large input in the jail."""
    disk_folder: str = ""
    """The path of the folder for large results, if the writable tree should be stored in it. It needs the shim."""
    is_observed: bool = False
    """Whether the execution says what the command has read. It needs the shim."""

    @property
    def processes_max(self) -> int:
        """The sandbox's limit on processes and threads. It grows with the number of cores."""
        return PROCESSES_MAX + PROCESSES_PER_FURTHER_CORE * max(0, self.limits.cpu_cores - 1)
