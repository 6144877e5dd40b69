"""Puts the writable tree of a jail into the folder for its results, so that its files do not count as memory.

Only runs of the machine's own user get this, because nothing but the size of the disk bounds the tree.
"""

from __future__ import annotations

import contextlib
import ctypes
import os
from pathlib import Path

from quorate.execute.sandbox import local_mounts
from quorate.model.units import MIB

NAME = "tmp"
"""The tree's name in the folder. No file of a result can have it."""
SPARE_BYTES = 128 * MIB
"""A run is stopped before it takes the last of the disk, because a script might ignore a failed write."""
AMPLE_BYTES = 1024 * MIB
"""With less free space the tree stays in memory, where SPARE_BYTES cannot stop a run whose results would fit."""
FILE_SYSTEMS = {"ext4": 0xEF53, "xfs": 0x58465342, "btrfs": 0x9123683E, "zfs": 0x2FC12FC1, "overlay": 0x794C7630}
"""By their numbers in statfs(2). Those of networks and of other systems treat locks and deleted files differently."""
LATEST_TIME_NS = (2**33 + 2**32) * 10**9 + 1
"""The shim stores the times that a job sets in the far future (SHIFT_S in `determinism/c/status.c`)."""
_STATFS_WORDS = 15


def detach_folder(path: str) -> int | None:
    """Return a file descriptor of a detached mount of the directory, which can be attached elsewhere later.

    Return None if this process cannot reach the directory or may not mount.
    """
    try:
        return local_mounts.clone_tree(os.fsencode(path))
    except OSError:
        return None


def mount_tree(detached: int, folder: Path, tree: Path) -> None:
    """Store a sandbox's writable files on disk instead of in memory, if the disk is suitable.

    `detached` is the file descriptor of a detached mount of a directory on that disk. It is mounted at `folder`, and a
    new subdirectory of it at `tree`, the sandbox's writable root. `tree` stays in memory if the disk is nearly full, or
    would not behave like the in-memory file system.
    """
    local_mounts.attach_tree(detached, bytes(folder))
    try:
        (folder / NAME).mkdir()
        if not (has_free_space(folder, AMPLE_BYTES) and _is_local(folder) and _behaves_like_memory(folder / NAME)):
            return
    except OSError:
        return
    inner = local_mounts.clone_tree(bytes(folder / NAME))
    local_mounts.attach_tree(inner, bytes(tree))
    os.close(inner)


def has_free_space(folder: Path, size_bytes: int = SPARE_BYTES) -> bool:
    """Return whether the directory's file system has `size_bytes` and an inode free."""
    status = os.statvfs(folder)
    return status.f_bavail * status.f_frsize >= size_bytes and (status.f_favail > 0 or not status.f_files)


def measure_tree(tree: Path) -> int:
    """Return the total size in bytes of the files below `tree`. No process may still be changing them."""
    total_bytes = 0
    with contextlib.suppress(RecursionError):  # such deep files are no results
        for folder, _, names in os.walk(tree):
            for name in names:
                with contextlib.suppress(OSError):
                    total_bytes += os.lstat(f"{folder}/{name}").st_size
    return total_bytes


def _is_local(folder: Path) -> bool:
    """Return whether the directory is on one of the local `FILE_SYSTEMS`."""
    found = (ctypes.c_ulong * _STATFS_WORDS)()
    return ctypes.CDLL(None).statfs(bytes(folder), found) == 0 and found[0] in FILE_SYSTEMS.values()


def _behaves_like_memory(tree: Path) -> bool:
    """Return whether times, modes, letter case and execution work in `tree` as they do on tmpfs."""
    probe = tree / "probe"
    probe.touch()
    try:
        os.utime(probe, ns=(LATEST_TIME_NS, LATEST_TIME_NS))
        file = probe.stat()
        folder = tree.stat()
        seen = (file.st_mtime_ns, file.st_dev, file.st_mode & 0o7777, folder.st_mode & 0o7777)
        ignores_case = (tree / "PROBE").exists()
        forbids_programs = os.statvfs(tree).f_flag & os.ST_NOEXEC
        return seen == (LATEST_TIME_NS, folder.st_dev, 0o644, 0o755) and not ignores_case and not forbids_programs
    finally:
        probe.unlink()
