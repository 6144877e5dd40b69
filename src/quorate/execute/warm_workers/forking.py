"""Runs inside a template: a process that loads a function once, and forks a worker for each socket that it receives. A
template never reads job data."""

from __future__ import annotations

import contextlib
import ctypes
import gc
import mmap
import os
import signal
import socket
import stat
from pathlib import Path

from quorate.execute import frames, linux_calls, worker_jail

IN_NATIVE_SANDBOX = "QUORATE_IN_LANE"  # this variable is set if the template runs in the sandbox of native scripts
PID_BYTES = 4
_MOVE_TO_ADDRESS = 3
"""MREMAP_MAYMOVE and MREMAP_FIXED."""


def fork_on_demand(ready: frames.Frame) -> None:
    """Send `ready`, and fork on each request. This returns only in a fork, whose standard input is then its own socket.
    After a message without a socket, the template exits as soon as its last fork has ended."""
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)  # so the kernel reaps the forks
    files = _prepare()
    # `_Fork` skips the determinism shim's fork handlers, which would make random numbers depend on earlier forks.
    fork = ctypes.PyDLL(None)["_Fork"] if IN_NATIVE_SANDBOX in os.environ else os.fork
    template, control = os.getpid(), _announce(ready)
    while descriptors := socket.recv_fds(control, 1, 1)[1]:
        if not fork():
            for descriptor in files:
                _reopen(descriptor)
            _attach(control, descriptors[0], template)
            return
        os.close(descriptors[0])
    with contextlib.suppress(ChildProcessError):
        os.wait()
    os._exit(0)


def become_worker(ready: frames.Frame) -> None:
    """Like `fork_on_demand`, but turn this process itself into the only worker, with its loaded state untouched."""
    control = _announce(ready)
    if not (descriptors := socket.recv_fds(control, 1, 1)[1]):
        os._exit(0)
    _attach(control, descriptors[0], os.getppid())


def _announce(ready: frames.Frame) -> socket.socket:
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    with open(os.devnull, "wb") as nowhere:
        os.dup2(nowhere.fileno(), 1)
        os.dup2(nowhere.fileno(), 2)
    worker_jail.die_first_without_memory()
    control = socket.socket(fileno=0)
    control.setblocking(True)
    control.sendall(frames.encode(ready))
    return control


def _attach(control: socket.socket, descriptor: int, parent: int) -> None:
    """Replace `control` by the worker's socket, and send the provider this process's pidfd and parent id over it."""
    os.dup2(descriptor, 0)
    os.close(descriptor)
    own = linux_calls.pidfd_open(os.getpid())
    socket.send_fds(control, [parent.to_bytes(PID_BYTES, "little")], [own])
    os.close(own)
    control.detach()


def has_streams() -> bool:
    """Return whether a pipe or socket is open. Forks would share it, and read each other's data."""
    return any(stat.S_ISFIFO(mode) or stat.S_ISSOCK(mode) for mode in _open_descriptors().values())


def _prepare() -> list[int]:
    """Prepare the memory for forking, and return the descriptors of the open regular files."""
    _unshare_memory()
    gc.collect()
    gc.freeze()  # otherwise a fork's garbage collector would copy every page with an object
    with contextlib.suppress(AttributeError):  # only glibc has it
        ctypes.CDLL(None).malloc_trim(0)
    return [descriptor for descriptor, mode in _open_descriptors().items() if stat.S_ISREG(mode)]


def _open_descriptors() -> dict[int, int]:
    """Return the `st_mode` of each open descriptor, except for the standard streams."""
    modes = {}
    for descriptor in set(map(int, os.listdir("/proc/self/fd"))) - {0, 1, 2}:
        with contextlib.suppress(OSError):  # listdir's own descriptor is closed by now
            modes[descriptor] = os.fstat(descriptor).st_mode
    return modes


def _reopen(descriptor: int) -> None:
    """Reopen an inherited file, because the descriptor shares its position with all other forks."""
    own = os.open(f"/proc/self/fd/{descriptor}", os.O_RDONLY)
    os.lseek(own, os.lseek(descriptor, 0, os.SEEK_CUR), os.SEEK_SET)
    os.dup2(own, descriptor)
    os.close(own)


def _unshare_memory() -> None:
    """Replace each writable shared mapping, such as the determinism shim's clock, with a private copy."""
    libc = ctypes.CDLL(None)
    libc.mmap.restype = libc.mremap.restype = ctypes.c_long
    private = (mmap.PROT_READ | mmap.PROT_WRITE, mmap.MAP_PRIVATE | mmap.MAP_ANONYMOUS, -1, 0)
    for line in Path("/proc/self/maps").read_bytes().splitlines():
        addresses, rights = line.split()[:2]
        if rights != b"rw-s":
            continue
        start, end = (int(address, 16) for address in addresses.split(b"-"))
        size = end - start
        copy = libc.mmap(*map(ctypes.c_long, (0, size, *private)))
        if copy == -1:
            raise MemoryError
        ctypes.memmove(copy, start, size)
        if libc.mremap(*map(ctypes.c_long, (copy, size, size, _MOVE_TO_ADDRESS, start))) != start:
            raise MemoryError
