"""The resources and functions of wasi:filesystem. Most methods only call the matching handler of WASI preview 1."""

from __future__ import annotations

import struct
from typing import Any

from quorate.execute.wasm.components.process import NS_PER_S, datetime_of
from quorate.execute.wasm.components.session import RESULT, ComponentSession, Resource
from quorate.execute.wasm.components.streams import InputStream, OutputStream, read_inode
from quorate.execute.wasm.components.values import Enum, Option, Variant
from quorate.execute.wasm.wasi import abi, files, inodes, paths
from quorate.execute.wasm.wasi.abi import U64_MAX, CallRefused, Errno, Right
from quorate.execute.wasm.wasi.descriptors import OpenFile
from quorate.execute.wasm.wasi.inodes import FolderInode, Inode, StreamInode

ERROR_CODES = {
    Errno.BADF: "bad-descriptor",
    Errno.EXIST: "exist",
    Errno.ILSEQ: "illegal-byte-sequence",
    Errno.INVAL: "invalid",
    Errno.ISDIR: "is-directory",
    Errno.LOOP: "loop",
    Errno.MFILE: "io",
    Errno.NAMETOOLONG: "name-too-long",
    Errno.NOENT: "no-entry",
    Errno.NOTDIR: "not-directory",
    Errno.NOTEMPTY: "not-empty",
    Errno.PERM: "not-permitted",
    Errno.ROFS: "read-only",
    Errno.SPIPE: "invalid-seek",
    Errno.NOTCAPABLE: "not-permitted",
}
_TYPES = {
    abi.TYPE_UNKNOWN: Enum("unknown"),
    abi.TYPE_FOLDER: Enum("directory"),
    abi.TYPE_FILE: Enum("regular-file"),
    abi.TYPE_LINK: Enum("symbolic-link"),
}
_OPEN_FLAGS = {
    "create": paths.CREATE,
    "directory": paths.ONLY_FOLDER,
    "exclusive": paths.EXCLUSIVE,
    "truncate": paths.TRUNCATE,
}
_TIME_FLAGS = {"no-change": 0, "timestamp": 1, "now": 2}
_NUMBER = struct.Struct("<I")
Flags = frozenset[str]


class Descriptor(Resource):
    """An open file or directory. `_file` is its number among the descriptors of preview 1."""

    name = "descriptor"

    def __init__(self, session: ComponentSession, file: int) -> None:
        super().__init__(session)
        self._file = file
        self._opened = session.descriptors.get(file)

    def drop(self) -> None:
        super().drop()
        files.fd_close(self.session, self._file)

    def read_via_stream(self, offset: int) -> InputStream:
        return InputStream(self.session, self._content(Right.READ), offset)

    def write_via_stream(self, offset: int) -> OutputStream:
        return OutputStream(self.session, self._content(Right.WRITE), offset)

    def append_via_stream(self) -> OutputStream:
        stream = self.write_via_stream(0)
        stream.appends = True
        return stream

    def read(self, size: int, offset: int) -> tuple[bytes, bool]:
        data = read_inode(self.session, self._opened.file(Right.READ), offset, size)
        return data, size > 0 and not data

    def write(self, data: bytes, offset: int) -> int:
        file = self._opened.file(Right.WRITE)
        if data:
            file.write(self.session.meter, offset, data)
        return len(data)

    def advise(self, offset: int, size: int, advice: str) -> None:
        self._opened.file(Right.ADVISE)

    def sync(self) -> None:
        """Do nothing, because files are in memory."""

    sync_data = sync

    def get_flags(self) -> Flags:
        rights = {"read": Right.READ | Right.LIST, "write": Right.WRITE, "mutate-directory": Right.CREATE_FILE}
        return frozenset(flag for flag, right in rights.items() if self._opened.rights & right)

    def get_type(self) -> Enum:
        return _TYPES[self._opened.inode.filetype]

    def set_size(self, size: int) -> None:
        if not self._opened.rights & Right.WRITE:
            raise CallRefused(Errno.INVAL)  # as POSIX says for ftruncate
        self._opened.file(Right.WRITE).resize(self.session.meter, size)

    def set_times(self, accessed: Variant, modified: Variant) -> None:
        files.fd_filestat_set_times(self.session, self._file, *_times(accessed, modified))

    def set_times_at(self, lookup: Flags, path: str, accessed: Variant, modified: Variant) -> None:
        paths.path_filestat_set_times(self.session, *self._looked_up(lookup, path), *_times(accessed, modified))

    def stat(self) -> dict[str, Any]:
        return _stat_record(self._opened.inode.stat())

    def stat_at(self, lookup: Flags, path: str) -> dict[str, Any]:
        paths.path_filestat_get(self.session, *self._looked_up(lookup, path), RESULT)
        return _stat_record(self.session.result)

    def metadata_hash(self) -> dict[str, int]:
        return _hash_record(self._opened.inode.stat())

    def metadata_hash_at(self, lookup: Flags, path: str) -> dict[str, int]:
        paths.path_filestat_get(self.session, *self._looked_up(lookup, path), RESULT)
        return _hash_record(self.session.result)

    def is_same_object(self, other: Descriptor) -> bool:
        return self._opened.inode is other._opened.inode

    def open_at(self, lookup: Flags, path: str, how: Flags, access: Flags) -> Descriptor:
        rights = Right.READ
        if "write" in access:
            rights = Right.WRITE | (Right.READ if "read" in access else 0)
        open_flags = sum(_OPEN_FLAGS[flag] for flag in how)
        paths.path_open(self.session, *self._looked_up(lookup, path), open_flags, rights, 0, 0, RESULT)
        return Descriptor(self.session, *_NUMBER.unpack(self.session.result))

    def read_directory(self) -> DirectoryEntries:
        return DirectoryEntries(self.session, self._opened.folder(Right.LIST))

    def create_directory_at(self, path: str) -> None:
        paths.path_create_directory(self.session, *self._at(path))

    def remove_directory_at(self, path: str) -> None:
        paths.path_remove_directory(self.session, *self._at(path))

    def unlink_file_at(self, path: str) -> None:
        paths.path_unlink_file(self.session, *self._at(path))

    def rename_at(self, old_path: str, directory: Descriptor, new_path: str) -> None:
        paths.path_rename(self.session, *self._at(old_path), *directory._at(new_path))

    def link_at(self, lookup: Flags, old_path: str, directory: Descriptor, new_path: str) -> None:
        paths.path_link(self.session, *self._looked_up(lookup, old_path), *directory._at(new_path))

    def symlink_at(self, target: str, path: str) -> None:
        paths.path_symlink(self.session, *self.session.pass_text(target), *self._at(path))

    def readlink_at(self, path: str) -> str:
        target_at, _ = self.session.pass_text("")
        paths.path_readlink(self.session, *self._at(path), target_at, paths.PATH_BYTES_MAX, RESULT)
        return self.session.read(target_at, paths.PATH_BYTES_MAX).decode()

    def _content(self, right: int) -> Inode:
        """Return the file or stream behind this descriptor, if it is open for `right`."""
        self._opened.require(right)
        inode = self._opened.inode
        return inode if isinstance(inode, StreamInode) else self._opened.file(right)

    def _at(self, path: str) -> tuple[int, int, int]:
        """Return the operands by which preview 1 names `path` in this directory."""
        return self._file, *self.session.pass_text(path)

    def _looked_up(self, lookup: Flags, path: str) -> tuple[int, int, int, int]:
        return self._file, paths.FOLLOW if lookup else 0, *self.session.pass_text(path)


