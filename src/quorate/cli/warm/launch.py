"""Starts a warm process. The front opens the socket for it, so that other fronts can queue there while it loads."""

from __future__ import annotations

import _socket
import contextlib
import fcntl
import os
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

from quorate.cli.warm.fingerprint import start_variables
from quorate.home.processes import record_warm, warm_processes

PROCESSES_MAX = 4
"""For one home. Without a limit, commands that each have a container of their own would fill the memory."""
LOCK_STEPS, LOCK_STEP_S = 200, 0.01


def connect_or_launch(connection: _socket.socket, path: str, idle_s: int) -> None:
    """Connects to `path`. Starts a warm process there, unless another front was faster. Raises OSError."""
    with _locked(Path(path).parent):
        try:
            connection.connect(path)
        except (FileNotFoundError, ConnectionRefusedError):
            _launch(Path(path), idle_s)
            connection.connect(path)


def _launch(path: Path, idle_s: int) -> None:
    home = path.parent.parent
    if len(warm_processes(home)) >= PROCESSES_MAX:
        raise BlockingIOError("the maximum number of warm processes is already running")
    path.unlink(missing_ok=True)
    with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as listener:
        listener.bind(str(path))
        listener.listen()
        child = subprocess.Popen(
            [sys.executable, "-P", "-m", "quorate.cli.warm.process", str(path), str(idle_s)],
            stdin=listener.fileno(),
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            cwd="/",
            env=start_variables(),
            start_new_session=True,
        )
    try:
        record_warm(home, child.pid)
    except BaseException:
        child.kill()  # `localnet down` would not find it
        raise
    child.returncode = 0  # it is meant to outlive this process, so `subprocess` must not warn of that


@contextlib.contextmanager
def _locked(folder: Path) -> Iterator[None]:
    descriptor = os.open(folder, os.O_RDONLY)
    try:
        _lock(descriptor)
        yield
    finally:
        os.close(descriptor)


def _lock(descriptor: int) -> None:
    """The wait has a limit, because Ctrl-Z may have stopped the front that holds the lock."""
    for _ in range(LOCK_STEPS):
        with contextlib.suppress(BlockingIOError):
            return fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        time.sleep(LOCK_STEP_S)
    raise TimeoutError("timed out waiting for another command to release the lock on the warm process")
