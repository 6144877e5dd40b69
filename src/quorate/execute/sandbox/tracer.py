"""Starts a jail without namespaces. A tracer, which `make shim` builds from `c/`, emulates its mounts with ptrace.

Such a jail is weaker, so it is only used for the local user's own runs (docs/internals/tracer.md).
"""

from __future__ import annotations

import os
import resource
import subprocess
from collections.abc import Iterator
from functools import partial
from pathlib import Path

from quorate.execute.sandbox import bubblewrap, scratch
from quorate.execute.sandbox.command import JailCommand
from quorate.execute.sandbox.syscall_filter import jail_filter

PROGRAM = Path(__file__).with_name("tracer.bin")
TOO_MANY_PROCESSES = b'"processes"'
"""The tracer reports this if it has refused a process or a thread."""
_DEVICES = {"null": "null", "full": "full", "zero": "full", "random": "random", "urandom": "urandom"}
_STREAMS = {"/dev/fd": "/proc/self/fd", "/dev/stdin": "fd/0", "/dev/stdout": "fd/1", "/dev/stderr": "fd/2"}
_OWN_THREADS = 3
"""With namespaces, bubblewrap and its parent count towards the process limit. Subtracting them keeps it the same."""


def start(command: JailCommand, status: int) -> subprocess.Popen[bytes]:
    """Start a command under the tracer, and return a process that behaves like the one from `bubblewrap.start`."""
    top = scratch.TOP
    for name in ("copies", "dev", "files", "proc/1", "sockets"):
        (top / name).mkdir(parents=True)
    variables = dict(entry.split("=", 1) for entry in (*command.environment, f"PWD={command.folder}"))
    view = [*_build_view(command), *(("env", f"{name}={value}", "") for name, value in variables.items())]
    (top / "view").write_bytes(b"".join(os.fsencode(word) + b"\0" for words in view for word in words))
    (top / "filter").write_bytes(jail_filter("x86_64"))
    # Run a copy, because the installed file may be on a noexec file system or may have lost its execute bit.
    (program := top / "tracer").write_bytes(PROGRAM.read_bytes())
    program.chmod(0o700)
    with open(bubblewrap.create_sealed_memfd(command.stdin), "rb") as given:
        return subprocess.Popen(
            [program, str(status), str(command.processes_max - _OWN_THREADS), command.folder, *command.argv],
            stdin=given,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            env={},
            cwd=top,
            pass_fds=(status,),
            preexec_fn=partial(bubblewrap.set_limits, command, without=resource.RLIMIT_NPROC),
        )


def _build_view(command: JailCommand) -> Iterator[tuple[str, str | Path, str]]:
    """Create the files and mount points that bubblewrap would, and yield the mounts."""
    yield "rw", scratch.TREE, "/"
    folders = [("ro", Path("/proc"), "/proc"), ("ro", scratch.TOP / "dev", "/dev"), ("rw", scratch.SHARED, "/dev/shm")]
    folders += [("rw" if one.is_writable else "ro", scratch.BASE / one.source, one.target) for one in command.mounts]
    for mount in folders:
        _find_mount_point(mount[2]).mkdir(exist_ok=True)
        yield mount
    for link, target in _STREAMS.items():
        _find_mount_point(link).symlink_to(target)
    files = [("rw", Path("/dev", device), f"/dev/{name}") for name, device in _DEVICES.items()]
    files.append(("rw", scratch.PROGRESS, "/dev/progress"))
    files += [("rw", scratch.OBSERVATIONS, "/dev/job/observations")] if command.is_observed else []
    for number, (path, content) in enumerate((command.system_files | bubblewrap.LAUNCHER).items()):
        (source := scratch.TOP / "files" / str(number)).write_bytes(content)
        source.chmod(0o555)
        files.append(("ro", source, path))
    mounted = tuple(f"{mount.target}/" for mount in command.mounts)
    for mount in files:
        if not mount[2].startswith(mounted):
            _find_mount_point(mount[2]).touch()
        yield mount
    yield from (("ro", source, path) for path, source in command.local_sources.items())


def _find_mount_point(path: str) -> Path:
    """Return the host path of a mount point in the jail, and create its parent directories."""
    place = scratch.TOP / path[1:] if path.startswith("/dev/") else scratch.place(path)
    place.parent.mkdir(parents=True, exist_ok=True)
    return place
