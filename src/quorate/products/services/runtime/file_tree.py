"""The files that one request sees: `/state`, the release in `/app`, `/out`, `/tmp`, `/dev`, and a runtime's `/usr`."""

from __future__ import annotations

import re
from abc import ABC, abstractmethod
from collections.abc import Sequence
from typing import cast

from quorate.errors import TooLarge
from quorate.execute.wasm.wasi.abi import CallRefused, Errno
from quorate.execute.wasm.wasi.file_content import Content
from quorate.execute.wasm.wasi.inodes import FileInode, FolderInode, Inode, LinkInode, StreamInode
from quorate.execute.wasm.wasi.meter import FuelMeter, GuestStopped
from quorate.execute.wasm.wasi.streams import DEVICES, STREAM_RIGHTS
from quorate.execute.wasm.wasi.tree import AnyInode, FileTree, PathEnd
from quorate.hosting.merkle_dag import ITEM_BYTES, Pieces, put_listing
from quorate.model.runs.trap import RunStatus
from quorate.model.runs.workspace import FILES_MAX, NO_WORKSPACE, PATH_DEPTH_MAX
from quorate.model.services.service_release import FolderItem, Release
from quorate.model.services.service_slot import SENT_BYTES_MAX, SENT_MAX
from quorate.model.units import Digest
from quorate.products.services.runtime.runner_interface import AppState
from quorate.products.services.runtime.state import PieceFile, PieceFolder, PieceReader

_SENT_NAME = re.compile(rb"[A-Za-z0-9][A-Za-z0-9._-]{0,62}")  # a valid file name in a directory of `/out`
_LOCK = b".lock"


class RequestTree(FileTree, ABC):
    """The file system of one request, in any edition. `library` is added when the guest first accesses `/usr`."""

    def __init__(
        self,
        meter: FuelMeter,
        pieces: Pieces,
        release: Release,
        state: AppState,
        library: Sequence[tuple[str, Content]],
    ) -> None:
        super().__init__(meter, NO_WORKSPACE, ())
        self._filled, self._release, self._library = True, release, library
        self._reader = PieceReader(pieces, meter, max(release.state_bytes, release.memory_bytes))
        self._has_devices = False
        self._state_before = state
        self._mount(state)
        self.tmp, self._stream, self._send = FolderInode(), FolderInode(), FolderInode()
        self._place(b"tmp", self.tmp, fixed=False)
        for name in (b"dev", b"out", b"usr"):
            self._place(name, FolderInode(), fixed=True)
        self._place(b"out/stream", self._stream, fixed=False)
        self._place(b"out/send", self._send, fixed=False)
        self.root.fixed = True

    def add(self, end: PathEnd, inode: AnyInode) -> AnyInode:
        if isinstance(inode, LinkInode):
            raise CallRefused(Errno.NOTSUP)
        return super().add(end, cast(AnyInode, PieceFile(self._reader)) if type(inode) is FileInode else inode)

    def remove(self, end: PathEnd) -> None:
        """Remove an entry. Edition 1 lost a removal if nothing else changed, and must keep that bug for replays."""
        super().remove(end)
        self.changed |= self._release.edition > 1

    @abstractmethod
    def _mount(self, state: AppState) -> None:
        """Create `/app` and `/state`."""

    @abstractmethod
    def saved(self) -> AppState:
        """Store the changed state and return it. Raises GuestStopped if it is too large, too wide or too deep."""

    @property
    def has_sent(self) -> bool:
        return bool(self._stream.entries or self._send.entries)

    def sent(self) -> tuple[tuple[tuple[str, bytes], ...], ...]:
        """Return the stream events and the messages to other services that are in `/out`. Raises GuestStopped."""
        return _sent("stream", self._stream), _sent("send", self._send)

    def _require_room(self, size_bytes: int) -> None:
        """Enforce the state's size limit. A state that is already above a lowered limit is accepted unless it grows."""
        if size_bytes > max(self._release.state_bytes, self._state_before.size_bytes):
            raise GuestStopped(RunStatus.DISK_LIMIT)

    def _folder(self, item: FolderItem, fixed: bool) -> PieceFolder:
        folder = PieceFolder(self._reader, item)
        self._place(item.name.encode(), folder, fixed)
        return folder

    def _prepare(self, names: list[bytes]) -> None:
        """Lazily create the entries that a lookup of this absolute path needs."""
        if names[0] == b"usr":
            for path, content in self._library:
                self._place(path.lstrip("/").encode(), FileInode(content), fixed=True)
            self._library = ()
        elif names[0] == b"dev" and not self._has_devices:
            self._has_devices = True
            for name, stream in DEVICES.items():
                self._place(b"dev/" + name, StreamInode(stream, STREAM_RIGHTS[stream]), fixed=True)

    def _movable(self, end: PathEnd) -> Inode:
        inode = super()._movable(end)
        end.folder.require_changeable()
        return inode


