"""A command to run in a jail, and the walls around it."""

from __future__ import annotations

from typing import NamedTuple

import msgspec

from quorate.execute.engine import Limits
from quorate.model.workspace import RunFiles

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
    """A folder of the provider. `source` is relative to the base folder of the run."""

    source: str
    target: str
    is_writable: bool = False


class JailHandles(NamedTuple):
    """Descriptors of what a supervisor could not reach by a path. `results` is the folder for large results. `inputs`
    is a detached tree of mounts, which takes the place of the mount at `JailCommand.inputs_target`. `disk`
    is `JailCommand.disk_folder` as a detached mount."""

    results: int | None = None
    inputs: int | None = None
    disk: int | None = None


NO_HANDLES = JailHandles()


class JailCommand(msgspec.Struct, frozen=True, kw_only=True):
    """`files` lie in the working `folder`, which lies right below the root. What is new there at the end comes back."""

    argv: tuple[str, ...]
    limits: Limits
    environment: tuple[str, ...] = ()
    """Entries of the form NAME=value. Of two with one name, the later holds."""
    stdin: bytes = b""
    files: RunFiles = ()
    folder: str = "/.job"
    started_ms: int = 0
    image: str = ""
    """The source of a read-only root. Without it, the root is an empty folder in memory."""
    image_folder: str = ""
    """A folder of the image, by a path without links. The working folder lies over it and shows its files."""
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
    disk_folder: str = ""
    """The path of the folder for large results, if the writable tree should lie in it. It needs the shim."""

    @property
    def processes_max(self) -> int:
        """Many libraries start a thread for each core."""
        return PROCESSES_MAX + PROCESSES_PER_FURTHER_CORE * max(0, self.limits.cpu_cores - 1)
