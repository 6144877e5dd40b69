"""The warm process: `python -m quorate.cli.warm.process SOCKET IDLE_SECONDS`, with the listening socket as stdin.

It preloads the code and forks for each command. It reads no connection and no key file, so it holds no secret. It exits
when it is idle, its code has changed, or its socket or the node's API is gone. The variant for `run --here` depends on
its worker pool server instead of the API. Running commands are not affected by the exit.
"""

from __future__ import annotations

import contextlib
import gc
import os
import select
import signal
import socket
import sys
import time
from pathlib import Path

from quorate.cli.warm.fingerprint import PLAIN, WITH_NUMPY, WITH_WORKERS, socket_name
from quorate.cli.warm.preload import preload, preload_shares
from quorate.cli.warm.spare import SpareFork
from quorate.home.paths import has_listener

POLL_S = 1.0


class LoadedFiles:
    """Detects changes to the files of the loaded modules. `since_ns` is a time before the first was loaded."""

    def __init__(self, since_ns: int) -> None:
        paths = (getattr(module, "__file__", None) for module in list(sys.modules.values()))
        self._changed_ns = {path: _changed_ns(path) for path in (sys.executable, *paths) if path}
        loading = range(since_ns, time.time_ns())
        self._changed_meanwhile = any(at_ns in loading for at_ns in self._changed_ns.values())

    def have_changed(self) -> bool:
        return self._changed_meanwhile or any(_changed_ns(path) != at_ns for path, at_ns in self._changed_ns.items())


def _changed_ns(path: str | Path) -> int:
    """Return the file's ctime, which tools cannot set back as they can the mtime, or 0 if the file is missing."""
    try:
        return os.stat(path).st_ctime_ns
    except OSError:
        return 0


def serve(listener: socket.socket, path: Path, bound_ns: int, idle_s: int) -> None:
    """Load the code, and fork for each connection until an exit condition holds. `bound_ns` is the socket's ctime."""
    gc.set_threshold(50_000, 20, 20)
    chores = (preload_shares() if path.name == socket_name(WITH_NUMPY) else []) + preload()
    server = _fork_pool_server(listener) if path.name == socket_name(WITH_WORKERS) else None
    files = LoadedFiles(bound_ns)
    used = time.monotonic()
    home = str(path.parent.parent)
    spare: SpareFork | None = None
    previous_pid = 0
    while _changed_ns(path) == bound_ns and (server or has_listener(home)) and time.monotonic() - used < idle_s:
        if not (spare or chores):
            spare = SpareFork(listener, server, previous_pid)
        if select.select([listener], [], [], 0 if chores else POLL_S)[0]:
            if files.have_changed() or (server and select.select([server], [], [], 0)[0]):  # EOF: server exited
                return
            spare = spare or SpareFork(listener, server, previous_pid)
            spare.hand_over(listener)
            previous_pid, spare = spare.pid, None
            used = time.monotonic()
        elif chores:
            chores.pop(0)()


def _fork_pool_server(listener: socket.socket) -> socket.socket:
    """Fork a server for the worker pool, and return the socket that is connected to it."""
    from quorate.cli.jobs import run_here  # noqa: F401 - loaded for the forks
    from quorate.cli.warm.workers import keep

    ours, theirs = socket.socketpair(type=socket.SOCK_SEQPACKET)
    with theirs:
        if os.fork() == 0:
            gc.freeze()
            ours.close()
            os.dup2(sys.stderr.fileno(), listener.fileno())  # Drop the listener, or commands could queue unserved.
            keep(theirs)
    return ours


def _reset_signals() -> None:
    """Reset the signal state inherited from the launching command, which may ignore or block signals."""
    signal.pthread_sigmask(signal.SIG_SETMASK, ())
    signal.signal(signal.SIGTERM, signal.SIG_DFL)
    signal.signal(signal.SIGINT, signal.default_int_handler)
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)  # The kernel then reaps exited forks.


def main() -> None:
    path, idle_s = Path(sys.argv[1]), int(sys.argv[2])
    bound_ns, listener = _changed_ns(path), socket.socket(fileno=0)
    _reset_signals()
    try:
        # The socket is named after a fingerprint of the launching command's Python; exit if this one's differs.
        if bound_ns and path.name in map(socket_name, (PLAIN, WITH_NUMPY, WITH_WORKERS)):
            serve(listener, path, bound_ns, idle_s)
    finally:
        if _changed_ns(path) == bound_ns:
            with contextlib.suppress(OSError):
                path.unlink()
        listener.close()


if __name__ == "__main__":
    main()
