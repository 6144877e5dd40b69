"""Starts, shows and stops the processes of a site."""

from __future__ import annotations

import contextlib
import json
import os
import shutil
import signal
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

import msgspec

from quorate.errors import (
    DISK_FULL_CODES,
    DiskFull,
    WorldError,
)
from quorate.node.home import DOOR, WARM
from quorate.node.site.configs import process_names
from quorate.node.site.processes import (
    RECORD,
    Process,
    ProcessEnd,
    is_alive,
    recorded,
    start_time,
    warm_processes,
)

STOP_TIMEOUT_S = 6.0
SUPERVISOR = "supervisor.json"
SUPERVISOR_LOG = "supervisor.log"


class ProcessStatus(NamedTuple):
    """A recorded process. `ends` counts how often it ended unexpectedly, and `last_end` describes the last time."""

    name: str
    role: str
    pid: int
    alive: bool
    port: int
    memory_kib: int
    ends: int
    last_end: ProcessEnd | None


@contextlib.contextmanager
def uninterrupted() -> Iterator[None]:
    """Delays Ctrl-C until every started process is recorded, so that none is left behind."""
    if threading.current_thread() is not threading.main_thread():
        yield
        return
    came: list[int] = []
    numbers = (signal.SIGINT, signal.SIGTERM)
    before = {number: signal.signal(number, lambda number, _: came.append(number)) for number in numbers}
    try:
        yield
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)
    for late in came:
        signal.raise_signal(late)


def is_up(home: Path) -> bool:
    return any(is_alive(process) for process in (*recorded(home), _supervisor(home)))


def supervise(home: Path) -> None:
    """Starts the supervisor, which starts all recorded processes. It keeps running after this command and its terminal
    have ended."""
    with (home / SUPERVISOR_LOG).open("ab") as log:
        child = subprocess.Popen(
            [sys.executable, "-m", "quorate.node.site.supervisor", str(home)],
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=log,
            cwd=home,
            start_new_session=True,
        )
    running = Process("supervisor", "supervisor", 0, child.pid, start_time(child.pid))
    (home / SUPERVISOR).write_bytes(msgspec.json.encode(running))


def is_supervised(home: Path) -> bool:
    """Whether a process that ends is started again."""
    return is_alive(_supervisor(home))


def _supervisor(home: Path) -> Process:
    try:
        return msgspec.json.decode((home / SUPERVISOR).read_bytes(), type=Process)
    except (OSError, msgspec.MsgspecError):
        return Process("supervisor", "supervisor", 0)


def end_supervisor(home: Path) -> None:
    """Ends the supervisor. Running processes go on, but are not started again if they end."""
    _stop([_supervisor(home)])
    (home / SUPERVISOR).unlink(missing_ok=True)


def overview(door: Path) -> dict[str, int]:
    """The network as the requester's node reports it. Empty if the node does not answer."""
    import http.client

    with contextlib.suppress(OSError, ValueError, http.client.HTTPException), socket.socket(socket.AF_UNIX) as plain:
        plain.settimeout(2)
        plain.connect(str(door))
        connection = http.client.HTTPConnection("localhost", timeout=2)
        connection.sock = plain
        connection.request("GET", "/v1/network")
        found = json.loads(connection.getresponse().read())
        return found if isinstance(found, dict) else {}
    return {}


def status(home: Path) -> list[ProcessStatus]:
    """Every recorded process, and whether it is alive."""
    return [
        ProcessStatus(
            p.name, p.role, p.pid, is_alive(p), p.port, memory_kib(p.pid) if is_alive(p) else 0, p.ends, p.last_end
        )
        for p in recorded(home)
    ]


def memory_kib(pid: int) -> int:
    """Proportional set size in KiB (proc(5), smaps_rollup)."""
    with contextlib.suppress(OSError):
        for line in Path(f"/proc/{pid}/smaps_rollup").read_text().splitlines():
            if line.startswith("Pss:"):
                return int(line.split()[1])
    return 0


def down(home: Path, *, purge: bool = False) -> list[str]:
    """Stops every recorded process, the requester's side first, and returns the names of those that ran. With `purge`,
    it also removes the whole network with its keys. It may be called if nothing runs."""
    end_supervisor(home)
    running = [process for process in recorded(home) if is_alive(process)]
    _stop(running)
    (home / RECORD).unlink(missing_ok=True)
    (home / DOOR).unlink(missing_ok=True)
    _end_warm(home)
    if purge and any((home / name).exists() for name in ("network.cbor", "authority.key")):
        remove_site(home)
    return [process.name for process in running]


def _end_warm(home: Path) -> None:
    """Ends the warm processes and removes their files. Without a door, no command starts a new one."""
    _stop(warm_processes(home))
    with contextlib.suppress(OSError):
        for path in (home / WARM).iterdir():
            if path.is_socket() or path.name.startswith(RECORD):
                path.unlink(missing_ok=True)
        (home / WARM).rmdir()


def _stop(running: Sequence[Process]) -> None:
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


def remove_site(home: Path) -> None:
    """Removes only files that a network has made. A folder with other files stays."""
    others = (path.name for path in home.glob("client-*"))
    for name in ("client", "artefacts", *others, *process_names(home)):
        shutil.rmtree(home / name, ignore_errors=True)
    for name in ("network.cbor", "authority.pem", "authority.key", "artefact.key", RECORD, SUPERVISOR, SUPERVISOR_LOG):
        (home / name).unlink(missing_ok=True)
    with contextlib.suppress(OSError):
        home.rmdir()


@contextlib.contextmanager
def disk_errors(home: Path):  # type: ignore[no-untyped-def]
    try:
        yield
    except OSError as fault:
        kind = DiskFull if fault.errno in DISK_FULL_CODES else WorldError
        raise kind(
            f"{home}: {fault.strerror}", field="QUORATE_HOME", fix="choose a folder that you may write to"
        ) from None
