"""A real directory in which an untrusted app writes, and which is read and rewritten from outside the jail.

Entries are opened relative to a descriptor, never via a link. Only changes are read; files are patched in place.
"""

from __future__ import annotations

import contextlib
import os
import stat
from collections.abc import Collection, Iterator
from pathlib import Path

from quorate.crypto.digests import blob_digest
from quorate.errors import MalformedBytes, WorldError
from quorate.hosting.merkle_dag import (
    DATA,
    DATA_BYTES,
    Branch,
    HeldPieces,
    Pieces,
    build_item_branch,
    list_children,
    read_file,
)
from quorate.model.runs.workspace import PATH_DEPTH_MAX
from quorate.model.units import Digest
from quorate.products.services.runtime.native.folder_watches import (
    CLOSED,
    MODIFIED,
    TOUCHED,
    FileRecord,
    FolderRecord,
    FolderWatches,
    RefusedEntry,
)
from quorate.products.services.runtime.native.state_layers import (
    SIDE_FILES,
    WAL_INDEX,
    Layers,
    StateDraft,
    WantedFile,
    merge_layers,
    put_blocks,
)

DATA_MODE = 0o755
"""The mode of data files. A state records no modes, and any file may be a script."""
CODE_MODE = 0o555
SQLITE_HEAD = b"SQLite format 3\0"
_SAFELY = os.O_NOFOLLOW | os.O_NONBLOCK | os.O_CLOEXEC


@contextlib.contextmanager
def _open_entry(folder: int, name: str, flags: int) -> Iterator[int]:
    """Yield the descriptor of a directory or a regular file in the open directory `folder`."""
    descriptor = os.open(name, flags | _SAFELY, DATA_MODE, dir_fd=folder)
    try:
        if not flags & os.O_DIRECTORY and not stat.S_ISREG(os.fstat(descriptor).st_mode):
            raise WorldError("a file of the app was replaced while no request ran")
        yield descriptor
    finally:
        os.close(descriptor)


