"""A program that mounts single files of the user over the empty files of a folder, read-only.

It works in a mount namespace of its own, and hands the whole tree to its parent as one descriptor (open_tree(2)). A
supervisor can attach that tree although it may not enter the user's folders. The program imports nothing of Quorate,
so that it starts at once.

Its standard input is a socket, on which it receives the folder and then pairs of source and relative path, each ended
by a NUL byte. It answers with the descriptor and one byte for each pair, which is 1 if the file is mounted.
"""

from __future__ import annotations

import ctypes
import os
import socket
import stat
import struct
import sys
from functools import cache

_NEW_MOUNTS = 0x00020000
_NEW_USERS = 0x10000000
_OPEN_TREE = 428
_MOVE_MOUNT = 429
_MOUNT_SETATTR = 442
"""The same on every processor."""
_AT_FDCWD = -100
_AT_EMPTY_PATH = 0x1000
_AT_RECURSIVE = 0x8000
_CLONE = 1
_FROM_DESCRIPTOR = 4
_READ_ONLY_DATA = 0x7
_ID_MAPPED = 0x100000
_PRIVATE = 0x40000
_RECURSIVELY = 0x4000
if sys.platform != "win32":  # a client on Windows imports this module, but never runs a job
    _libc = ctypes.CDLL(None, use_errno=True)


def clone_tree(path: bytes) -> int:
    """Return a descriptor of a detached copy of the mounts at and below `path`. Raises OSError."""
    return _call(_OPEN_TREE, _AT_FDCWD, path, _CLONE | _AT_RECURSIVE | os.O_CLOEXEC)


def attach_tree(tree: int, target: bytes) -> None:
    """Mount at the path `target` the detached mounts in `tree`, a file descriptor from `clone_tree`. Raises OSError."""
    _call(_MOVE_MOUNT, tree, b"", _AT_FDCWD, target, _FROM_DESCRIPTOR)


def main(reader: int) -> None:
    """Mount the user's files read-only into a directory for a sandbox, and send that tree back as a file descriptor.

    Standard input is a socket, which carries the directory and the files, and then the response. `reader` is the id of
    the user as whom the sandbox runs.
    """
    connection = socket.socket(fileno=0)
    folder, *words = connection.makefile("rb").read().split(b"\0")[:-1]
    _enter_namespace()
    pairs = zip(words[::2], words[1::2], strict=True)
    mounted = bytes(_mount_file(source, folder + b"/" + path, reader) for source, path in pairs)
    socket.send_fds(connection, [b"t"], [clone_tree(folder)])
    connection.sendall(mounted)


def _enter_namespace() -> None:
    """Enter a new mount namespace whose mounts do not propagate to the host."""
    if _libc.unshare(_NEW_MOUNTS):  # only root can do without a user namespace
        _raise_on_error(_libc.unshare(_NEW_USERS | _NEW_MOUNTS))
    _raise_on_error(_libc.mount(None, b"/", None, ctypes.c_ulong(_PRIVATE | _RECURSIVELY), None))


def _mount_file(source: bytes, target: bytes, reader: int) -> bool:
    """Mount `source` read-only over `target`, readable by the user `reader`. Return whether that succeeded."""
    try:
        tree = clone_tree(source)
    except OSError:
        return False
    try:
        status = os.fstat(tree)
        is_readable = reader == _STARTED_AS or status.st_mode & stat.S_IROTH
        users = 0 if is_readable else _map_owner(status.st_uid, status.st_gid, reader)
        attributes = struct.pack("=4Q", _READ_ONLY_DATA | (_ID_MAPPED if users else 0), 0, _PRIVATE, users)
        _call(_MOUNT_SETATTR, tree, b"", _AT_EMPTY_PATH, attributes, len(attributes))
        attach_tree(tree, target)
    except OSError:
        return False
    finally:
        os.close(tree)
    return True


@cache
def _map_owner(user: int, group: int, reader: int) -> int:
    """Return the file descriptor of a user namespace for an id-mapped mount, which lets a sandbox read private files.

    Files of the ids `user` and `group` then appear as those of the id `reader`.
    """
    ours, theirs = socket.socketpair()
    if not (child := os.fork()):
        ours.close()
        _libc.unshare(_NEW_USERS)
        theirs.send(b"u")
        theirs.recv(1)
        os._exit(0)
    theirs.close()
    try:
        ours.recv(1)
        for name, owner in (("uid_map", user), ("gid_map", group)):
            with open(f"/proc/{child}/{name}", "w") as file:
                file.write(f"{owner} {reader} 1")
        return os.open(f"/proc/{child}/ns/user", os.O_RDONLY)
    finally:
        ours.close()
        os.waitpid(child, 0)


def _call(*arguments: int | bytes) -> int:
    """Make a system call, whose number is the first argument, and return its result. Raises OSError."""
    return _raise_on_error(_libc.syscall(*(ctypes.c_long(one) if isinstance(one, int) else one for one in arguments)))


def _raise_on_error(result: int) -> int:
    """Return the result of a libc call, or raise OSError if it is negative."""
    if result < 0:
        raise OSError(number := ctypes.get_errno(), os.strerror(number))
    return result


_STARTED_AS = -1 if sys.platform == "win32" else os.geteuid()

if __name__ == "__main__":
    main(int(sys.argv[1]))
