"""Makes the workers of apps by forking one process that has loaded their libraries. So a sleeping app wakes quickly.

That process gets only descriptors. It never sees a release or a request, so no worker inherits another one's secrets.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
import socket
import subprocess
import sys
import weakref
from collections.abc import Callable, Mapping, Sequence

from quorate.execute import linux_calls
from quorate.execute.pool.child import SEND_BUFFER_BYTES, spawn

COMMAND = (sys.executable, "-I", "-B", "-m", "quorate.products.services.runtime.worker_process")
DESCRIPTORS_MAX = 8
_PID_BYTES = 4


class AppForker:
    """The parent's side. The process starts with the first worker, and ends with `close` or with this object."""

    def __init__(self, environment: Mapping[str, str]) -> None:
        self._environment = environment
        self._process: subprocess.Popen[bytes] | None = None
        self.close: Callable[[], object] = lambda: None

    async def forked(self, files: Sequence[int], undo: contextlib.ExitStack) -> tuple[socket.socket, int, int]:
        """The socket to a new worker, which has `files`, its process id, and a descriptor of the process. `undo` kills
        it. Raises OSError."""
        if self._process is None or self._process.poll() is not None:
            self.close()
            self._socket, self._process = spawn(COMMAND, self._environment)
            self._socket.setblocking(False)
            self.close = weakref.finalize(self, _end, self._socket, self._process)
        ours, theirs = socket.socketpair()
        undo.callback(ours.close)
        with theirs:
            for end in (ours, theirs):
                end.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, SEND_BUFFER_BYTES)
            socket.send_fds(self._socket, [b"f"], [theirs.fileno(), *files])
        loop, readable, number = asyncio.get_running_loop(), asyncio.Event(), ours.fileno()
        loop.add_reader(number, readable.set)
        try:
            await readable.wait()
        finally:
            loop.remove_reader(number)
        pid, descriptors, _, _ = socket.recv_fds(ours, _PID_BYTES, 1)
        if not descriptors:
            raise OSError("it has ended at once")
        undo.callback(os.close, descriptors[0])
        undo.callback(kill, descriptors[0])
        return ours, int.from_bytes(pid, "little"), descriptors[0]


def _end(channel: socket.socket, process: subprocess.Popen[bytes]) -> None:
    channel.close()
    process.kill()
    process.wait()


def kill(process: int) -> None:
    """A descriptor of a process never names a later one with the same id."""
    with contextlib.suppress(ProcessLookupError):
        linux_calls.pidfd_send_signal(process, signal.SIGKILL)


def fork_on_demand() -> tuple[int, list[int]]:
    """The other side. It returns only in a worker, whose standard input is then a socket of its own. The worker gets
    the id of the forking process, and its files."""
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)  # so the kernel reaps the workers
    forker, standard_input = os.getpid(), socket.socket(fileno=0)
    while descriptors := socket.recv_fds(standard_input, 1, DESCRIPTORS_MAX)[1]:
        if not os.fork():
            os.dup2(descriptors[0], 0)
            os.close(descriptors[0])
            own = linux_calls.pidfd_open(os.getpid())
            socket.send_fds(standard_input, [os.getpid().to_bytes(_PID_BYTES, "little")], [own])
            os.close(own)
            standard_input.detach()
            return forker, descriptors[1:]
        for descriptor in descriptors:
            os.close(descriptor)
    os._exit(0)