class LiveFolder:
    """A tracked directory. Call `move` before the program runs, and `scan` once its processes are dead. `held` has the
    inodes that stay open in the template, the process that has imported the app and forks for each call. If
    `is_spoiled`, `move` cannot restore the directory, so the jail must be dropped."""

    def __init__(self, path: Path, watches: FolderWatches, room_bytes: int, ignored: Collection[str] = ()) -> None:
        """Track the empty directory `path`. One scan reads at most `room_bytes`, and skips the `ignored` names."""
        self.held: Collection[int] = ()
        self.is_spoiled = False
        self._watches = watches
        self._room_bytes = room_bytes
        self._left_bytes = 0
        self._ignored = ignored
        self._with_side_files: set[FolderRecord] = set()
        self._top = os.open(path, os.O_DIRECTORY | _SAFELY)
        self.root = FolderRecord(None, "", 0)
        self.root.is_unknown = False
        watches.add(self.root, self._top)

    def find(self, path: str) -> FileRecord | FolderRecord | RefusedEntry | None:
        """Return the record at a relative path, or None."""
        entry: FileRecord | FolderRecord | RefusedEntry | None = self.root
        for name in path.split("/"):
            entry = entry.entries.get(name) if isinstance(entry, FolderRecord) else None
        return entry

    def suspect(self, path: str) -> None:
        """Make the next scan read this file, which may have changed without an inotify event."""
        above, _, name = path.rpartition("/")
        if isinstance(folder := self.find(above) if above else self.root, FolderRecord):
            folder.note(name, MODIFIED)

    def release_files(self) -> None:
        """Record that no file is held open any more, so that the next `move` removes SQLite's journal and WAL files."""
        self.held = ()
        for folder in self._with_side_files:
            folder.forget_source()
        self._with_side_files.clear()

    def scan(self) -> None:
        """Update the records from the inotify events that were collected."""
        self._left_bytes = self._room_bytes
        if self.root.notices:
            self._scan_folder(self.root, self._top)

    def move(self, pieces: Pieces, layers: Layers) -> None:
        """Make the content match `layers`: a release's files under a state. Raises MalformedBytes, or OSError if space
        runs out."""
        if self.root.source != layers:
            self._move_folder(pieces, self.root, self._top, layers)

    def read(self, path: str, size_bytes: int) -> bytes:
        """Return the beginning of a file that the last scan has found."""
        with self._open_path(path) as file:
            return os.pread(file, size_bytes, 0)

    def save(self, draft: StateDraft, pieces: Pieces) -> None:
        """Store all new chunks of a state that was drafted after the last scan."""
        for path, record in draft.unsaved.items():
            with self._open_path(path) as file:
                saved = [pieces.put(DATA + os.pread(file, DATA_BYTES, at * DATA_BYTES)) for at in record.unsaved]
            if saved != [record.blocks[at] for at in record.unsaved]:
                raise WorldError("a file of the app changed while no request ran")
        for piece in draft.made.values():
            pieces.put(piece)

    @contextlib.contextmanager
    def _open_path(self, path: str) -> Iterator[int]:
        *folders, name = path.split("/")
        with contextlib.ExitStack() as opened:
            folder = self._top
            for step in folders:
                folder = opened.enter_context(_open_entry(folder, step, os.O_DIRECTORY))
            yield opened.enter_context(_open_entry(folder, name, os.O_RDONLY))

    def _scan_folder(self, folder: FolderRecord, descriptor: int) -> None:
        notices = folder.notices
        folder.notices = {}
        if folder.is_unknown:
            notices |= dict.fromkeys(("", *folder.entries, *os.listdir(descriptor)), MODIFIED)
            folder.is_unknown = False
        if notices.pop("", 0):
            folder.mode = TOUCHED
            folder.forget_source()
        for name in sorted(notices):
            if folder is self.root and name in self._ignored:
                continue
            before = folder.entries.get(name)
            entry = self._scan_entry(folder, descriptor, name, notices[name])
            if entry is None:
                folder.entries.pop(name, None)
            else:
                folder.entries[name] = entry
            if entry is not before:
                folder.forget_source()

    def _scan_entry(
        self, folder: FolderRecord, descriptor: int, name: str, kinds: int
    ) -> FileRecord | FolderRecord | RefusedEntry | None:
        """Return the current record of a name. It is the same object as before if the entry is untouched."""
        before = folder.entries.get(name)
        if kinds == CLOSED and isinstance(before, FileRecord) and before.is_database:
            return before  # SQLite opens a database for writing even to read it, and never writes through a mapping
        try:
            status = os.stat(name, dir_fd=descriptor, follow_symlinks=False)
        except FileNotFoundError:
            return None
        is_folder = stat.S_ISDIR(status.st_mode)
        if refused := self._refuse_entry(folder, name, status):
            self.is_spoiled |= is_folder or status.st_nlink > 1
            return refused
        if not is_folder:
            self._left_bytes -= status.st_size
            with _open_entry(descriptor, name, os.O_RDONLY) as file:
                return _hash_file(file, status, before.blocks if isinstance(before, FileRecord) else ())
        with _open_entry(descriptor, name, os.O_DIRECTORY) as inner:
            if not (isinstance(before, FolderRecord) and before.inode == status.st_ino):
                before = FolderRecord(folder, name, status.st_ino)
                self._watches.add(before, inner)
            self._scan_folder(before, inner)
        return before

    def _refuse_entry(self, folder: FolderRecord, name: str, status: os.stat_result) -> RefusedEntry | None:
        if name.encode(errors="replace").decode() != name:
            return RefusedEntry("has a name that is not UTF-8")
        if stat.S_ISDIR(status.st_mode):
            is_deep = folder.depth >= PATH_DEPTH_MAX
            return RefusedEntry(f"is more than {PATH_DEPTH_MAX} folders deep", 507) if is_deep else None
        if not stat.S_ISREG(status.st_mode) or status.st_nlink > 1:
            return RefusedEntry("is a link, a pipe or a socket")
        return RefusedEntry("is too large", 507) if status.st_size > self._left_bytes else None

    def _move_folder(self, pieces: Pieces, folder: FolderRecord, descriptor: int, layers: Layers) -> None:
        if folder.depth > 2 * PATH_DEPTH_MAX:
            raise MalformedBytes("the directories of the service are nested too deeply", field="piece")
        wanted = merge_layers(pieces, layers)
        for name, entry in list(folder.entries.items()):
            target = wanted.get(name)
            is_held_side_file = isinstance(entry, FileRecord) and entry.inode in self.held and name.endswith(SIDE_FILES)
            if target is None and isinstance(entry, FileRecord) and is_held_side_file:
                folder.entries[name] = _blank_side_file(descriptor, name, entry)
                self._with_side_files.add(folder)
            elif not isinstance(entry, FolderRecord if isinstance(target, Layers) else FileRecord) or target is None:
                _remove_entry(descriptor, name, folder.entries.pop(name))
        for name, target in wanted.items():
            found = folder.entries.get(name)
            if isinstance(target, WantedFile):
                before = found if isinstance(found, FileRecord) else None
                folder.entries[name] = _write_file(pieces, descriptor, name, before, target)
            elif not (isinstance(found, FolderRecord) and found.source == target):
                self._move_inner(pieces, folder, descriptor, name, target)
        if folder.mode != (mode := CODE_MODE if layers.is_code else DATA_MODE):
            folder.mode = _reset_attributes(descriptor, mode)
        folder.source = layers

    def _move_inner(self, pieces: Pieces, folder: FolderRecord, descriptor: int, name: str, layers: Layers) -> None:
        record = folder.entries.get(name)
        if record is None:
            os.mkdir(name, dir_fd=descriptor)
        with _open_entry(descriptor, name, os.O_DIRECTORY) as inner:
            if not isinstance(record, FolderRecord):
                record = folder.entries[name] = FolderRecord(folder, name, os.fstat(inner).st_ino)
                record.is_unknown = False
                self._watches.add(record, inner)
            self._move_folder(pieces, record, inner, layers)


