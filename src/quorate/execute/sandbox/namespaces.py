"""Moves a supervisor, the process that runs one jail, into its own user, mount and PID namespaces (namespaces(7)).

This happens before it reads its request. Bubblewrap creates a second set inside them. Because of the outer set, the
supervisor sees exactly the processes of its jail, can still read the jail's files after it has ended, and kills all of
those processes when it dies.
"""

from __future__ import annotations

import ctypes
import os
import select
import signal
import sys
from collections.abc import Sequence
from pathlib import Path

from quorate.errors import UnsupportedMachine
from quorate.execute import linux_calls, worker_jail

_NEW_MOUNTS = 0x00020000  # CLONE_NEWNS
_NEW_USERS = 0x10000000  # CLONE_NEWUSER
_NEW_PROCESSES = 0x20000000  # CLONE_NEWPID
_NO_SETUID_OR_DEVICES = 0x6
_NO_EXEC = 0x8
_BIND_RECURSIVELY = 0x5000
_PRIVATE_RECURSIVELY = 0x44000
_PR_SET_DUMPABLE = 4
_MOUNT_SETATTR = 442
_AT_CURRENT_FOLDER = -100
_AT_RECURSIVE = 0x8000
_READ_ONLY = 0x1
if sys.platform != "win32":  # a client on Windows imports this module, but never runs a job
    _libc = ctypes.CDLL(None, use_errno=True)


def enter(line: int) -> None:
    """Enter new user, mount and process namespaces, and return in a new process, the first of its namespace.

    That process is killed when the other end of the socket `line` closes, as it does when the provider cancels the run
    or dies. Raises UnsupportedMachine.
    """
    worker_jail.drop_privileges()
    user = os.geteuid()
    group = os.getegid()
    if user == 0:
        raise UnsupportedMachine(f"jails never run as root, and root cannot become user {worker_jail.NOBODY} here")
    _libc.prctl(_PR_SET_DUMPABLE, 1, 0, 0, 0)  # after a uid change, root would own the files of /proc/self
    _unshare_with_user(user, group)
    Path("/proc/self/oom_score_adj").write_text("1000")  # if memory runs out, the jail is killed first
    worker_jail.forbid_dumps()
    if first := os.fork():
        _wait_and_kill_namespace(first, line)
    worker_jail.die_with(0)
    _mount("proc", Path("/proc"), "proc", _NO_SETUID_OR_DEVICES | _NO_EXEC)


def enter_as_user(line: int) -> None:
    """Enter new mount and process namespaces like `enter`, but keep the user's identity, even if that is root."""
    # In a user namespace, root could no longer read the files of other users.
    if _libc.unshare(_NEW_MOUNTS | _NEW_PROCESSES) != 0:
        _unshare_with_user(os.geteuid(), os.getegid())
    _mount("none", Path("/"), "", _PRIVATE_RECURSIVELY)  # otherwise root's new mounts would appear on the machine
    if first := os.fork():
        _wait_and_kill_namespace(first, line)
    worker_jail.die_with(0)
    _mount("proc", Path("/proc"), "proc", _NO_SETUID_OR_DEVICES | _NO_EXEC)


def _unshare_with_user(user: int, group: int) -> None:
    _require(_libc.unshare(_NEW_USERS | _NEW_MOUNTS | _NEW_PROCESSES), "user namespaces")
    for name, text in (("setgroups", "deny"), ("uid_map", f"{user} {user} 1"), ("gid_map", f"{group} {group} 1")):
        try:
            Path("/proc/self", name).write_text(text)
        except PermissionError:
            raise UnsupportedMachine("a security policy refuses user namespaces to this user") from None


