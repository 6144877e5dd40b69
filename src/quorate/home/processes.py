"""The record of a deployment's processes: which there are, whether they are alive, and why one ended.

`localnet.json` has the ids and start times of the processes, so that a reused process id is never mistaken for one of
ours. Only one process writes the file: the *supervisor*, which restarts the others, or else the command that starts or
stops the network. This file imports little, to keep the supervisor small.
"""

from __future__ import annotations

import contextlib
import os
import signal
import subprocess
import sys
import time
from collections.abc import Sequence
from pathlib import Path

import msgspec

from quorate.files.replacement import open_replacement
from quorate.home.paths import WARM

RECORD = "localnet.json"
SUPERVISOR = "supervisor.json"
LAST_ERROR = "error.json"
ENTRY = ("-P", "-m", "quorate.api.node_process")
"""The Python arguments that start a process of the network. The path of its configuration follows. With -P, Python
imports nothing from the working directory, which may contain the user's files."""
SUPERVISOR_ENTRY = ("-P", "-m", "quorate.node.deployment.supervisor")
TOGETHER_ENTRY = ("-P", "-m", "quorate.api.localnet_process")  # forks all processes, and then supervises them
STOP_TIMEOUT_S = 6.0
SUPERVISOR_LOG = "supervisor.log"
LOG_BYTES_MAX = 4 << 20
LOG_TAIL_BYTES = 4_096
LINE_CHARACTERS_MAX = 300


class LastError(msgspec.Struct, frozen=True):
    """The error with which a process exited. `kind` is the name of the exception class."""

    kind: str
    message: str
    field: str
    limit: str
    fix: str


class ProcessEnd(msgspec.Struct, frozen=True):
    """An unexpected exit of a process: its wall-clock time, how long the process had run, the cause, and the last line
    of its log."""

    at_ms: int
    after_s: float
    how: str
    last_line: str
    error: LastError | None = None


class ProcessHost(msgspec.Struct, frozen=True):
    """Where a process id is valid: the host's name, the kernel's boot id and the PID namespace. A value that could not
    be read is empty."""

    name: str
    boot: str
    pid_namespace: str


class Process(msgspec.Struct, frozen=True):
    """One process of the network. `started` is its start time from the kernel, in clock ticks since boot. Before its
    first start, `pid` and `started` are 0. `ends` counts its unexpected exits. `release` is the Quorate version that
    started it (not recorded by 0.2.0). `host` is where it was started (not recorded by 0.3.0)."""

    name: str
    role: str
    port: int
    pid: int = 0
    started: int = 0
    ends: int = 0
    last_end: ProcessEnd | None = None
    release: str = ""
    host: ProcessHost | None = None


def identify_host() -> ProcessHost:
    """Return the host, the boot and the PID namespace of this process."""
    boot = pid_namespace = ""
    with contextlib.suppress(OSError):
        boot = Path("/proc/sys/kernel/random/boot_id").read_text().strip()
    with contextlib.suppress(OSError):
        pid_namespace = str(Path("/proc/self/ns/pid").readlink())
    return ProcessHost(os.uname().nodename, boot, pid_namespace)


def is_elsewhere(process: Process) -> bool:
    """Return whether `process` was started on another machine, in an earlier boot or in another PID namespace.

    Its id may then belong to an unrelated process here. Host names are not compared, because they can change.
    """
    if process.host is None:
        return False
    here = identify_host()
    pairs = ((process.host.boot, here.boot), (process.host.pid_namespace, here.pid_namespace))
    return any(theirs and ours and theirs != ours for theirs, ours in pairs)


def mark_started(process: Process, pid: int) -> Process:
    """Return the record of `process` after it has been started here with the id `pid`."""
    return msgspec.structs.replace(process, pid=pid, started=start_time(pid), host=identify_host())


def recorded_supervisor(home: Path) -> Process:
    """Return the recorded supervisor of `home`. If there is none, its `pid` is 0."""
    try:
        return msgspec.json.decode((home / SUPERVISOR).read_bytes(), type=Process)
    except (OSError, msgspec.MsgspecError):
        return Process("supervisor", "supervisor", 0)


def recorded(home: Path) -> tuple[Process, ...]:
    """Return the recorded processes under `home`, or an empty tuple if no network was started."""
    try:
        return msgspec.json.decode((home / RECORD).read_bytes(), type=tuple[Process, ...])
    except (OSError, msgspec.MsgspecError):
        return ()


def record(home: Path, processes: Sequence[Process]) -> None:
    """Replace the record of the processes atomically. On failure, raise OSError and keep the old record."""
    with open_replacement(home / RECORD, sync=None, draft=home / f"{RECORD}.new") as file:
        file.write(msgspec.json.encode(processes))


