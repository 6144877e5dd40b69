"""The WASI calls that take a path. A path is relative to an open directory, and cannot escape from it."""

from __future__ import annotations

from quorate.execute.wasm.wasi.abi import DESCRIPTOR_FLAGS, CallRefused, Errno, Right
from quorate.execute.wasm.wasi.descriptors import OPEN_MAX, OpenFile
from quorate.execute.wasm.wasi.inodes import FileInode, FolderInode, Inode, LinkInode
from quorate.execute.wasm.wasi.session import WasiSession
from quorate.execute.wasm.wasi.tree import PathEnd

PATH_BYTES_MAX = 4_096
FOLLOW = 1  # the lookup flag for following a symbolic link at the end of a path
CREATE, ONLY_FOLDER, EXCLUSIVE, TRUNCATE = 1, 2, 4, 8


def path_open(session: WasiSession, *operands: int) -> None:
    """Open a file. As in POSIX, only the requested read and write rights matter, because libraries differ in which
    others they request. Rights that the guest has removed from the directory's inheritable set are never granted."""
    number, lookup, path_at, size, how, wanted, _, flags, opened_at = operands
    needed = Right.OPEN | (Right.CREATE_FILE if how & CREATE else 0) | (Right.PATH_SET_SIZE if how & TRUNCATE else 0)
    must_be_new = how & CREATE and how & EXCLUSIVE
    end = _find(session, number, needed, path_at, size, None if must_be_new else lookup)
    if how & CREATE and how & ONLY_FOLDER:
        raise CallRefused(Errno.INVAL)
    if len(session.descriptors) >= OPEN_MAX:
        session.hint = f"the program wanted more than {OPEN_MAX:,} open files; close each file after its use"
        raise CallRefused(Errno.MFILE)
    session.read(opened_at, 4)
    creates = must_be_new or (how & CREATE and end.inode is None)
    inode = session.tree.add(end, FileInode()) if creates else end.existing()
    _prepare(session, inode, how, writes=bool(wanted & Right.WRITE or how & TRUNCATE))
    inherited = session.descriptors.get(number).inherited
    unwanted = (0 if wanted & Right.READ else Right.READ) | (0 if wanted & Right.WRITE else Right.TO_CHANGE)
    opened = OpenFile(inode, inherited & ~unwanted, inherited, flags & DESCRIPTOR_FLAGS)
    session.write_number(opened_at, session.descriptors.add(opened))


def _prepare(session: WasiSession, inode: Inode, how: int, writes: bool) -> None:
    """Check that `inode` can be opened with these flags, and truncate it if requested."""
    if isinstance(inode, FolderInode):
        if writes or how & CREATE:
            raise CallRefused(Errno.ISDIR)
    elif how & ONLY_FOLDER:
        raise CallRefused(Errno.NOTDIR)
    elif isinstance(inode, LinkInode):
        raise CallRefused(Errno.LOOP)
    elif isinstance(inode, FileInode) and writes:
        inode.require_changeable()
        session.tree.changed = True
        if how & TRUNCATE:
            inode.resize(session.meter, 0)


def path_filestat_get(session: WasiSession, number: int, lookup: int, path_at: int, size: int, stat_at: int) -> None:
    session.write(stat_at, _find(session, number, Right.PATH_STAT, path_at, size, lookup).existing().stat())


def path_filestat_set_times(session: WasiSession, *operands: int) -> None:
    number, lookup, path_at, size, accessed_ns, modified_ns, flags = operands
    inode = _find(session, number, Right.PATH_SET_TIMES, path_at, size, lookup).existing()
    inode.set_times(accessed_ns, modified_ns, flags, session.meter.civil_ns)


def path_create_directory(session: WasiSession, number: int, path_at: int, size: int) -> None:
    session.tree.add(_find(session, number, Right.CREATE_FOLDER, path_at, size), FolderInode())


def path_remove_directory(session: WasiSession, number: int, path_at: int, size: int) -> None:
    end = _find(session, number, Right.REMOVE_FOLDER, path_at, size)
    if not isinstance(end.existing(), FolderInode):
        raise CallRefused(Errno.NOTDIR)
    session.tree.remove(end)


def path_unlink_file(session: WasiSession, number: int, path_at: int, size: int) -> None:
    end = _find(session, number, Right.UNLINK, path_at, size)
    if isinstance(end.existing(), FolderInode):
        raise CallRefused(Errno.ISDIR)
    session.tree.remove(end)


def path_rename(session: WasiSession, *operands: int) -> None:
    old_number, old_at, old_size, new_number, new_at, new_size = operands
    old = _find(session, old_number, Right.RENAME_SOURCE, old_at, old_size)
    session.tree.move(old, _find(session, new_number, Right.RENAME_TARGET, new_at, new_size))


def path_link(session: WasiSession, *operands: int) -> None:
    old_number, lookup, old_at, old_size, new_number, new_at, new_size = operands
    inode = _find(session, old_number, Right.LINK_SOURCE, old_at, old_size, lookup).existing()
    new = _find(session, new_number, Right.LINK_TARGET, new_at, new_size)
    if isinstance(inode, FolderInode):
        raise CallRefused(Errno.PERM)
    inode.require_changeable()
    session.tree.add(new, inode)


def path_symlink(session: WasiSession, target_at: int, target_size: int, number: int, path_at: int, size: int) -> None:
    target = _path(session, target_at, target_size)
    if not target or target.startswith(b"/"):
        raise CallRefused(Errno.PERM if target else Errno.NOENT)
    link = session.tree.add(_find(session, number, Right.SYMLINK, path_at, size), LinkInode(target))
    link.hold(session.meter, link.size)


def path_readlink(session: WasiSession, *operands: int) -> None:
    number, path_at, size, buffer_at, room, used_at = operands
    link = _find(session, number, Right.READ_LINK, path_at, size, 0).existing()
    if not isinstance(link, LinkInode):
        raise CallRefused(Errno.INVAL)
    session.write(buffer_at, link.target[:room])
    session.write_number(used_at, min(link.size, room))


def _find(
    session: WasiSession, number: int, rights: int, path_at: int, size: int, lookup: int | None = None
) -> PathEnd:
    """Resolve a guest's path. If `lookup` is None, a final symlink is never followed, even before a slash. If the job
    is about to be stopped (`has_notice`), first create the file that tells the guest so."""
    folder, path = session.descriptors.get(number).folder(rights), _path(session, path_at, size)
    if session.taker is not None and session.taker.has_notice():
        session.tree.show_notice()
    return session.tree.find(folder, path, lookup is not None and bool(lookup & FOLLOW or path.endswith(b"/")))


def _path(session: WasiSession, path_at: int, size: int) -> bytes:
    if size > PATH_BYTES_MAX:
        raise CallRefused(Errno.NAMETOOLONG)
    session.meter.pay(size)
    path = session.read(path_at, size)
    if b"\0" in path:
        raise CallRefused(Errno.INVAL)
    try:
        path.decode()
    except UnicodeDecodeError:
        raise CallRefused(Errno.ILSEQ) from None
    return path