class AppTree(RequestTree):
    """The tree of WASI programs and of Python apps of edition 1. An entry that only `/app` has is also visible in
    ("lent to") `/state`, and is saved there once changed. So relative paths find the program's own files."""

    def _mount(self, state: AppState) -> None:
        self._lent: dict[bytes, FolderItem | None] = {}
        self.app = self._folder(FolderItem("app", True, 0, self._release.files), fixed=True)
        self.state = self._folder(FolderItem("state", True, state.size_bytes, state.folder), fixed=False)

    def find(self, start: FolderInode, path: bytes, follow: bool) -> PathEnd:
        names = [name for name in path.split(b"/", 4) if name not in (b"", b".")] or [b"."]
        if start is self.root and path:
            # WASI's C library starts without a working directory, and resolves relative paths from the root.
            if self._release.kind == "wasi" and names[0] not in self.root.entries:
                start = self.state
            else:
                self._prepare(names)
        if start is self.state:
            self._lend(names[0])
        return super().find(start, path, follow)

    def saved(self) -> AppState:
        before = self.state.item
        if self.changed:
            lent = sum(item.size_bytes + ITEM_BYTES for item in self._lent.values() if item)
            self._require_room(_size_of(self.state, 0) - lent)
        after = self._item(before.name, self.state, {}) if self.changed else before
        self._require_room(after.size_bytes)
        return AppState(after.piece, after.size_bytes)

    def _prepare(self, names: list[bytes]) -> None:
        if names[0] == b"state" and names[1:]:
            self._lend(names[1])
        elif names[:2] == [b"app", b"instance"] and b"instance" not in self.app.entries:
            self._place(b"app/instance", LinkInode(b"../state"), fixed=True)  # Flask keeps databases there
        else:
            super()._prepare(names)

    def _lend(self, name: bytes) -> None:
        """Make an entry of `/app` visible in `/state`. Unknown names are not cached, as that memory is not charged."""
        if name in self._lent:
            return
        if name in self.state.entries:
            if name in self.state.items:
                self._lent[name] = None
        elif (item := self.app.items.get(name)) is not None:
            self._lent[name] = item
            self._enter(self.state, name, self._reader.inode(item, fixed=False), self._meter.started_ns)

    def _item(self, name: str, inode: Inode, saved: dict[PieceFile, Digest]) -> FolderItem:
        """Store an inode. `saved` ensures that a hard-linked file, which the guest paid for once, is stored once."""
        if isinstance(inode, PieceFile):
            if inode not in saved:
                saved[inode] = inode.saved()
            return FolderItem(name, False, inode.size, saved[inode])
        if isinstance(inode, PieceFolder) and not inode.is_read:
            return FolderItem(name, True, inode.item.size_bytes, inode.item.piece)
        assert isinstance(inode, FolderInode)
        items = [self._item(inner.decode(), entry, saved) for inner, entry in kept_entries(inode)]
        if inode is self.state:
            items = [item for item in items if item != self._lent.get(item.name.encode())]
        try:
            piece, size_bytes = put_listing(self._reader.pieces, items)
        except TooLarge:
            raise too_wide() from None
        return FolderItem(name, True, size_bytes, piece)


def kept_entries(folder: FolderInode) -> list[tuple[bytes, Inode]]:
    """Return the entries to save, without SQLite's lock directories, which would leave a database locked forever."""
    return [
        (name, inode)
        for name, inode in folder.entries.items()
        if not (
            type(inode) is FolderInode
            and not inode.entries
            and name.endswith(_LOCK)
            and isinstance(folder.entries.get(name.removesuffix(_LOCK)), FileInode)
        )
    ]


def _size_of(inode: Inode, depth: int) -> int:
    if not isinstance(inode, FolderInode):
        return inode.size
    if isinstance(inode, PieceFolder) and not inode.is_read:
        return inode.item.size_bytes
    require_shape(inode, depth)
    return sum(ITEM_BYTES + _size_of(inner, depth + 1) for _, inner in kept_entries(inode))


def require_shape(folder: FolderInode, depth: int) -> None:
    if depth > PATH_DEPTH_MAX:
        raise GuestStopped(RunStatus.DISK_LIMIT, f"/state would be more than {PATH_DEPTH_MAX} folders deep")
    if len(folder.entries) > FILES_MAX:
        raise too_wide()


def too_wide() -> GuestStopped:
    reason = f"a folder of /state would have more than {FILES_MAX:,} names, or 2 MiB of them; use several folders"
    return GuestStopped(RunStatus.DISK_LIMIT, reason)


def _sent(kind: str, folder: FolderInode) -> tuple[tuple[str, bytes], ...]:
    if len(folder.entries) > SENT_MAX:
        raise GuestStopped(RunStatus.FILE_LIMIT, f"the app wrote more than {SENT_MAX} files into /out/{kind}")
    sent = []
    for name, file in sorted(folder.entries.items()):
        if not isinstance(file, FileInode) or not _SENT_NAME.fullmatch(name) or file.size > SENT_BYTES_MAX:
            reason = f"/out/{kind} takes files of up to {SENT_BYTES_MAX:,} bytes, named with letters, digits and ._-"
            raise GuestStopped(RunStatus.FILE_LIMIT, reason)
        sent.append((name.decode(), file.read(0, file.size)))
    return tuple(sent)