def warm_processes(home: Path) -> list[Process]:
    """Return the running processes that keep the command line preloaded. They have their own record, in `WARM`."""
    return [process for process in recorded(home / WARM) if is_alive(process)]


def record_warm(home: Path, pid: int) -> None:
    """Add a process to the record of warm processes. The caller must hold the lock of the `WARM` directory."""
    record(home / WARM, [*warm_processes(home), mark_started(Process(WARM, WARM, 0), pid)])


def spawn(home: Path, process: Process, entry: Sequence[str] = ENTRY) -> tuple[Process, subprocess.Popen[bytes]]:
    """Start `process` in its own session, so that neither Ctrl-C nor closing the terminal stops it."""
    folder = home / process.name
    (folder / LAST_ERROR).unlink(missing_ok=True)
    with (folder / "log.txt").open("ab") as log:
        child = subprocess.Popen(
            [sys.executable, *entry, str(folder / "config.json")],
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=log,
            cwd=folder,
            start_new_session=True,
        )
    return mark_started(process, child.pid), child


def set_up_forked_process(folder: Path) -> None:
    """Give a forked process the session, directory and log that `spawn` sets up, and name it for `ps` and `top`."""
    os.setsid()
    os.chdir(folder)
    (folder / LAST_ERROR).unlink(missing_ok=True)
    with Path(os.devnull).open("rb") as nothing, (folder / "log.txt").open("ab") as log:
        for number, file in enumerate((nothing, log, log)):
            os.dup2(file.fileno(), number)
    with contextlib.suppress(OSError):
        Path("/proc/self/comm").write_text(f"q-{folder.name}")  # the prefix keeps `killall node` from matching


def stop(running: Sequence[Process]) -> None:
    """Send SIGTERM to the processes, and kill those that do not exit in time."""
    for process in running:
        _signal(process, signal.SIGTERM)
    deadline = time.monotonic() + STOP_TIMEOUT_S
    while any(is_alive(process) for process in running) and time.monotonic() < deadline:
        time.sleep(0.02)
    for process in running:
        _signal(process, signal.SIGKILL)
    while any(is_alive(process) for process in running) and time.monotonic() < deadline + 2:
        time.sleep(0.02)


def _signal(process: Process, number: signal.Signals) -> None:
    if is_alive(process):
        with contextlib.suppress(ProcessLookupError):
            os.kill(process.pid, number)


def is_alive(process: Process) -> bool:
    if is_elsewhere(process):
        return False
    # Reap the process if it is our child, because it stays a zombie until then.
    with contextlib.suppress(ChildProcessError):
        if process.pid:
            os.waitpid(process.pid, os.WNOHANG)
    return process.started != 0 and start_time(process.pid) == process.started


def start_time(pid: int) -> int:
    """Return the kernel's start time of a process (proc(5), stat field 22), or 0 if it is gone or a zombie. A zombie
    with live threads (field 20) counts as running, because it still holds its files and locks."""
    try:
        fields = Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()
    except OSError:
        return 0
    return 0 if fields[0] in ("Z", "X") and int(fields[17]) <= 1 else int(fields[19])


def save_last_error(folder: Path, error: LastError) -> None:
    """Save `error` for the supervisor. If the write fails, as on a full disk, only the exit status is reported."""
    with contextlib.suppress(OSError):
        (folder / LAST_ERROR).write_bytes(msgspec.json.encode(error))


def last_error(folder: Path) -> LastError | None:
    try:
        return msgspec.json.decode((folder / LAST_ERROR).read_bytes(), type=LastError)
    except (OSError, msgspec.MsgspecError):
        return None


def last_line(folder: Path) -> str:
    """Return the last line that the process in `folder` wrote to its log, or an empty string."""
    for name in ("log.txt", "log.txt.1"):
        with contextlib.suppress(OSError):
            if lines := _tail(folder / name, LOG_TAIL_BYTES).decode(errors="replace").strip().splitlines():
                return lines[-1][:LINE_CHARACTERS_MAX]
    return ""


def rotate(log: Path) -> bool:
    """Copy the end of an oversized log to NAME.1, truncate the log, and return whether that happened. The file is not
    renamed, because processes keep it open. As with logrotate's `copytruncate`, a line written in between is lost."""
    try:
        if log.stat().st_size <= LOG_BYTES_MAX:
            return False
        with contextlib.suppress(OSError):  # on a full disk, freeing space matters more than the copy
            log.with_name(f"{log.name}.1").write_bytes(_tail(log, 2 * LOG_BYTES_MAX))
        os.truncate(log, 0)
    except OSError:
        return False
    return True


def _tail(path: Path, size_bytes: int) -> bytes:
    with path.open("rb") as file:
        file.seek(max(0, file.seek(0, os.SEEK_END) - size_bytes))
        return file.read(size_bytes + LOG_TAIL_BYTES)
