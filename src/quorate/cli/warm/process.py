"""The warm process: `python -m quorate.cli.warm.process SOCKET IDLE_SECONDS`, with the listening socket as its input.

It loads the code and forks for each connection. It never reads from a connection and opens no key file, so it has no
secret to keep. It ends when it is idle, when its socket or the node's API is gone, or when its code has changed.
The one for `run --here` needs no API, but its pool server. Commands that have begun go on without it.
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
    """The files of all loaded modules, as they are now. `since_ns` is a time before the first of them was read."""

    def __init__(self, since_ns: int) -> None:
        paths = (getattr(module, "__file__", None) for module in list(sys.modules.values()))
        self._changed_ns = {path: _changed_ns(path) for path in (sys.executable, *paths) if path}
        loading = range(since_ns, time.time_ns())
        self._changed_meanwhile = any(at_ns in loading for at_ns in self._changed_ns.values())

    def have_changed(self) -> bool:
        return self._changed_meanwhile or any(_changed_ns(path) != at_ns for path, at_ns in self._changed_ns.items())


def _changed_ns(path: str | Path) -> int:
    """When the kernel saw the last change; unlike the time of modification, no tool sets it back. 0 without a file."""
    try:
        return os.stat(path).st_ctime_ns
    except OSError:
        return 0


def serve(listener: socket.socket, path: Path, bound_ns: int, idle_s: int) -> None:
    """Loads the code, and forks for each connection, until there is a reason to end."""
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
            if files.have_changed() or (server and select.select([server], [], [], 0)[0]):  # readable once it is gone
                return
            spare = spare or SpareFork(listener, server, previous_pid)
            spare.hand_over(listener)
            previous_pid, spare = spare.pid, None
            used = time.monotonic()
        elif chores:
            chores.pop(0)()


def _fork_pool_server(listener: socket.socket) -> socket.socket:
    """The way to a new pool server."""
    from quorate.cli.jobs import run_here  # noqa: F401 - loaded for the forks
    from quorate.cli.warm.workers import keep

    ours, theirs = socket.socketpair(type=socket.SOCK_SEQPACKET)
    with theirs:
        if os.fork() == 0:
            gc.freeze()
            ours.close()
            os.dup2(sys.stderr.fileno(), listener.fileno())  # no front may queue at a socket that only it holds
            keep(theirs)
    return ours


def _reset_signals() -> None:
    """The first front may ignore or block signals, as background jobs do. Later commands must not inherit that."""
    signal.pthread_sigmask(signal.SIG_SETMASK, ())
    signal.signal(signal.SIGTERM, signal.SIG_DFL)
    signal.signal(signal.SIGINT, signal.default_int_handler)
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)  # the kernel removes ended forks


def main() -> None:
    path, idle_s = Path(sys.argv[1]), int(sys.argv[2])
    bound_ns, listener = _changed_ns(path), socket.socket(fileno=0)
    _reset_signals()
    try:
        # The name differs if the front's Python has options that this one lacks.
        if bound_ns and path.name in map(socket_name, (PLAIN, WITH_NUMPY, WITH_WORKERS)):
            serve(listener, path, bound_ns, idle_s)
    finally:
        if _changed_ns(path) == bound_ns:
            with contextlib.suppress(OSError):
                path.unlink()
        listener.close()


if __name__ == "__main__":
    main()
