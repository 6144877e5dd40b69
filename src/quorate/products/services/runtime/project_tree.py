"""The file system of a Python app of edition 2. `/app` is its project directory: the state on top of the release's
files. `/state` is the same directory, but lists only what the app has written. `/release` has the release alone."""

from __future__ import annotations

import posixpath
import re
from itertools import chain, islice

from quorate.execute.wasm.wasi.abi import CallRefused, Errno
from quorate.execute.wasm.wasi.inodes import FolderInode, Inode
from quorate.execute.wasm.wasi.meter import NAME_FUEL
from quorate.execute.wasm.wasi.tree import AnyInode, PathEnd
from quorate.model.services.service_release import FolderItem
from quorate.products.services.runtime import overlay
from quorate.products.services.runtime.file_tree import RequestTree
from quorate.products.services.runtime.overlay import CODE_FOLDERS, REMOVED, OverlayFolder
from quorate.products.services.runtime.password_hashes import HashDevice
from quorate.products.services.runtime.runner_interface import AppState
from quorate.products.services.runtime.state import PieceFile

CONFLICTS_MAX = 8
_INSTANCE = b"instance"  # Flask's instance directory
_PLAIN_PATH = re.compile(rb"app/(\.?[^./][^/]{0,200})")
_SQLITE_HEAD = b"SQLite format 3\0"
_UNLISTED = (*CODE_FOLDERS, b".quorate-")
"""Name prefixes that are hidden from listings, because the project does not have them on its author's disk."""


