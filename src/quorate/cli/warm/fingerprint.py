"""Properties that must match between a warm (preloaded) process and the process that the user started."""

from __future__ import annotations

import _socket
import os
import sys
import zlib

from quorate import __version__

READ_AT_START = ("PYTHON", "LC_", "LANG", "LD_", "OPENSSL_", "TZ", "TMPDIR", "HOME")
"""Prefixes of the environment variables that Python and its libraries read only once, so a fork cannot change them."""
RIGHTS = (b"Uid", b"Gid", b"Groups", b"Cap", b"NoNewPrivs", b"Seccomp", b"Cpus_allowed", b"Mems_allowed")
"""Prefixes of the lines in /proc/PID/status that describe a process's privileges."""
PLAIN, WITH_NUMPY, WITH_WORKERS = range(3)
"""The kinds of warm process: for most commands, for jobs on secret shares, and for `run --here`."""


def start_variables() -> dict[str, str]:
    """Return the environment for a warm process. Other variables may hold secrets, so only the fork gets them."""
    return {name: os.environ[name] for name in sorted(os.environ) if name.startswith(READ_AT_START)}


def interpreter() -> bytes:
    """Return a fingerprint of this Python's version, options, import path and environment, and Quorate's release."""
    path = sys.path if sys.flags.safe_path else sys.path[1:]
    options = (sys.flags.optimize, sys.flags.ignore_environment, sys.warnoptions, sys._xoptions)
    encodings = (sys.getfilesystemencoding(), sys.stdout.encoding, sys.stdout.errors)
    return ascii((__version__, sys.version, sys.prefix, __file__, path, options, encodings, start_variables())).encode()


def confinement(pid: int) -> bytes:
    """Return a process's privileges, limits, namespaces and priority. Raise OSError if denied, as under Landlock."""
    if os.readlink("/proc/self") != str(os.getpid()):
        raise PermissionError("/proc belongs to another PID namespace, so its ids refer to other processes")
    place = f"/proc/{pid}"
    rights = [line for line in _read(f"{place}/status").splitlines() if line.startswith(RIGHTS)]
    namespaces = [os.readlink(f"{place}/ns/{name}") for name in sorted(os.listdir(f"{place}/ns"))]
    limits = [_read(f"{place}/{name}") for name in ("limits", "cgroup", "oom_score_adj")]
    root = os.stat(f"{place}/root")
    share = (os.getpriority(os.PRIO_PROCESS, pid), os.sched_getscheduler(pid))
    return ascii((rights, namespaces, limits, root.st_dev, root.st_ino, share, _security_label(place))).encode()


def socket_name(kind: int) -> str:
    """Return the socket name for this process's fingerprint. A collision is harmless, since both sides compare the full
    fingerprints later. The path is shorter than that of the API socket, so it is valid wherever that one is."""
    return f"{zlib.crc32(interpreter() + confinement(os.getpid()), kind):08x}"


def peer_of(connection: _socket.socket) -> int:
    """Return the pid of the connection's peer. Raise PermissionError if it belongs to another user."""
    pid, uid, _ = memoryview(connection.getsockopt(_socket.SOL_SOCKET, _socket.SO_PEERCRED, 12)).cast("I")
    if uid != os.geteuid():
        raise PermissionError("the peer process belongs to another user")
    return pid


def require_alike(pid: int) -> None:
    """Raise OSError unless the process `pid` has the same privileges and limits as this one."""
    if confinement(pid) != confinement(os.getpid()):
        raise PermissionError("the peer process has different privileges or limits")


def is_traced() -> bool:
    """Return whether a debugger or strace is attached to this process."""
    return b"TracerPid:\t0\n" not in _read("/proc/self/status")


def _security_label(place: str) -> bytes:
    try:
        return _read(f"{place}/attr/current")
    except OSError:  # the kernel has neither SELinux nor AppArmor
        return b""


def _read(path: str) -> bytes:
    with open(path, "rb", buffering=0) as file:
        return file.read()
