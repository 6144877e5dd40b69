"""The record of a deployment's processes: which there are, whether they are alive, and why one ended.

`localnet.json` has the ids and start times of the processes, so that a reused process id is never mistaken for one of
ours. Only one process writes the file: the supervisor while it runs, else the command that starts or stops the network.
This file imports little, to keep the supervisor small.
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
"""The arguments with which Python starts a process of the network. The path of its configuration follows. With -P,
Python imports nothing from the working folder, which may have files of the user."""
SUPERVISOR_ENTRY = ("-P", "-m", "quorate.node.deployment.supervisor")
TOGETHER_ENTRY = ("-P", "-m", "quorate.api.localnet_process")
STOP_TIMEOUT_S = 6.0
SUPERVISOR_LOG = "supervisor.log"
LOG_BYTES_MAX = 4 << 20
LOG_TAIL_BYTES = 4_096
LINE_CHARACTERS_MAX = 300


class LastError(msgspec.Struct, frozen=True):
    """The error with which a process has given up. `kind` is the name of its class."""

    kind: str
    message: str
    field: str
    limit: str
    fix: str


class ProcessEnd(msgspec.Struct, frozen=True):
    """An unexpected end of a process: its time (civil time), how long the process had run, its cause, and the last line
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
    first start, `pid` and `started` are 0. `ends` counts its unexpected ends. `release` is the one that started the
    deployment; 0.2.0 did not write it. `host` is where it was started; 0.3.0 did not write it."""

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
    """The recorded processes under `home`. Empty if no network was started."""
    try:
        return msgspec.json.decode((home / RECORD).read_bytes(), type=tuple[Process, ...])
    except (OSError, msgspec.MsgspecError):
        return ()


def record(home: Path, processes: Sequence[Process]) -> None:
    """Replaces the record. If that fails, it raises OSError and the old record stays."""
    with open_replacement(home / RECORD, sync=None, draft=home / f"{RECORD}.new") as file:
        file.write(msgspec.json.encode(processes))


def warm_processes(home: Path) -> list[Process]:
    """The living warm processes of the command line. They have a record of their own, in their folder."""
    return [process for process in recorded(home / WARM) if is_alive(process)]


def record_warm(home: Path, pid: int) -> None:
    """Adds a warm process to their record. The caller holds the lock of their folder."""
    record(home / WARM, [*warm_processes(home), mark_started(Process(WARM, WARM, 0), pid)])


def spawn(home: Path, process: Process, entry: Sequence[str] = ENTRY) -> tuple[Process, subprocess.Popen[bytes]]:
    """Starts `process` in its own session, so that neither Ctrl-C nor the end of the terminal stops it."""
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


def move_in(folder: Path) -> None:
    """Gives a fork what `spawn` gives a new process. `ps` and `top` show it by the name of its folder."""
    os.setsid()
    os.chdir(folder)
    (folder / LAST_ERROR).unlink(missing_ok=True)
    with Path(os.devnull).open("rb") as nothing, (folder / "log.txt").open("ab") as log:
        for number, file in enumerate((nothing, log, log)):
            os.dup2(file.fileno(), number)
    with contextlib.suppress(OSError):
        Path("/proc/self/comm").write_text(f"q-{folder.name}")  # `killall node` means another program


def stop(running: Sequence[Process]) -> None:
    """Asks the processes to end, and kills those that do not end in time."""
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
    # Wait for the child, because an ended child stays a zombie until then.
    with contextlib.suppress(ChildProcessError):
        if process.pid:
            os.waitpid(process.pid, os.WNOHANG)
    return process.started != 0 and start_time(process.pid) == process.started


def start_time(pid: int) -> int:
    """The start time of a process from the kernel (proc(5), stat field 22). 0 if there is no such process or it is a
    zombie. A zombie still has its files and locks until its last thread has ended (field 20)."""
    try:
        fields = Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()
    except OSError:
        return 0
    return 0 if fields[0] in ("Z", "X") and int(fields[17]) <= 1 else int(fields[19])


def leave_error(folder: Path, error: LastError) -> None:
    """On a full disk, the supervisor only learns the exit status."""
    with contextlib.suppress(OSError):
        (folder / LAST_ERROR).write_bytes(msgspec.json.encode(error))


def last_error(folder: Path) -> LastError | None:
    try:
        return msgspec.json.decode((folder / LAST_ERROR).read_bytes(), type=LastError)
    except (OSError, msgspec.MsgspecError):
        return None


def last_line(folder: Path) -> str:
    """The last line that the process in `folder` wrote to its log. Empty if it wrote nothing."""
    for name in ("log.txt", "log.txt.1"):
        with contextlib.suppress(OSError):
            if lines := _tail(folder / name, LOG_TAIL_BYTES).decode(errors="replace").strip().splitlines():
                return lines[-1][:LINE_CHARACTERS_MAX]
    return ""


def rotate(log: Path) -> bool:
    """Moves the end of a long log into NAME.1, and says whether it did. As `copytruncate` of logrotate, because
    processes and their libraries keep the file open: a line that comes between the two steps is lost."""
    try:
        if log.stat().st_size <= LOG_BYTES_MAX:
            return False
        with contextlib.suppress(OSError):  # on a full disk, room matters more
            log.with_name(f"{log.name}.1").write_bytes(_tail(log, 2 * LOG_BYTES_MAX))
        os.truncate(log, 0)
    except OSError:
        return False
    return True


def _tail(path: Path, size_bytes: int) -> bytes:
    with path.open("rb") as file:
        file.seek(max(0, file.seek(0, os.SEEK_END) - size_bytes))
        return file.read(size_bytes + LOG_TAIL_BYTES)
