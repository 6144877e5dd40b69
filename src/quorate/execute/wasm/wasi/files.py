"""The WASI calls that work on an open file, directory or stream. An operand named `X_at` is the guest's address of
X."""

from __future__ import annotations

import struct

from quorate.execute.wasm.wasi.abi import APPEND, DESCRIPTOR_FLAGS, U32_MAX, CallRefused, Errno, Right
from quorate.execute.wasm.wasi.checkpoints import hand_out_save
from quorate.execute.wasm.wasi.descriptors import OpenFile
from quorate.execute.wasm.wasi.inodes import FileInode, FolderInode, StreamInode
from quorate.execute.wasm.wasi.meter import NAME_FUEL, VECTOR_FUEL
from quorate.execute.wasm.wasi.session import WasiSession

VECTORS_MAX = 1_024
OFFSET_MAX = 2**63 - 1
_ADVICE_MAX = 5  # the highest valid `advice` of fd_advise
_LISTED_BYTES = 96
"""The memory charged for one entry of a directory listing, in addition to its name."""
_VECTOR = struct.Struct("<II")  # WASI's iovec: address and length
_STATE = struct.Struct("<BxH4xQQ")  # WASI's fdstat
ENTRY = struct.Struct("<QQIB3x")  # WASI's dirent


def fd_read(session: WasiSession, number: int, vectors_at: int, count: int, size_at: int) -> None:
    opened = session.descriptors.get(number, Right.READ)
    source = opened.inode if isinstance(opened.inode, StreamInode) else opened.file(0)
    size = _scatter(session, source, opened.offset, _buffers(session, vectors_at, count))
    opened.offset += size
    session.write_number(size_at, size)


def fd_pread(session: WasiSession, number: int, vectors_at: int, count: int, offset: int, size_at: int) -> None:
    file = session.descriptors.get(number).file(Right.READ | Right.SEEK)
    session.write_number(size_at, _scatter(session, file, offset, _buffers(session, vectors_at, count)))


def fd_write(session: WasiSession, number: int, vectors_at: int, count: int, size_at: int) -> None:
    opened = session.descriptors.get(number, Right.WRITE)
    target = opened.inode if isinstance(opened.inode, StreamInode) else opened.file(0)
    offset = target.size if opened.flags & APPEND else opened.offset
    size = _gather(session, target, offset, _buffers(session, vectors_at, count))
    if size:
        opened.offset = offset + size
    session.write_number(size_at, size)


def fd_pwrite(session: WasiSession, number: int, vectors_at: int, count: int, offset: int, size_at: int) -> None:
    file = session.descriptors.get(number).file(Right.WRITE | Right.SEEK)
    session.write_number(size_at, _gather(session, file, offset, _buffers(session, vectors_at, count)))


def fd_seek(session: WasiSession, number: int, distance: int, whence: int, offset_at: int) -> None:
    opened = session.descriptors.get(number)
    origins = (0, opened.offset, opened.file(Right.SEEK).size)
    distance -= 2**64 if distance > OFFSET_MAX else 0
    if whence >= len(origins) or not 0 <= origins[whence] + distance <= OFFSET_MAX:
        raise CallRefused(Errno.INVAL)
    opened.offset = origins[whence] + distance
    session.write_number(offset_at, opened.offset, 8)


def fd_tell(session: WasiSession, number: int, offset_at: int) -> None:
    opened = session.descriptors.get(number)
    opened.file(Right.TELL)
    session.write_number(offset_at, opened.offset, 8)


def fd_close(session: WasiSession, number: int) -> None:
    """Close a descriptor. In a job that can be resumed, closing a writable `/resume` offers a save to `taker`."""
    opened = session.descriptors.get(number)
    session.descriptors.close(number)
    if session.taker and opened.inode is session.tree.resume and opened.rights & Right.WRITE:
        hand_out_save(session.taker, session.task, session.tree, session.streams, session.meter.fuel_used)


def fd_renumber(session: WasiSession, old: int, new: int) -> None:
    session.descriptors.renumber(old, new)


def fd_sync(session: WasiSession, number: int) -> None:
    session.descriptors.get(number, Right.SYNC)


def fd_datasync(session: WasiSession, number: int) -> None:
    session.descriptors.get(number, Right.DATASYNC)


def fd_advise(session: WasiSession, number: int, offset: int, size: int, advice: int) -> None:
    session.descriptors.get(number).file(Right.ADVISE)
    if advice > _ADVICE_MAX:
        raise CallRefused(Errno.INVAL)


def fd_allocate(session: WasiSession, number: int, offset: int, size: int) -> None:
    file = session.descriptors.get(number).file(Right.ALLOCATE)
    file.resize(session.meter, max(file.size, offset + size))


