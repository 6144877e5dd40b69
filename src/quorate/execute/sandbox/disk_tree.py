"""Stores a jail's writable tree in its result directory on disk, so that its files do not count as memory.

A job asks for this with `scratch_bytes`, which `disk_watch` enforces. The local user's own runs use it where they can.
"""

from __future__ import annotations

import contextlib
import ctypes
import os
from pathlib import Path

from quorate.execute.sandbox import local_mounts
from quorate.model.units import MIB

NAME = "tmp"
"""The tree's name in the result directory. No result file can have this name."""
SPARE_BYTES = 128 * MIB
"""A run is stopped when less space is free, because a script might ignore a failed write on a full disk."""
RESERVE_INODES = 2**14
AMPLE_BYTES = 1024 * MIB
"""With less free space at the start, the tree stays in memory. On disk, its temporary files could use up the space
above SPARE_BYTES, and so stop a run whose results would fit."""
FILE_SYSTEMS = {"ext4": 0xEF53, "xfs": 0x58465342, "btrfs": 0x9123683E, "zfs": 0x2FC12FC1, "overlay": 0x794C7630}
"""The supported types, by statfs(2) magic number. Network file systems, and those made for other operating systems,
treat locks and deleted files differently."""
OVERLAY_HOSTS = ("ext4", "xfs", "btrfs")
"""The types on which every kernel can keep the changes of an overlay, such as a container's writable root."""
LATEST_TIME_NS = (2**33 + 2**32) * 10**9 + 1
"""A timestamp that the disk must support. The determinism shim shifts the times that a job sets into the far future
(SHIFT_S in `determinism/c/shim.h`)."""
_ACCESS_LISTS = ("system.posix_acl_default", "system.posix_acl_access")
_STATFS_WORDS = 15  # the size of `struct statfs`, in longs
_TMPFS = 0x01021994  # TMPFS_MAGIC


def detach_folder(path: str) -> int | None:
    """Return a descriptor of a detached mount of the directory, or None if this process cannot reach or mount it."""
    try:
        return local_mounts.clone_tree(os.fsencode(path))
    except OSError:
        return None


def mount_tree(detached: int, folder: Path, tree: Path, *, holds_overlays: bool = False) -> None:
    """Store a sandbox's writable files on disk instead of in memory, if the disk is suitable.

    `detached` is the file descriptor of a detached mount of a directory on that disk. It is mounted at `folder`, and a
    new subdirectory of it at `tree`, the sandbox's writable root. `tree` stays in memory if the disk is nearly full, or
    would not behave like the in-memory file system. With `holds_overlays`, it also stays there if the disk cannot keep
    the changes of an overlay.
    """
    local_mounts.attach_tree(detached, bytes(folder))
    if holds_overlays and _read_type(folder) not in map(FILE_SYSTEMS.get, OVERLAY_HOSTS):
        return
    try:
        (folder / NAME).mkdir()
        drop_inheritance(folder / NAME, 0o755)
        if not (has_free_space(folder, AMPLE_BYTES) and _is_local(folder) and _behaves_like_memory(folder / NAME)):
            return
    except OSError:
        return
    inner = local_mounts.clone_tree(bytes(folder / NAME))
    local_mounts.attach_tree(inner, bytes(tree))
    os.close(inner)


def drop_inheritance(folder: Path, mode: int) -> None:
    """Give a new directory this process's group and `mode`, and no access control list. Raises OSError.

    A directory that a group shares passes on its group, its setgid bit and its lists to all that is created below it.
    A job would see them in the modes of its own files, and its result could differ from that of other providers.
    """
    if folder.stat().st_gid != os.getegid():
        os.chown(folder, -1, os.getegid())
    for name in _ACCESS_LISTS:
        with contextlib.suppress(OSError):  # the directory has none, or its file system supports none
            os.removexattr(folder, name)
    folder.chmod(mode)


def can_replace_memory(tree: Path) -> bool:
    """Return whether a jail without mounts can use this empty directory in place of a tmpfs. Raises OSError."""
    return (_is_local(tree) or is_in_memory(tree)) and has_free_space(tree) and _behaves_like_memory(tree)


def is_in_memory(folder: Path) -> bool:
    return _read_type(folder) == _TMPFS


def has_free_space(folder: Path, size_bytes: int = SPARE_BYTES) -> bool:
    """Return whether the directory's file system has `size_bytes` and an inode free."""
    status = os.statvfs(folder)
    return status.f_bavail * status.f_frsize >= size_bytes and (status.f_favail > 0 or not status.f_files)


def has_reserve(folder: Path | int, size_bytes: int) -> bool:
    """Return whether `size_bytes` are free, and enough inodes that no write can fail before the next poll."""
    status = os.statvfs(folder)
    has_inodes = status.f_favail >= RESERVE_INODES or not status.f_files
    return has_inodes and status.f_bavail * status.f_frsize >= size_bytes


def measure_tree(tree: Path) -> int:
    """Return the total size in bytes of the files below `tree`. No process may still be changing them."""
    total_bytes = 0
    with contextlib.suppress(RecursionError):  # files this deep cannot be results
        for folder, _, names in os.walk(tree):
            for name in names:
                with contextlib.suppress(OSError):
                    total_bytes += os.lstat(f"{folder}/{name}").st_size
    return total_bytes


def _is_local(folder: Path) -> bool:
    return _read_type(folder) in FILE_SYSTEMS.values()


def _read_type(folder: Path) -> int:
    found = (ctypes.c_ulong * _STATFS_WORDS)()
    return 0 if ctypes.CDLL(None).statfs(bytes(folder), found) else int(found[0])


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


def remove_tree(folder: int, name: str = NAME) -> None:
    """Remove the jail's tree, if any, from the directory descriptor `folder`. A script may leave directories that are
    unreadable, or nested too deeply for recursion, so this opens one at a time."""
    with os.scandir(folder) as entries:
        waiting = [[one.name for one in entries if one.name == name and one.is_dir(follow_symlinks=False)]]
    entered: list[str] = []
    current = os.dup(folder)
    try:
        while waiting[-1] or entered:
            if waiting[-1]:
                entered.append(waiting[-1].pop())
                os.chmod(entered[-1], 0o700, dir_fd=current)
                current = _enter(current, entered[-1])
                waiting.append(_remove_files(current))
            else:
                waiting.pop()
                current = _enter(current, "..")
                os.rmdir(entered.pop(), dir_fd=current)
    finally:
        os.close(current)


def empty_folder(path: Path) -> None:
    """Remove what killed runs have left in the directory, if it exists."""
    with contextlib.suppress(OSError):
        folder = os.open(path, os.O_RDONLY | os.O_DIRECTORY)
        try:
            for name in _remove_files(folder):
                with contextlib.suppress(OSError):  # such as a volume's lost+found, which belongs to root
                    remove_tree(folder, name)
        finally:
            os.close(folder)


def _enter(current: int, name: str) -> int:
    following = os.open(name, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW, dir_fd=current)
    os.close(current)
    return following


def _remove_files(folder: int) -> list[str]:
    """Delete the files in the directory, and return the names of its subdirectories."""
    with os.scandir(folder) as entries:
        is_folder = {entry.name: entry.is_dir(follow_symlinks=False) for entry in entries}
    for name in is_folder:
        if not is_folder[name]:
            os.unlink(name, dir_fd=folder)
    return [name for name in is_folder if is_folder[name]]
