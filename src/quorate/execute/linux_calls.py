"""Wrappers for Linux system calls that many builds of Python lack. Each raises OSError on failure.

Python has these calls only if it was compiled against a recent C library, which portable builds such as conda's were
not. The wrappers therefore call this machine's C library directly.
"""

from __future__ import annotations

import contextlib
import ctypes
import errno
import os
from functools import cache

SEAL_SEAL, SEAL_SHRINK, SEAL_GROW, SEAL_WRITE = 1, 2, 4, 8
_F_ADD_SEALS = 1033
_MFD_CLOEXEC, _MFD_ALLOW_SEALING = 1, 2
_PIDFD_SEND_SIGNAL, _PIDFD_OPEN = 424, 434
"""These system call numbers are the same on every architecture."""


def memfd_create(name: str) -> int:
    """Create an in-memory file that allows seals, and return its descriptor."""
    return _checked(_libc().memfd_create(name.encode(), _MFD_CLOEXEC | _MFD_ALLOW_SEALING))


def add_seals(descriptor: int, seals: int) -> None:
    _checked(_libc().fcntl(descriptor, _F_ADD_SEALS, seals))


def pidfd_open(pid: int) -> int:
    return _syscall(_PIDFD_OPEN, pid, 0)


def watch_child(pid: int) -> int:
    """Return a descriptor that becomes readable when this child process ends. It also works before Linux 5.3."""
    try:
        return pidfd_open(pid)
    except OSError as error:
        if error.errno not in (errno.ENOSYS, errno.EPERM):  # old container filters deny unknown calls with EPERM
            raise
    import threading  # imported late, because jailed workers import this module but need no threads

    reader, writer = os.pipe()

    def wait() -> None:
        with open(writer, "wb"), contextlib.suppress(ChildProcessError):
            os.waitid(os.P_PID, pid, os.WEXITED | os.WNOWAIT)

    threading.Thread(target=wait, daemon=True).start()
    return reader


def pidfd_send_signal(descriptor: int, signal: int) -> None:
    _syscall(_PIDFD_SEND_SIGNAL, descriptor, signal, 0, 0)


def inotify_init() -> int:
    """Create a non-blocking queue of file events, and return its descriptor."""
    return _checked(_libc().inotify_init1(os.O_NONBLOCK | os.O_CLOEXEC))


def inotify_add_watch(queue: int, path: str, kinds: int) -> int:
    """Watch `path` for the events in the bit mask `kinds`, and return the watch descriptor."""
    return _checked(_libc().inotify_add_watch(queue, os.fsencode(path), kinds))


def _syscall(*numbers: int) -> int:
    return _checked(_libc().syscall(*map(ctypes.c_long, numbers)))


@cache
def _libc() -> ctypes.CDLL:
    return ctypes.CDLL(None, use_errno=True)


def _checked(result: int) -> int:
    if result < 0:
        raise OSError(number := ctypes.get_errno(), os.strerror(number))
    return result
