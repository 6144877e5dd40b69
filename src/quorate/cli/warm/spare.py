"""A fork that is created before the next command arrives, and copies its memory pages while it is idle.

A fork shares its pages with the warm (preloaded) process until it writes to them, and Python writes to each object that
it uses. Those 6,000 page faults would take a third of the processor time of a small `quorate run`.
"""

from __future__ import annotations

import contextlib
import ctypes
import gc
import os
import re
import select
import socket
from collections.abc import Iterator
from pathlib import Path
from typing import NoReturn

from quorate.cli.warm import fork
from quorate.execute.linux_calls import pidfd_open
from quorate.model.units import KIB, MIB

QUIET_S = 0.1
"""Idle time before copying. Commands that come sooner would gain nothing: each writes to only some of the pages."""
_STEP_BYTES = MIB
_MADV_POPULATE_WRITE = 23
_WRITABLE_MAPPING = re.compile(rb"(?ms)^([0-9a-f]+)-([0-9a-f]+) rw-p .*?^Anonymous: +(\d+) kB")


class SpareFork:
    """The warm process's handle to a fork that has no command yet. That fork exits when the warm process does."""

    def __init__(self, listener: socket.socket, server: socket.socket | None, previous_pid: int = 0) -> None:
        self._channel, theirs = socket.socketpair(type=socket.SOCK_SEQPACKET)
        self.pid = os.fork()
        if self.pid == 0:
            gc.freeze()  # Garbage collection of the inherited objects would copy every page.
            self._channel.close()
            listener.close()
            _attend_next(theirs, server, previous_pid)
        theirs.close()

    def hand_over(self, listener: socket.socket) -> None:
        """Pass the next connection to the fork. If the fork was killed, the user's process runs the command itself."""
        with self._channel, listener.accept()[0] as connection, contextlib.suppress(ConnectionError):
            socket.send_fds(self._channel, [b"front"], [connection.fileno()])


def _attend_next(channel: socket.socket, server: socket.socket | None, previous_pid: int) -> NoReturn:
    try:
        with channel:
            with contextlib.suppress(OSError):  # Copying is only an optimization.
                _wait_for_end(previous_pid, channel)
                _copy_pages(channel)
            descriptors = socket.recv_fds(channel, 16, 1)[1]
        if descriptors:
            fork.attend(socket.socket(fileno=descriptors[0]), server)
    finally:
        os._exit(0)


def _wait_for_end(pid: int, channel: socket.socket) -> None:
    """Wait until the previous command exits or the next one arrives, so as not to compete for the processor."""
    with contextlib.suppress(OSError), open(pidfd_open(pid), "rb", buffering=0) as process:
        select.select([process.fileno(), channel.fileno()], [], [])


def _copy_pages(channel: socket.socket) -> None:
    """Copy the shared pages in advance, until a command arrives. This has no effect before Linux 5.14."""
    if select.select([channel], [], [], QUIET_S)[0]:
        return
    for address, size in _list_written_memory():
        if select.select([channel], [], [], 0)[0]:
            return
        ctypes.pythonapi.madvise(ctypes.c_void_p(address), ctypes.c_size_t(size), _MADV_POPULATE_WRITE)


def _list_written_memory() -> Iterator[tuple[int, int]]:
    """Yield (address, size) for written memory. Skip mostly unused mappings, since libraries reserve large ones."""
    for first, last, written_kib in _WRITABLE_MAPPING.findall(Path("/proc/self/smaps").read_bytes()):
        start, end = int(first, 16), int(last, 16)
        if 2 * int(written_kib) * KIB >= end - start:
            yield from ((address, min(_STEP_BYTES, end - address)) for address in range(start, end, _STEP_BYTES))