class DirectoryEntries(Resource):
    """A listing. It has a descriptor of its own, because a guest may list one directory several times at once."""

    name = "directory-entry-stream"

    def __init__(self, session: ComponentSession, directory: FolderInode) -> None:
        super().__init__(session)
        opened = OpenFile(directory, Right.LIST, 0, 0)
        self._file = session.descriptors.add(opened)
        files.begin_listing(session, opened, directory)
        self._entries = iter(opened.listing[2:])  # WASI 0.2 leaves out `.` and `..`

    def drop(self) -> None:
        super().drop()
        self.session.descriptors.close(self._file)

    def read_directory_entry(self) -> Option:
        entry = next(self._entries, None)
        if entry is None:
            return Option()
        *_, filetype = files.ENTRY.unpack_from(entry)
        return Option({"type": _TYPES[filetype], "name": entry[files.ENTRY.size :].decode()})


def _times(accessed: Variant, modified: Variant) -> tuple[int, int, int]:
    """Return the two times and the flags with which preview 1 sets them."""
    flags = _TIME_FLAGS[accessed.case] | _TIME_FLAGS[modified.case] << 2
    return _time_ns(accessed.payload), _time_ns(modified.payload), flags


def _time_ns(datetime: dict[str, int] | None) -> int:
    time_ns = datetime["seconds"] * NS_PER_S + datetime["nanoseconds"] if datetime else 0
    if time_ns > U64_MAX:
        raise CallRefused(Errno.INVAL)
    return time_ns


def _stat_record(stat: bytes) -> dict[str, Any]:
    _, _, filetype, links, size, accessed_ns, modified_ns, changed_ns = inodes.STAT.unpack(stat)
    return {
        "type": _TYPES[filetype],
        "link-count": links,
        "size": size,
        "data-access-timestamp": Option(datetime_of(accessed_ns)),
        "data-modification-timestamp": Option(datetime_of(modified_ns)),
        "status-change-timestamp": Option(datetime_of(changed_ns)),
    }


def _hash_record(stat: bytes) -> dict[str, int]:
    """Return the identity of a file. Libraries take `lower` for its inode number, so a change must not affect it."""
    device, number, *_ = inodes.STAT.unpack(stat)
    return {"lower": number, "upper": device}


def _preopened_directories(session: ComponentSession) -> list[tuple[Descriptor, str]]:
    root = OpenFile(session.tree.root, Right.ALL, Right.ALL, 0)
    return [(Descriptor(session, session.descriptors.add(root)), "/")]


FUNCTIONS = {"filesystem/preopens#get-directories": _preopened_directories}
RESOURCES = (Descriptor, DirectoryEntries)
