"""Records what the directories in a jail contain, and uses inotify(7) events ("notices") to find outdated records.
An app that hides a write from inotify only makes its own member's result differ from those of the others.
"""

from __future__ import annotations

import os
import struct
from collections.abc import Iterator
from typing import NamedTuple

from quorate.execute import linux_calls
from quorate.model.units import KIB, Digest

MODIFIED = 0x2
ATTRIBUTES = 0x4
CLOSED = 0x8
"""A file that was open for writing was closed. This is the only sign of a write through a memory mapping."""
NAMES = 0x3C0  # an entry was created, deleted or moved
OVERFLOW = 0x4000
_WATCH_REMOVED = 0x8000
_EVENT = struct.Struct("iIII")
_READ_BYTES = 64 * KIB
WATCHES_MAX = 2_048
"""The most watches per jail. The kernel limits watches per user, and all jails and other programs share that limit."""
TOUCHED = 0
"""The placeholder mode of an entry whose mode, times and attributes the app may have changed."""


class FileRecord(NamedTuple):
    """A regular file. `blocks` has the digests of its data chunks, and `unsaved` the indexes of the new ones."""

    piece: Digest  # the digest of the file's root chunk
    size_bytes: int
    blocks: tuple[Digest, ...]
    inode: int
    is_database: bool
    mode: int = TOUCHED
    unsaved: tuple[int, ...] = ()


class RefusedEntry(NamedTuple):
    """An entry that a state cannot contain, with the error reply for the request that created it."""

    why: str
    status: int = 500


class FolderRecord:
    """A directory. `source` identifies the tree that it was last synchronized with, or is None after any change."""

    def __init__(self, parent: FolderRecord | None, name: str, inode: int) -> None:
        self.parent = parent
        self.name = name
        self.inode = inode
        self.depth: int = parent.depth + 1 if parent else 0
        self.entries: dict[str, FileRecord | FolderRecord | RefusedEntry] = {}
        self.mode = TOUCHED
        self.source: object = None
        self.notices: dict[str, int] = {}
        """The event mask for each name. "" is the directory itself, and a mask of 0 means an event further down."""
        self.is_unknown = True
        """Whether every entry must be read again."""

    def note(self, name: str, kinds: int) -> None:
        """Record an event for the entry `name`, and mark the path to it from the top directory."""
        self.notices[name] = self.notices.get(name, 0) | kinds
        if self.parent is not None:
            self.parent.note(self.name, 0)

    def forget_source(self) -> None:
        """Mark this directory and all its ancestors as changed."""
        self.source = None
        if self.parent is not None:
            self.parent.forget_source()


class FolderWatches:
    """The inotify watches of one jail. A directory that cannot be watched is rescanned for each call."""

    def __init__(self) -> None:
        self._folders: dict[int, FolderRecord] = {}
        self._unwatched: list[FolderRecord] = []
        try:
            self._notices = linux_calls.inotify_init()
        except OSError:
            self._notices = -1

    def add(self, folder: FolderRecord, descriptor: int) -> None:
        """Watch the open directory `descriptor`, whose record is `folder`."""
        kinds = MODIFIED | ATTRIBUTES | CLOSED | NAMES
        if len(self._folders) >= WATCHES_MAX:
            self._unwatched.append(folder)
            return
        try:
            self._folders[linux_calls.inotify_add_watch(self._notices, f"/proc/self/fd/{descriptor}", kinds)] = folder
        except OSError:
            self._unwatched.append(folder)

    def collect(self) -> None:
        """Add the pending events to the records of their directories."""
        self._unwatched = list(filter(_is_attached, self._unwatched))
        unknown = list(self._unwatched)
        for watch, kinds, name in self._read():
            if kinds & OVERFLOW:
                unknown += self._folders.values()
            elif folder := self._folders.get(watch):
                folder.note(name, kinds)
        for folder in unknown:
            folder.is_unknown = True
            folder.note("", ATTRIBUTES)

    def discard(self) -> None:
        """Drop the pending events, which this process has caused with its own writes."""
        for _ in self._read():
            pass

    def _read(self) -> Iterator[tuple[int, int, str]]:
        """Yield the watch descriptor, the mask and the name of each pending event."""
        while self._notices >= 0:
            try:
                data = os.read(self._notices, _READ_BYTES)
            except BlockingIOError:
                return
            at = 0
            while at < len(data):
                watch, kinds, _, size = _EVENT.unpack_from(data, at)
                at += _EVENT.size + size
                if kinds & _WATCH_REMOVED:
                    self._folders.pop(watch, None)
                yield watch, kinds, os.fsdecode(data[at - size : at].rstrip(b"\0"))


def _is_attached(folder: FolderRecord) -> bool:
    """Return whether the directory is still part of its tree."""
    parent = folder.parent
    return parent is None or (parent.entries.get(folder.name) is folder and _is_attached(parent))