def _hash_file(file: int, status: os.stat_result, known_blocks: tuple[Digest, ...]) -> FileRecord:
    """Return the record of an open file. The chunks of `known_blocks` are stored already."""
    size_bytes = status.st_size
    blocks = []
    for at in range(0, size_bytes or 1, DATA_BYTES):
        data = os.pread(file, DATA_BYTES, at)
        if len(data) != min(DATA_BYTES, size_bytes - at):
            raise WorldError("a file of the app changed while no request ran")
        blocks.append(blob_digest(DATA + data))
    known = set(known_blocks)
    unsaved = tuple(at for at, block in enumerate(blocks) if block not in known)
    piece = put_blocks(HeldPieces(), blocks, size_bytes)
    return FileRecord(piece, size_bytes, tuple(blocks), status.st_ino, _is_database(file), unsaved=unsaved)


def _is_database(file: int) -> bool:
    return os.pread(file, len(SQLITE_HEAD), 0) == SQLITE_HEAD


def _list_blocks(pieces: Pieces, file: Branch) -> list[Branch]:
    if file.kind == DATA:
        return [file]
    return [block for child in list_children(pieces, file) for block in _list_blocks(pieces, child)]


def _write_file(pieces: Pieces, folder: int, name: str, before: FileRecord | None, wanted: WantedFile) -> FileRecord:
    """Give a file the wanted content by writing the blocks that differ, and return its record."""
    item = wanted.item
    mode = CODE_MODE if wanted.is_code else DATA_MODE
    if before is not None and (before.piece, before.mode) == (item.piece, mode):
        return before
    present = before.blocks if before else ()
    with _open_entry(folder, name, os.O_RDWR | os.O_CREAT) as file:
        if before is None or before.piece != item.piece:
            blocks = _list_blocks(pieces, build_item_branch(item))
            os.ftruncate(file, item.size_bytes)
            for at, block in enumerate(blocks):
                if present[at : at + 1] != (block.piece,):
                    write_at(file, b"".join(read_file(pieces, block)), at * DATA_BYTES)
            present = tuple(block.piece for block in blocks)
        _reset_attributes(file, mode)
        return FileRecord(item.piece, item.size_bytes, present, os.fstat(file).st_ino, _is_database(file), mode)


def write_at(file: int, data: bytes, offset: int) -> None:
    rest = memoryview(data)
    while rest:
        rest = rest[os.pwrite(file, rest, offset + len(data) - len(rest)) :]


def _blank_side_file(folder: int, name: str, record: FileRecord) -> FileRecord:
    """Empty a journal, or fill the index of a WAL with zeros, from which SQLite concludes that it must rebuild it."""
    size_bytes = record.size_bytes if name.endswith(WAL_INDEX) else 0
    with _open_entry(folder, name, os.O_RDWR) as file:
        os.ftruncate(file, 0)
        os.ftruncate(file, size_bytes)
        _reset_attributes(file, DATA_MODE)
    return FileRecord(Digest(b""), size_bytes, (), record.inode, is_database=False, mode=DATA_MODE)


def _reset_attributes(descriptor: int, mode: int) -> int:
    """Reset the metadata that a state does not record; return `mode`. The determinism shim hides the new time."""
    with contextlib.suppress(OSError):  # older kernels have no extended attributes on tmpfs
        for attribute in os.listxattr(descriptor):
            os.removexattr(descriptor, attribute)
    os.fchmod(descriptor, mode)
    os.utime(descriptor)
    return mode


def _remove_entry(folder: int, name: str, entry: FileRecord | FolderRecord | RefusedEntry) -> None:
    if not isinstance(entry, FolderRecord):
        os.unlink(name, dir_fd=folder)
        return
    with _open_entry(folder, name, os.O_DIRECTORY) as inner:
        for inner_name, inner_entry in entry.entries.items():
            _remove_entry(inner, inner_name, inner_entry)
    os.rmdir(name, dir_fd=folder)
