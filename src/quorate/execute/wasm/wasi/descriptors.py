"""The table of a guest's open file descriptors."""

from __future__ import annotations

import heapq
from collections.abc import Iterator, Sequence

from quorate.execute.wasm.wasi.abi import APPEND, STDERR, STDIN, STDOUT, CallRefused, Errno, Right
from quorate.execute.wasm.wasi.inodes import FileInode, FolderInode, Inode, StreamInode
from quorate.execute.wasm.wasi.meter import FuelMeter
from quorate.execute.wasm.wasi.streams import STREAM_RIGHTS

OPEN_MAX = 1_024


class OpenFile:
    """An open descriptor. `inherited` limits the rights of files that are opened through a directory. `listing` is a
    copy of a directory's entries from when listing began, so the guest misses none if it removes some meanwhile."""

    offset = listing_bytes = 0
    listing: Sequence[bytes] = ()
    preopened_as = b""  # the name of a directory that is already open when the guest starts

    def __init__(self, inode: Inode, rights: int, inherited: int, flags: int) -> None:
        self.inode = inode
        self.rights = rights & inode.rights
        self.inherited = inherited
        self.flags = flags
        inode.opened += 1

    def require(self, rights: int) -> None:
        if missing := rights & ~self.rights:
            if missing & (Right.READ | Right.WRITE):
                raise CallRefused(Errno.ISDIR if isinstance(self.inode, FolderInode) else Errno.BADF)
            raise CallRefused(Errno.NOTCAPABLE)

    def file(self, rights: int) -> FileInode:
        if not isinstance(self.inode, FileInode):
            raise CallRefused(Errno.ISDIR if isinstance(self.inode, FolderInode) else Errno.SPIPE)
        self.require(rights)
        return self.inode

    def folder(self, rights: int) -> FolderInode:
        if not isinstance(self.inode, FolderInode):
            raise CallRefused(Errno.NOTDIR)
        self.require(rights)
        return self.inode


class OpenFiles:
    """The open descriptors, initially the standard streams and the root. A new one gets the lowest free number."""

    def __init__(self, meter: FuelMeter, root: FolderInode) -> None:
        self._meter = meter
        self._free: list[int] = []
        self._open = {
            stream: OpenFile(StreamInode(stream, STREAM_RIGHTS[stream]), Right.ALL, 0, flags)
            for stream, flags in ((STDIN, 0), (STDOUT, APPEND), (STDERR, APPEND))
        }
        self.preopen(root, b"/")

    def __len__(self) -> int:
        return len(self._open)

    def __iter__(self) -> Iterator[OpenFile]:
        return iter(self._open.values())

    def get(self, number: int, rights: int = 0) -> OpenFile:
        opened = self._open.get(number)
        if opened is None:
            raise CallRefused(Errno.BADF)
        if rights:
            opened.require(rights)
        return opened

    def add(self, opened: OpenFile) -> int:
        number = heapq.heappop(self._free) if self._free else len(self._open)
        self._open[number] = opened
        return number

    def preopen(self, folder: Inode, name: bytes) -> None:
        opened = OpenFile(folder, Right.ALL, Right.ALL, 0)
        opened.preopened_as = name
        self.add(opened)

    def close(self, number: int) -> None:
        opened = self.get(number)
        del self._open[number]
        heapq.heappush(self._free, number)
        self._meter.hold(-opened.listing_bytes)
        opened.inode.opened -= 1
        opened.inode.free_if_unused(self._meter)

    def renumber(self, old: int, new: int) -> None:
        self._open[old], self._open[new] = self.get(new), self.get(old)
        if old != new:
            self.close(old)

    def forget(self) -> None:
        self._open.clear()
