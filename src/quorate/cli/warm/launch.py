"""Starts a warm (preloaded) process. The command opens its socket first, so others can queue there while it loads."""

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
"""The limit per home. Without it, commands that each run in their own container would exhaust the memory."""
LOCK_STEPS, LOCK_STEP_S = 200, 0.01


def connect_or_launch(connection: _socket.socket, path: str, idle_s: int) -> None:
    """Connect to `path`, first starting a warm process there if none is listening. May raise OSError."""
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
        child.kill()  # `localnet down` could not find an unrecorded process.
        raise
    child.returncode = 0  # The child must outlive this process, so suppress the warning of `subprocess`.


@contextlib.contextmanager
def _locked(folder: Path) -> Iterator[None]:
    descriptor = os.open(folder, os.O_RDONLY)
    try:
        _lock(descriptor)
        yield
    finally:
        os.close(descriptor)


def _lock(descriptor: int) -> None:
    """Take the lock with a timeout, because Ctrl-Z may have stopped the command that holds it."""
    for _ in range(LOCK_STEPS):
        with contextlib.suppress(BlockingIOError):
            return fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        time.sleep(LOCK_STEP_S)
    raise TimeoutError("timed out waiting for another command to release the lock on the warm process")