class ProjectTree(RequestTree):
    def _mount(self, state: AppState) -> None:
        self._shipped = FolderItem("release", True, 0, self._release.files)
        self._stored = FolderItem("state", True, state.size_bytes, state.folder)
        self.app = OverlayFolder(self._reader, self._shipped, self._stored)
        self._state_view, self._new_instance = FolderInode(), FolderInode()
        self._enter(self.root, b"app", self.app, self._meter.started_ns)
        self._enter(self.root, b"state", self._state_view, self._meter.started_ns)

    def find(self, start: FolderInode, path: bytes, follow: bool) -> PathEnd:
        if start is not self.root:
            is_at_top = self._is_inherited_instance(start) and self._is_at_top(path.partition(b"/")[0])
            if is_at_top or (start is self._state_view and path != b"."):
                start = self.app
            return super().find(start, path, follow)
        # A fast path: SQLite looks up such paths several times in each statement.
        if (plain := _PLAIN_PATH.fullmatch(path)) and plain[1] != _INSTANCE:
            self._meter.pay(2 * NAME_FUEL)
            return PathEnd(self.app, plain[1], self.app.entries.get(plain[1]), False)
        top, _, inner = posixpath.normpath(path).partition(b"/")
        if top not in (b"app", b"state"):
            self._prepare([top, inner])
        elif inner:
            return self._find_in_project(path if top == b"app" else path.replace(b"state", b"app", 1), inner, follow)
        return super().find(start, path, follow)

    def listed(self, folder: FolderInode) -> list[tuple[bytes, Inode]]:
        if folder is self._state_view:
            kept = overlay.difference(self._reader, self.app, self._shipped)
            return [entry for entry in self.listed(self.app) if entry[0] in kept]
        own = [entry for entry in super().listed(folder) if not entry[0].startswith(_UNLISTED) or folder.fixed]
        if self._is_inherited_instance(folder):
            at_top = [entry for entry in self.listed(self._state_view) if self._is_at_top(entry[0])]
            return sorted(dict(own + at_top).items())
        return own

    def add(self, end: PathEnd, inode: AnyInode) -> AnyInode:
        if end.inode is None and (end.name == REMOVED or end.name in CODE_FOLDERS):
            raise CallRefused(Errno.PERM)
        if end.folder is self._new_instance and _INSTANCE not in self.app.entries:
            self._enter(self.app, _INSTANCE, end.folder, self._meter.civil_ns)
            self._new_instance = FolderInode()
        if type(inode) is FolderInode and (database := _locked_by(end)) and _can_be_shared(end, database):
            database.other_readers += 1
            return inode
        return super().add(end, inode)

    def remove(self, end: PathEnd) -> None:
        if (database := _locked_by(end)) and database.other_readers:
            database.other_readers -= 1
        else:
            super().remove(end)

    def saved(self) -> AppState:
        if not self.changed:
            return self._state_before
        kept = overlay.difference(self._reader, self.app, self._shipped)
        self._require_room(overlay.size_of(kept))
        return AppState(*overlay.put_difference(self._reader.pieces, kept, {}))

    def conflicts(self) -> list[str]:
        """Return warnings for the owner about files of the release that the state hides. Raises GuestStopped."""
        instance = self._reader.listing(self._reader.listing(self._shipped).get(_INSTANCE))
        at_top = (overlay.REPLACED.format(f"instance/{name.decode()}") for name in instance if self._is_at_top(name))
        found = chain(at_top, overlay.conflicts(self._reader, self._shipped, self._stored))
        warnings = list(islice(found, CONFLICTS_MAX))
        if more := sum(1 for _ in found):
            warnings.append(f"state and release differ at {more:,} more paths")
        return warnings

    def _find_in_project(self, path: bytes, inner: bytes, follow: bool) -> PathEnd:
        folder, _, name = inner.partition(b"/")
        if folder == _INSTANCE and name:
            if self._is_at_top(name.partition(b"/")[0]):
                return super().find(self.app, name, follow)
            if _INSTANCE not in self.app.entries:  # apps of edition 1 did not have to create this directory
                return super().find(self._new_instance, name, follow)
        elif folder == _INSTANCE and self._release.inherits_state and _INSTANCE not in self.app.entries:
            return super().find(self._new_instance, b".", follow)
        return super().find(self.root, path, follow)

    def _is_inherited_instance(self, folder: FolderInode) -> bool:
        return self._release.inherits_state and folder is self.app.entries.get(_INSTANCE, self._new_instance)

    def _is_at_top(self, name: bytes) -> bool:
        """Return whether `instance/NAME` is stored at the top of the state, where edition 1 keeps Flask's instance
        files. A service upgraded from it (`inherits_state`) keeps that layout even for new files, so that a rollback
        finds them."""
        if not self._release.inherits_state or name in (_INSTANCE, b".", b".."):
            return False
        listing = self._reader.listing
        stored, shipped = listing(self._stored), listing(self._shipped)
        if name not in stored:
            name = name.removesuffix(b".lock")  # SQLite's lock must be next to its database
        is_shipped = name in shipped or name in listing(shipped.get(_INSTANCE))
        if name in listing(stored.get(_INSTANCE)) or (is_shipped and overlay.is_code(name)):
            return False
        return name in stored or not (is_shipped or _INSTANCE in stored)

    def _prepare(self, names: list[bytes]) -> None:
        if names[0] == b"release" and b"release" not in self.root.entries:
            self._folder(self._shipped, fixed=True)
        elif names[0] == b"dev" and not self._has_devices:
            self._place(b"dev/password-hash", HashDevice(), fixed=False)
        super()._prepare(names)


def _locked_by(end: PathEnd) -> PieceFile | None:
    """Return the locked file if `end` is an SQLite lock directory."""
    if type(end.inode) is not FolderInode or not end.name.endswith(b".lock"):
        return None
    file = end.folder.entries.get(end.name.removesuffix(b".lock"))
    return file if isinstance(file, PieceFile) else None


def _can_be_shared(lock: PathEnd, file: PieceFile) -> bool:
    """Return whether readers may share this lock, during which writes fail. On WASI, SQLite has only exclusive locks.
    Sharing is unsafe while a journal exists, because a reader would take the journal for the remains of a crash."""
    name = lock.name.removesuffix(b".lock")
    has_journal = any(name + suffix in lock.folder.entries for suffix in (b"-journal", b"-wal"))
    return not has_journal and file.read(0, len(_SQLITE_HEAD)) == _SQLITE_HEAD
