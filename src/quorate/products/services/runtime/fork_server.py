"""Both sides of the fork server that creates an app's workers. Forking is fast, so an idle app wakes quickly."""

from __future__ import annotations

import contextlib
import os
import signal
import socket

from quorate.execute import linux_calls
from quorate.execute.child_process import PYTHON, Channel

COMMAND = (*PYTHON, "-m", "quorate.products.services.runtime.worker_process")
DESCRIPTORS_MAX = 8
_PID_BYTES = 4


async def forked_process(channel: Channel, undo: contextlib.ExitStack) -> tuple[int, int]:
    """Return the pid and pidfd of the new worker behind `channel`. Closing `undo` kills it. Raises OSError."""
    await channel.readable()
    pid, descriptors, _, _ = socket.recv_fds(channel.socket, _PID_BYTES, 1)
    if not descriptors:
        raise OSError("the process exited immediately")
    undo.callback(os.close, descriptors[0])
    undo.callback(kill, descriptors[0])
    return int.from_bytes(pid, "little"), descriptors[0]


def kill(process: int) -> None:
    """Kill a process by its pidfd, which, unlike a pid, can never refer to a later process."""
    with contextlib.suppress(ProcessLookupError):
        linux_calls.pidfd_send_signal(process, signal.SIGKILL)


def fork_on_demand() -> tuple[int, list[int]]:
    """Fork a worker per request. Returns only in a worker (stdin is its socket): the server's pid, and its files."""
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
