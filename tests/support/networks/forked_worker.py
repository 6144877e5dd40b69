"""The first worker of a forked provider is a fork too. Later workers start as usual.

It is made before the provider has read a key or started a thread. It is the provider's child, gets the descriptors,
folder and environment of a started worker, and jails itself. But the code of a node is in its memory.
"""

from __future__ import annotations

import fcntl
import gc
import json
import os
import signal
import socket
import subprocess
from collections.abc import Mapping, Sequence
from typing import Any, NoReturn

from quorate.execute import child_process, worker
from quorate.execute.pool.placement import PoolSettings

DESCRIPTORS_MAX = 64


class Forked:
    """What the pool uses of a `Popen`."""

    def __init__(self, pid: int) -> None:
        self.pid = pid
        self.returncode: int | None = None

    def kill(self) -> None:
        if self.returncode is None:
            os.kill(self.pid, signal.SIGKILL)

    def wait(self) -> int:
        self.returncode = os.waitstatus_to_exitcode(os.waitpid(self.pid, 0)[1])
        return self.returncode


def fork_first_worker() -> None:
    line, other_end = socket.socketpair()
    if not (pid := os.fork()):
        line.close()
        _become_worker(other_end)
    other_end.close()

    def start(command: Sequence[str], **options: Any) -> Any:
        if tuple(command) != PoolSettings().command:
            return subprocess.Popen(command, **options)
        child_process.Popen = subprocess.Popen
        place = os.open(options["cwd"], os.O_PATH)
        with line:
            order = json.dumps([options["env"], [0, *options["pass_fds"]]]).encode()
            socket.send_fds(line, [order], [place, options["stdin"], *options["pass_fds"]])
        os.close(place)
        return Forked(pid)

    child_process.Popen = start


def _become_worker(line: socket.socket) -> NoReturn:
    try:
        order, received, _, _ = socket.recv_fds(line, 4096, DESCRIPTORS_MAX)
        line.close()
        environment, numbers = json.loads(order)
        os.fchdir(received[0])
        os.environ.clear()
        os.environ.update(environment)
        nowhere = os.open(os.devnull, os.O_WRONLY)
        _keep_only(dict(zip((1, 2, *numbers), (nowhere, nowhere, *received[1:]), strict=True)))
        gc.disable()
        worker.main()
    finally:
        os._exit(worker.EXIT_HOST_ERROR)


def _keep_only(descriptors: Mapping[int, int]) -> None:
    """Gives each descriptor the number that is its key, and closes all others."""
    moved = {number: fcntl.fcntl(one, fcntl.F_DUPFD, max(descriptors) + 1) for number, one in descriptors.items()}
    for number, one in moved.items():
        os.dup2(one, number)
    for number in set(map(int, os.listdir("/proc/self/fd"))).difference(descriptors):
        os.closerange(number, number + 1)
