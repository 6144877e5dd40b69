"""Starts a container with bubblewrap 0.8 or newer (bwrap(1))."""

from __future__ import annotations

import os
import resource
import subprocess
from functools import partial

from quorate.execute import jail, linux_calls
from quorate.execute.containers import scratch
from quorate.execute.containers.calls import container_filter
from quorate.execute.containers.task import GUEST_ID, OPEN_FILES_MAX, PROCESSES_MAX, ContainerTask
from quorate.execute.containers.tree import WORK
from quorate.model.units import MIB

STACK_BYTES = 8 * MIB
OPTIONS = (
    ("--unshare-all", "--unshare-user", "--disable-userns", "--cap-drop", "ALL", "--new-session"),
    ("--uid", GUEST_ID, "--gid", GUEST_ID, "--hostname", "job"),
    ("--ro-bind", scratch.ROOT, "/"),
    ("--proc", "/proc", "--remount-ro", "/proc"),
    ("--tmpfs", "/dev"),
    *(("--dev-bind", f"/dev/{name}", f"/dev/{name}") for name in ("null", "full", "random", "urandom")),
    ("--dev-bind", "/dev/full", "/dev/zero"),  # gives zeros too, but no shared pages that nobody could count
    ("--symlink", "/proc/self/fd", "/dev/fd"),
    *(("--symlink", f"fd/{number}", f"/dev/{name}") for number, name in enumerate(("stdin", "stdout", "stderr"))),
    ("--bind", scratch.SHARED, "/dev/shm", "--remount-ro", "/dev"),
    ("--bind", scratch.TEMPORARY, "/tmp"),
    ("--bind", scratch.WORK, f"/{WORK}", "--chdir", f"/{WORK}"),
)
NOT_STARTED = b"bwrap: execvp "
"""How the log begins if the walls stood, and the command could not be started."""


def start(program: str, task: ContainerTask, status: int) -> subprocess.Popen[bytes]:
    """Bubblewrap writes `exit-code` to the descriptor `status`, if the command has run."""
    calls = _in_memory(container_filter(jail.machine_name()))
    # As options, these reach the command only. In the environment, LD_PRELOAD would act on bubblewrap itself.
    variables = (("--setenv", *entry.split("=", 1)) for entry in task.workspace.environment)
    groups = (*OPTIONS, ("--seccomp", calls, "--json-status-fd", status), *variables)
    options = _in_memory("".join(f"{word}\0" for group in groups for word in group).encode())
    return subprocess.Popen(
        [program, "--args", str(options), "--", task.workspace.name, *task.args],
        stdin=_in_memory(task.stdin),
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        env={},
        cwd="/",
        pass_fds=(calls, options, status),
        preexec_fn=partial(_limit, task.limits.memory_bytes),  # a warden has one thread
    )


def _limit(memory_bytes: int) -> None:
    os.nice(jail.JailPolicy().niceness)
    jail.lower_limits(
        {
            # Only a second line of defence: it counts each process alone, and stacks that are never touched.
            resource.RLIMIT_DATA: memory_bytes + PROCESSES_MAX * STACK_BYTES,
            resource.RLIMIT_STACK: STACK_BYTES,
            resource.RLIMIT_NPROC: PROCESSES_MAX,
            resource.RLIMIT_NOFILE: OPEN_FILES_MAX,
            resource.RLIMIT_CORE: 1,  # with 0, the kernel would still hand the memory to a crash reporter
            resource.RLIMIT_SIGPENDING: 1024,
            resource.RLIMIT_MEMLOCK: 0,
            resource.RLIMIT_NICE: 0,
            resource.RLIMIT_RTPRIO: 0,
        }
    )


def _in_memory(content: bytes) -> int:
    """A file without a name that nobody can change."""
    descriptor = linux_calls.memfd_create("container")
    with open(descriptor, "wb", closefd=False) as file:
        file.write(content)
        file.seek(0)
    linux_calls.add_seals(descriptor, linux_calls.SEAL_WRITE | linux_calls.SEAL_GROW | linux_calls.SEAL_SHRINK)
    return descriptor
