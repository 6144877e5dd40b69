"""Starts a jail with bubblewrap 0.8 or newer (bwrap(1)). This runs in the supervisor, the process that owns a jail."""

from __future__ import annotations

import ctypes
import os
import resource
import subprocess
from collections.abc import Iterator
from functools import partial
from pathlib import Path

from quorate.execute import linux_calls, worker_jail
from quorate.execute.sandbox import scratch
from quorate.execute.sandbox.command import GUEST_ID, OPEN_FILES_MAX, PINNED_OPEN_FILES_MAX, JailCommand
from quorate.execute.sandbox.syscall_filter import jail_filter
from quorate.model.units import MIB

STACK_BYTES = 8 * MIB
RESERVED_BYTES = 8192 * MIB
"""Headroom above the memory limit, because stacks and allocators map gigabytes that they never touch."""
_ADDR_NO_RANDOMIZE = 0x0040000
OPTIONS = (
    ("--unshare-all", "--unshare-user", "--disable-userns", "--cap-drop", "ALL", "--new-session"),
    ("--uid", GUEST_ID, "--gid", GUEST_ID, "--hostname", "job"),
    ("--proc", "/proc", "--remount-ro", "/proc"),
    ("--tmpfs", "/dev"),
    *(("--dev-bind", f"/dev/{name}", f"/dev/{name}") for name in ("null", "full", "random", "urandom")),
    ("--dev-bind", "/dev/full", "/dev/zero"),  # reads zeros too, but cannot map shared pages that evade accounting
    ("--symlink", "/proc/self/fd", "/dev/fd"),
    *(("--symlink", f"fd/{number}", f"/dev/{name}") for number, name in enumerate(("stdin", "stdout", "stderr"))),
    ("--bind", scratch.SHARED, "/dev/shm"),
    ("--bind", scratch.PROGRESS, "/dev/progress"),
)
LAUNCHER = {"/dev/job/launcher": Path(__file__).with_name("launcher.bin").read_bytes()}
"""On x86-64, the jail's first program, which applies Landlock and then starts the command. It is read at import, before
the supervisor switches to another user and replaces its /tmp."""
COVERED = {"/proc/locks": b""}
"""Files to mask. /proc/locks would list the open file description locks of all jails, whatever their namespace."""
NOT_STARTED = b"bwrap: execvp "
"""The start of the log if the jail was set up, but the command could not be started."""
HAS_RUN = b'"exit-code"'
"""Bubblewrap's status output contains these bytes if the command ran."""


def start(program: str, command: JailCommand, status: int, stdin: int | None = None) -> subprocess.Popen[bytes]:
    """Start a command in a bubblewrap sandbox, and return the process.

    `program` is the path of bubblewrap, absolute or relative to the run's base directory. Bubblewrap writes `exit-code`
    to the file descriptor `status` if the command ran. The descriptor `stdin`, if given, replaces the command's input.
    """
    calls = create_sealed_memfd(jail_filter(worker_jail.machine_name(), is_on_disk=command.needs_disk))
    launcher = LAUNCHER if worker_jail.machine_name() == "x86_64" else {}
    files = {
        path: create_sealed_memfd(content) for path, content in (command.system_files | COVERED | launcher).items()
    }
    groups = (*_list_options(command, files), ("--seccomp", calls, "--json-status-fd", status))
    options = create_sealed_memfd("".join(f"{word}\0" for group in groups for word in group).encode())
    given = create_sealed_memfd(command.stdin)
    try:
        return subprocess.Popen(
            [scratch.BASE / program, "--args", str(options), "--", *launcher, *command.argv],
            stdin=given if stdin is None else stdin,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            env={},
            cwd="/",
            pass_fds=(calls, options, status, *files.values()),
            preexec_fn=partial(set_limits, command),  # safe, because a supervisor has only one thread
        )
    finally:
        for descriptor in (calls, options, given, *files.values()):
            os.close(descriptor)


