"""The inodes of a guest's file system: files, directories, symbolic links and streams."""

from __future__ import annotations

import struct
import weakref

from quorate.execute.wasm.wasi import abi
from quorate.execute.wasm.wasi.abi import CallRefused, Errno, Right
from quorate.execute.wasm.wasi.file_content import Content
from quorate.execute.wasm.wasi.meter import FIXED_DATE_NS, PIECE_BYTES, FuelMeter

STAT = struct.Struct("<8Q")
_ACCESSED, _ACCESSED_NOW, _MODIFIED, _MODIFIED_NOW = 1, 2, 4, 8


class Inode:
    """An inode. `names` and `opened` count its directory entries and descriptors. `held_bytes` counts towards the
    memory limit until both are 0. The guest cannot change, move or remove a `fixed` inode."""

    filetype = abi.TYPE_UNKNOWN
    rights = Right.OF_STREAM
    number = names = opened = held_bytes = size = 0
    accessed_ns = modified_ns = FIXED_DATE_NS
    fixed = False

    def stat(self) -> bytes:
        dates = (self.accessed_ns, self.modified_ns, self.modified_ns)
        return STAT.pack(1, self.number, self.filetype, self.names, self.size, *dates)

    def require_changeable(self) -> None:
        if self.fixed:
            raise CallRefused(Errno.ROFS)

    def set_times(self, accessed_ns: int, modified_ns: int, flags: int, now_ns: int) -> None:
        accessed, modified = _ACCESSED | _ACCESSED_NOW, _MODIFIED | _MODIFIED_NOW
        if flags > accessed | modified or flags & accessed == accessed or flags & modified == modified:
            raise CallRefused(Errno.INVAL)
        self.require_changeable()
        if flags & accessed:
            self.accessed_ns = accessed_ns if flags & _ACCESSED else now_ns
        if flags & modified:
            self.modified_ns = modified_ns if flags & _MODIFIED else now_ns

    def hold(self, meter: FuelMeter, size: int) -> None:
        meter.hold(size - self.held_bytes)
        self.held_bytes = size

    def free_if_unused(self, meter: FuelMeter) -> None:
        if not self.names and not self.opened:
            self.hold(meter, 0)


class StreamInode(Inode):
    """A standard stream or a device. Its type is reported as unknown: libc would flush a terminal after each line."""

    fixed = True

    def __init__(self, stream: int, rights: int) -> None:
        self.stream, self.rights = stream, rights


class LinkInode(Inode):
    filetype = abi.TYPE_LINK

    def __init__(self, target: bytes) -> None:
        self.target = target
        self.size = len(target)


class FolderInode(Inode):
    filetype = abi.TYPE_FOLDER
    rights = Right.OF_FOLDER

    def __init__(self) -> None:
        self.entries: dict[bytes, Inode] = {}
        self.removals = 0
        # A strong reference would form a cycle, and keep a run's files alive until the next garbage collection.
        self._parent = weakref.ref(self)

    @property
    def parent(self) -> FolderInode:
        """The parent directory. The root and a removed directory are their own parents."""
        return self._parent() or self

    @parent.setter
    def parent(self, folder: FolderInode) -> None:
        self._parent = weakref.ref(folder)


class FileInode(Inode):
    """A file. It is read from `original` until the guest changes it, and then from a copy that counts as memory."""

    filetype = abi.TYPE_FILE
    rights = Right.OF_FILE

    def __init__(self, original: Content | None = None) -> None:
        self.original = original
        self.size = 0 if original is None else original.size
        self._data = bytearray()

    def read(self, offset: int, size: int) -> bytes:
        size = min(size, self.size - offset)
        if size <= 0:
            return b""
        if self.original is not None:
            return self.original.read(offset, size)
        return bytes(memoryview(self._data)[offset : offset + size])

    def write(self, meter: FuelMeter, offset: int, data: bytes) -> None:
        self.resize(meter, max(self.size, offset + len(data)))
        self._data[offset : offset + len(data)] = data

    def resize(self, meter: FuelMeter, size: int) -> None:
        """Truncate the file, or extend it with zeros. A hole costs as much as written bytes."""
        # A bytearray releases memory only when it shrinks below half of its size.
        if not self.held_bytes // 2 <= size <= self.held_bytes:
            self.hold(meter, size)
        meter.pay(max(0, size - len(self._data)))
        del self._data[size:]
        while missing := min(size - len(self._data), PIECE_BYTES):
            self._data += self.read(len(self._data), missing) or bytes(missing)
        self.original, self.size, self.modified_ns = None, size, meter.civil_ns
