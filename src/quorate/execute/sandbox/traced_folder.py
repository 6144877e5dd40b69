"""Creates and later removes the temporary directory of a jail that a ptrace tracer runs, in place of namespaces."""

from __future__ import annotations

import contextlib
import ctypes
import fcntl
import os
import select
import signal
import tempfile
from pathlib import Path

from quorate.errors import UnsupportedMachine
from quorate.execute import worker_jail
from quorate.execute.sandbox import disk_tree, scratch

PREFIX = "quorate-jail-"
PATH_BYTES_MAX = 60
"""The directory holds the job's sockets, whose paths are limited to 107 bytes."""
_PR_SET_CHILD_SUBREAPER = 36


def enter(line: int) -> None:
    """Create the directory, fork, and return in the child process. Raises UnsupportedMachine.

    The child is killed, with its whole jail, when the other end of the socket `line` closes.
    """
    top = _create_folder()
    scratch.move_to(top)
    worker_jail.die_first_without_memory()
    ctypes.CDLL(None).prctl(_PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
    ended, alive = os.pipe()  # a pipe signals the child's exit, because Linux 4.18 has no pidfd
    parent = os.getpid()
    if not (child := os.fork()):
        worker_jail.die_with(parent)
        return
    os.close(alive)
    for number in (signal.SIGHUP, signal.SIGTERM):  # these also end the client, which closes `line`
        signal.signal(number, signal.SIG_IGN)
    events = select.poll()
    events.register(line, select.POLLRDHUP)
    events.register(ended, select.POLLHUP)
    events.poll()
    os.kill(child, signal.SIGKILL)  # the tracer dies with it, and the jail with the tracer
    with contextlib.suppress(ChildProcessError):
        while True:
            os.wait()
    _remove(top)
    os._exit(0)


def _create_folder() -> Path:
    """Create and lock a directory in the first temporary location that behaves like a tmpfs."""
    places = [
        Path(os.path.realpath(one)) for one in (os.environ.get("TMPDIR") or "/tmp", "/tmp", "/var/tmp", "/dev/shm")
    ]
    for place in dict.fromkeys(one for one in places if len(bytes(one)) <= PATH_BYTES_MAX):
        with contextlib.suppress(OSError):
            _remove_abandoned(place)
            top = Path(tempfile.mkdtemp(prefix=PREFIX, dir=place))
            fcntl.flock(os.open(top, os.O_RDONLY), fcntl.LOCK_EX)
            with contextlib.suppress(PermissionError):  # a disk that has no modes fails the next check
                disk_tree.drop_inheritance(top, 0o700)
            (top / "tree").mkdir()
            if disk_tree.can_replace_memory(top / "tree"):
                return top
            _remove(top)
    message = "no temporary directory is on a local file system that has room and allows programs"
    raise UnsupportedMachine(message, fix=f"set TMPDIR to one, with a path of at most {PATH_BYTES_MAX} characters")


def _remove_abandoned(place: Path) -> None:
    """Remove the directories of killed runs. A new one is safe, as it gets its `tree` only after it is locked."""
    for tree in place.glob(f"{PREFIX}*/tree"):
        with contextlib.suppress(OSError), contextlib.ExitStack() as opened:
            folder = os.open(tree.parent, os.O_RDONLY | os.O_NOFOLLOW)
            opened.callback(os.close, folder)
            if os.fstat(folder).st_uid == os.geteuid():
                fcntl.flock(folder, fcntl.LOCK_EX | fcntl.LOCK_NB)
                _remove(tree.parent)


def _remove(top: Path) -> None:
    with contextlib.suppress(OSError), contextlib.ExitStack() as opened:
        parent = os.open(top.parent, os.O_RDONLY)
        opened.callback(os.close, parent)
        disk_tree.remove_tree(parent, top.name)