def _list_options(command: JailCommand, files: dict[str, int]) -> Iterator[tuple[object, ...]]:
    """Yield bubblewrap's command-line options for a command's sandbox, in groups of arguments.

    `files` maps read-only paths in the sandbox to file descriptors of their content.
    """
    if command.image:
        yield from _list_image_mounts(command)
    else:
        yield "--bind", scratch.TREE, "/"
    yield from OPTIONS
    if command.is_observed:
        yield "--bind", scratch.OBSERVATIONS, "/dev/job/observations"
    for mount in command.mounts:
        yield "--bind" if mount.is_writable else "--ro-bind", scratch.BASE / mount.source, mount.target
    for path, descriptor in files.items():
        yield "--perms", "0555", "--ro-bind-data", descriptor, path
    yield "--remount-ro", "/dev", "--chdir", command.image_folder or command.folder
    # As options, these reach the command only. In the environment, LD_PRELOAD would act on bubblewrap itself.
    for entry in command.environment:
        yield "--setenv", *entry.split("=", 1)


def _list_image_mounts(command: JailCommand) -> Iterator[tuple[object, ...]]:
    """Yield the options that mount a container's root, its scratch directories and its working directory."""
    image = scratch.BASE / command.image
    if command.has_writable_root:
        yield "--bind", scratch.ROOT, "/"
    else:
        yield "--ro-bind", image, "/"
    # An overlay is slower than a plain directory, and cannot rename every directory. So /tmp stays in a writable root
    # only if the image has something there.
    if not command.has_writable_root or _is_empty_folder(image / "tmp"):
        yield "--bind", scratch.place("/tmp"), "/tmp"
    if command.scratch_folder:
        yield "--bind", scratch.place(scratch.IMAGE_SCRATCH), command.scratch_folder
    source = scratch.MERGED if scratch.list_folder_layers(command) else scratch.place(command.folder)
    for folder in filter(None, (command.folder, command.image_folder)):
        yield "--bind", source, folder


def _is_empty_folder(path: Path) -> bool:
    return not path.is_symlink() and path.is_dir() and not os.listdir(path)


def set_limits(command: JailCommand, without: int | None = None) -> None:
    """Set the niceness and the jail's resource limits, except the limit `without`. This runs between fork and exec."""
    if command.is_pinned:  # a deterministic run; the self-test detects if this call fails
        ctypes.CDLL(None).personality(_ADDR_NO_RANDOMIZE)
    os.nice(worker_jail.JailPolicy().niceness)
    limits = {
        # This is only a second line of defence, because it applies to each process separately.
        resource.RLIMIT_DATA: command.limits.memory_bytes + RESERVED_BYTES,
        resource.RLIMIT_STACK: STACK_BYTES,
        resource.RLIMIT_NPROC: command.processes_max,
        resource.RLIMIT_NOFILE: PINNED_OPEN_FILES_MAX if command.is_pinned else OPEN_FILES_MAX,
        resource.RLIMIT_CORE: 1,  # with 0, the kernel would still pipe a dump to a crash reporter
        resource.RLIMIT_SIGPENDING: 1024,
        resource.RLIMIT_MEMLOCK: 0,
        resource.RLIMIT_NICE: 0,
        resource.RLIMIT_RTPRIO: 0,
    }
    worker_jail.lower_limits({kind: value for kind, value in limits.items() if kind != without})


def create_sealed_memfd(content: bytes) -> int:
    """Return the descriptor of an anonymous in-memory file with this content, which nobody can change."""
    descriptor = linux_calls.memfd_create("container")
    with open(descriptor, "wb", closefd=False) as file:
        file.write(content)
        file.seek(0)
    linux_calls.add_seals(descriptor, linux_calls.SEAL_WRITE | linux_calls.SEAL_GROW | linux_calls.SEAL_SHRINK)
    return descriptor
