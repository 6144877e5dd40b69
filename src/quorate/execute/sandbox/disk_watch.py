"""Watches the size of a jail's writable tree on disk, in its supervisor.

A user without privileges cannot set a quota, so this limit is weaker than that on memory. A hostile guest can hide
files from it, for example by keeping them only mapped. The reserve of free space therefore is what protects the disk.
"""

from __future__ import annotations

import contextlib
import os
import stat
from collections.abc import Iterator
from itertools import chain, islice
from pathlib import Path

from quorate.execute.sandbox import disk_tree
from quorate.execute.sandbox.usage import PROC, list_processes
from quorate.model.runs.workspace import SCRATCH_DEPTH_MAX, SCRATCH_ENTRIES_MAX
from quorate.model.units import KIB

ENTRY_BYTES_MIN = 4 * KIB
ENTRIES_PER_POLL = 256
"""A large tree is measured over several polls, so that it cannot delay the checks of memory and free space."""
_BLOCK_BYTES = 512  # the unit of `st_blocks`


class TreeTooDeep(Exception):
    """The tree has directories below SCRATCH_DEPTH_MAX."""


class DiskWatch:
    """Measures `tree`, which may take `size_bytes_max` and must leave `reserve_bytes` free on its file system.

    `is_exceeded` stays set once it is set, because the guest may have ignored a write that failed.
    """

    def __init__(self, tree: Path, size_bytes_max: int, reserve_bytes: int) -> None:
        self.is_exceeded = False
        self.peak_bytes = 0
        self._tree = tree
        self._size_bytes_max = size_bytes_max
        self._reserve_bytes = reserve_bytes
        self._start_walk()

    def poll(self) -> None:
        """Check the free space, and measure the next part of the tree."""
        if not disk_tree.has_reserve(self._tree, self._reserve_bytes):
            self.is_exceeded = True
        try:
            found = list(islice(self._walk, ENTRIES_PER_POLL))
        except TreeTooDeep:
            self.is_exceeded = True
            return
        for status in filter(None, found):
            self._count(status)
        self.peak_bytes = max(self.peak_bytes, self._size_bytes)
        if self._size_bytes > self._size_bytes_max or self._entries > SCRATCH_ENTRIES_MAX:
            self.is_exceeded = True
        if len(found) < ENTRIES_PER_POLL:
            self._start_walk()

    def finish(self) -> None:
        """Measure the whole tree once more, after all processes of the jail have ended."""
        self._start_walk()
        last = self._walk
        while self._walk is last and not self.is_exceeded:
            self.poll()
        self._start_walk()  # closes the directories of an unfinished walk

    def _start_walk(self) -> None:
        self._walk = chain(_list_deleted_files(), _list_entries(self._tree))
        self._seen: set[tuple[int, int]] = set()
        self._entries = 0
        self._size_bytes = 0

    def _count(self, status: os.stat_result) -> None:
        """Count the allocated blocks of a file once, however many names it has."""
        self._entries += 1
        identity = (status.st_dev, status.st_ino)
        if identity not in self._seen:
            self._seen.add(identity)
            self._size_bytes += max(ENTRY_BYTES_MIN, status.st_blocks * _BLOCK_BYTES)


def _list_deleted_files() -> Iterator[os.stat_result | None]:
    """Yield the files that the jail's processes hold open, but that have no name any more.

    Other descriptors yield None, so that they too count towards the work of a poll.
    """
    for pid in list_processes():
        folder = f"{PROC}/{pid}/fd"
        try:
            names = os.listdir(folder)
        except OSError:  # the process has exited
            continue
        for name in names:
            with contextlib.suppress(OSError):
                status = os.stat(f"{folder}/{name}")
                yield status if stat.S_ISREG(status.st_mode) and not status.st_nlink else None


def _list_entries(tree: Path) -> Iterator[os.stat_result]:
    """Yield everything below `tree`, which the guest may be changing. Raises TreeTooDeep.

    Each directory is opened through its parent's descriptor and never through a link, so the walk stays in the tree.
    """
    levels = [_open_level(str(tree), None)]
    try:
        while levels:
            folder, entries = levels[-1]
            entry = None
            with contextlib.suppress(OSError):
                entry = next(entries, None)
            if entry is None:
                os.close(levels.pop()[0])
                continue
            with contextlib.suppress(OSError):  # the guest has removed or replaced the entry
                status = entry.stat(follow_symlinks=False)
                yield status
                if stat.S_ISDIR(status.st_mode):
                    levels.append(_open_level(entry.name, folder))
            if len(levels) > SCRATCH_DEPTH_MAX:
                raise TreeTooDeep
    finally:
        for folder, _ in levels:
            os.close(folder)


def _open_level(name: str, parent: int | None) -> tuple[int, Iterator[os.DirEntry[str]]]:
    """Return a descriptor of a directory, and its entries."""
    folder = os.open(name, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW, dir_fd=parent)
    return folder, _scan(folder)


def _scan(folder: int) -> Iterator[os.DirEntry[str]]:
    with os.scandir(folder) as entries:
        yield from entries