def fd_fdstat_get(session: WasiSession, number: int, state_at: int) -> None:
    opened = session.descriptors.get(number)
    session.write(state_at, _STATE.pack(opened.inode.filetype, opened.flags, opened.rights, opened.inherited))


def fd_fdstat_set_flags(session: WasiSession, number: int, flags: int) -> None:
    session.descriptors.get(number, Right.SET_FLAGS).flags = flags & DESCRIPTOR_FLAGS


def fd_fdstat_set_rights(session: WasiSession, number: int, rights: int, inherited: int) -> None:
    opened = session.descriptors.get(number)
    if rights & ~opened.rights or inherited & ~opened.inherited:
        raise CallRefused(Errno.NOTCAPABLE)
    opened.rights, opened.inherited = rights, inherited


def fd_filestat_get(session: WasiSession, number: int, stat_at: int) -> None:
    session.write(stat_at, session.descriptors.get(number, Right.STAT).inode.stat())


def fd_filestat_set_size(session: WasiSession, number: int, size: int) -> None:
    if session.on_signal and session.on_signal(session, size):
        return
    session.descriptors.get(number).file(Right.SET_SIZE).resize(session.meter, size)


def fd_filestat_set_times(session: WasiSession, number: int, accessed_ns: int, modified_ns: int, flags: int) -> None:
    inode = session.descriptors.get(number, Right.SET_TIMES).inode
    inode.set_times(accessed_ns, modified_ns, flags, session.meter.civil_ns)


def fd_prestat_get(session: WasiSession, number: int, stat_at: int) -> None:
    """Describe a preopened directory, even if the job has not granted file access. `path_open` reports that later."""
    session.write(stat_at, _VECTOR.pack(0, len(_preopened_as(session, number))))


def fd_prestat_dir_name(session: WasiSession, number: int, name_at: int, size: int) -> None:
    name = _preopened_as(session, number)
    if size < len(name):
        raise CallRefused(Errno.NAMETOOLONG)
    session.write(name_at, name)


def fd_readdir(session: WasiSession, number: int, buffer_at: int, size: int, cookie: int, used_at: int) -> None:
    opened = session.descriptors.get(number)
    folder = opened.folder(Right.LIST)
    if not cookie or not opened.listing:
        begin_listing(session, opened, folder)
    used = 0
    while cookie < len(opened.listing) and used < size:
        session.meter.pay(NAME_FUEL)
        entry = opened.listing[cookie][: size - used]
        session.write(buffer_at + used, entry)
        cookie, used = cookie + 1, used + len(entry)
    session.write_number(used_at, used)


def begin_listing(session: WasiSession, opened: OpenFile, folder: FolderInode) -> None:
    entries = [(b".", folder), (b"..", folder.parent), *session.tree.listed(folder)]
    size = sum(_LISTED_BYTES + len(name) for name, _ in entries)
    session.meter.pay(NAME_FUEL * len(entries))
    session.meter.hold(size - opened.listing_bytes)
    opened.listing_bytes = size
    opened.listing = [
        ENTRY.pack(following, inode.number, len(name), inode.filetype) + name
        for following, (name, inode) in enumerate(entries, 1)
    ]


def _preopened_as(session: WasiSession, number: int) -> bytes:
    name = session.descriptors.get(number).preopened_as
    if not name:
        raise CallRefused(Errno.BADF)
    return name


def _buffers(session: WasiSession, vectors_at: int, count: int) -> list[tuple[int, int]]:
    """Read the (pointer, size) pairs of a scatter or gather list."""
    if count > VECTORS_MAX:
        raise CallRefused(Errno.INVAL)
    session.meter.pay(VECTOR_FUEL * count)
    buffers = list(_VECTOR.iter_unpack(session.read(vectors_at, _VECTOR.size * count)))
    if count > 1 and sum(size for _, size in buffers) > U32_MAX:
        raise CallRefused(Errno.INVAL)
    return buffers


def _scatter(session: WasiSession, source: FileInode | StreamInode, offset: int, buffers: list[tuple[int, int]]) -> int:
    total = 0
    for buffer in buffers:
        for pointer, size in session.pieces(*buffer):
            if isinstance(source, FileInode):
                data = source.read(offset + total, size)
            else:
                data = session.streams.read(source.stream, size)
            session.meter.pay(len(data))
            session.write(pointer, data)
            total += len(data)
            if len(data) < size:
                return total
    return total


def _gather(session: WasiSession, target: FileInode | StreamInode, offset: int, buffers: list[tuple[int, int]]) -> int:
    total = 0
    for buffer in buffers:
        session.meter.pay(buffer[1])
        for pointer, size in session.pieces(*buffer):
            if isinstance(target, FileInode):
                target.write(session.meter, offset + total, session.read(pointer, size))
            else:
                session.streams.write(target.stream, session.read(pointer, size))
            total += size
    return total