def make_read_only_except(folder: Path) -> int:
    """Make all mounts of this namespace read-only, apart from /proc and `folder`. Return a descriptor of `folder`."""
    _mount(str(folder), folder, "", _BIND_RECURSIVELY)
    for target, flags, added, removed in (
        (Path("/"), _AT_RECURSIVE, _READ_ONLY, 0),
        (Path("/proc"), 0, 0, _READ_ONLY),
        (folder, 0, 0, _READ_ONLY),
    ):
        attributes = (ctypes.c_uint64 * 4)(added, removed, 0, 0)
        call, start, flag_bits, size = map(
            ctypes.c_long, (_MOUNT_SETATTR, _AT_CURRENT_FOLDER, flags, ctypes.sizeof(attributes))
        )
        _require(_libc.syscall(call, start, bytes(target), flag_bits, attributes, size), "read-only mounts")
    return os.open(folder, os.O_PATH | os.O_DIRECTORY)


def mount_memory(target: Path, size_bytes: int, entries: int) -> None:
    """Mount a tmpfs at `target`, limited to `size_bytes` and to `entries` inodes."""
    _mount("tmpfs", target, "tmpfs", _NO_SETUID_OR_DEVICES, f"size={size_bytes},nr_inodes={entries},mode=700")


def mount_overlay(target: Path, lowers: Sequence[Path], upper: Path, spare: Path, *options: str) -> None:
    """Mount `upper` over `lowers` at `target`. Changes go to `upper`, and `spare` is the overlay's work directory. Only
    `lowers` may have untrusted names, because they enter the mount options as descriptors and not as text."""
    below = [os.open(lower, os.O_PATH | os.O_DIRECTORY) for lower in lowers]
    layers = ":".join(f"/proc/self/fd/{descriptor}" for descriptor in below)
    words = (f"lowerdir={layers}", f"upperdir={upper}", f"workdir={spare}", "userxattr", *options)
    _mount("overlay", target, "overlay", _NO_SETUID_OR_DEVICES, ",".join(words))
    for descriptor in below:
        os.close(descriptor)


def cover_with_overlay(folder: Path, empty: int) -> None:
    """Cover `folder` with a read-only overlay, which gives this namespace its own inodes for the contents.

    The kernel attaches locks, leases and watches to inodes, so other jails cannot observe this jail's. A read-only
    overlay needs two lower layers, and `empty` is a descriptor of the second. The options are explicit because kernels
    have different defaults. Without `xino`, the inode number of a directory could change during a run.
    """
    below = os.open(folder, os.O_PATH | os.O_DIRECTORY)
    options = f"lowerdir=/proc/self/fd/{below}:/proc/self/fd/{empty},xino=on,userxattr"
    try:
        _mount("overlay", folder, "overlay", _NO_SETUID_OR_DEVICES, options)
    except UnsupportedMachine:
        cause = os.strerror(ctypes.get_errno())
        fix = "use Linux 5.14 or newer with the module overlay, and keep Quorate's folders on a local file system"
        raise UnsupportedMachine(f"the kernel refuses the overlay that keeps jobs apart ({cause})", fix=fix) from None
    finally:
        os.close(below)


def mount_working_folder(target: Path) -> None:
    """Bind-mount the current directory at `target`, because the sandbox's user may not reach it by its path."""
    _mount(".", target, "", _BIND_RECURSIVELY)


def _wait_and_kill_namespace(first: int, line: int) -> None:
    """Wait until the namespace's first process exits or the socket `line` closes, then kill the namespace and exit."""
    events = select.poll()
    events.register(line, select.POLLRDHUP)
    events.register(linux_calls.pidfd_open(first), select.POLLIN)
    events.poll()
    os.kill(first, signal.SIGKILL)
    os.waitpid(first, 0)  # returns only when the kernel has ended all processes of the namespace
    os._exit(0)


def _mount(source: str, target: Path, system: str, flags: int, options: str = "") -> None:
    """Mount `source` at `target` with mount(2). `system` is the file system type. Raises UnsupportedMachine."""
    result = _libc.mount(source.encode(), bytes(target), system.encode(), ctypes.c_ulong(flags), options.encode())
    _require(result, f"a mount at {target}")


def _require(result: int, what: str) -> None:
    """Raise UnsupportedMachine, naming `what` was refused, unless a libc call returned 0."""
    if result != 0:
        raise UnsupportedMachine(f"the kernel refuses {what} to this user ({os.strerror(ctypes.get_errno())})")
