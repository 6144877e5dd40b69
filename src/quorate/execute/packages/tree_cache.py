"""A cache that detects when its unpacked trees have lost files, for example to a cleaner that deletes old files.

Deleting a file updates its directory's ctime. A cleaner can restore the other timestamps, as systemd-tmpfiles does, but
not the ctime. Each entry therefore has an inventory of its directories, and a check usually needs one stat(2) for each
directory and none for files. Contents are not compared.
"""

from __future__ import annotations

import contextlib
import logging
import os
import sys
from collections.abc import Awaitable, Callable, Iterator
from pathlib import Path
from typing import NamedTuple

import msgspec

from quorate.errors import WorldError
from quorate.execute.packages.cache import DRAFT, RECORD, CacheRecord, FolderCache, in_thread, locked

if sys.platform != "win32":  # a client on Windows imports this module, but never runs a job
    import fcntl

INVENTORY = "inventory"  # the file that lists an entry's directories
SENTINEL = "sentinel"  # a file with an old date in a draft, whose loss reveals that a cleaner has run
HASHED_KINDS = ("file-", "model-")
"""Downloaded files and converted models have no inventory, because their hashes are checked at each use."""

log = logging.getLogger("quorate.node")


class ListedFolder(NamedTuple):
    path: bytes
    changed_ns: int
    entry_count: int


class TreeCache(FolderCache):
    """A cache in which an entry that has lost files counts as absent, so the next user rebuilds it."""

    def hold(self, name: str, held: contextlib.ExitStack) -> bool:
        if name.startswith(HASHED_KINDS):
            return super().hold(name, held)
        with contextlib.ExitStack() as attempt:
            if not self.hold_unchecked(name, attempt):
                return False
            if self.is_complete(name):
                held.push(attempt.pop_all())
                return True
        log.info("%s has lost files, so it is being rebuilt", name[:24])
        self._discard_damaged(name)
        return False

    def hold_unchecked(self, name: str, held: contextlib.ExitStack) -> bool:
        """Hold the entry even if it has lost files. This is for a caller that repairs it in its own way."""
        return super().hold(name, held)

    async def make(self, name: str, held: contextlib.ExitStack, fill: Callable[[Path], Awaitable[CacheRecord]]) -> None:
        async def fill_and_list(draft: Path) -> CacheRecord:
            # Unpacked files have old timestamps. A cleaner that deletes them also deletes this old sentinel.
            (draft / SENTINEL).touch()
            os.utime(draft / SENTINEL, (0, 0))
            record = await fill(draft)
            await in_thread(lambda: _write_inventory(draft, _list_folders(draft)))
            # Also check the linked entries: files that they had lost would be missing from this inventory too.
            has_complete_parts = await in_thread(lambda: all(map(self.is_complete, record.needs)))
            if not (has_complete_parts and (draft / SENTINEL).exists()):
                raise deleted_meanwhile()
            (draft / SENTINEL).unlink()
            return record

        await super().make(name, held, fill if name.startswith(HASHED_KINDS) else fill_and_list)

    def is_complete(self, name: str) -> bool:
        """Return whether the entry exists and still has all of its files."""
        entry = self.folder / name
        try:
            made_ns = (entry / RECORD).stat().st_mtime_ns
            listed = _read_inventory(entry)
            if listed is None:
                return self._adopt(entry, made_ns)
            if not _find_changed(entry, listed):
                return True
            found = _list_folders(entry)  # a copy of the cache has different ctimes, but is still complete
        except (FileNotFoundError, NotADirectoryError):
            return False
        counts = {folder.path: folder.entry_count for folder in found}
        if any(counts.get(folder.path, -1) < folder.entry_count for folder in listed):
            return False
        _write_inventory(entry, found)
        return True

    def adopt(self, name: str) -> None:
        """Write the inventory of an entry that the caller has verified in another way."""
        _write_inventory(self.folder / name, _list_folders(self.folder / name))

    def _discard_damaged(self, name: str) -> None:
        """Discard the entry, and its dependents without an inventory, which may have been linked after the damage."""
        for dependent, record in self.records().items():
            is_unlisted = name in record.needs and not (self.folder / dependent / INVENTORY).exists()
            if is_unlisted and not dependent.startswith(HASHED_KINDS) and not dependent.endswith(DRAFT):
                self.discard(dependent)
        self.discard(name)

    @contextlib.contextmanager
    def guard(self, name: str) -> Iterator[None]:
        """Raise a WorldError if the entry, which the caller holds, has lost files by the end of the block.

        Lost files never reappear in an entry, so one check at the end is enough.
        """
        entry = locked(self.folder / name, fcntl.LOCK_SH)
        if entry is None:
            raise deleted_meanwhile()
        try:
            # Another process may put a repaired entry under this name, so the check follows the descriptor.
            fd_path = Path(f"/proc/self/fd/{entry}")
            listed = _read_inventory(fd_path)
            if listed is None:
                raise deleted_meanwhile()
            yield
            if not _has_all_entries(fd_path, listed):
                raise deleted_meanwhile()
        finally:
            os.close(entry)

    def _adopt(self, entry: Path, made_ns: int) -> bool:
        """Return whether an entry without an inventory, as from release 0.3.0, is complete, and write one if so. Its
        record was written last, so a directory that changed later may have lost files."""
        found = _list_folders(entry)
        if not found or any(folder.changed_ns > made_ns for folder in found):
            return False
        try:
            record = msgspec.json.decode((entry / RECORD).read_bytes(), type=CacheRecord)
        except msgspec.DecodeError:
            return False
        if not all(map(self.is_complete, record.needs)):
            return False
        _write_inventory(entry, found)
        return True


def deleted_meanwhile() -> WorldError:
    message = "files were deleted from Quorate's cache while the job needed them"
    return WorldError(message, field="runtime", fix="try again, which restores them")


def _list_folders(top: Path) -> list[ListedFolder]:
    """Return all directories below `top`, without following symbolic links."""
    prefix = bytes(top) + b"/"
    waiting = [entry.name for entry in os.scandir(prefix) if entry.is_dir(follow_symlinks=False)]
    found = []
    while waiting:
        path = waiting.pop()
        changed_ns = os.lstat(prefix + path).st_ctime_ns  # read first, so a concurrent deletion is detected later
        entries = list(os.scandir(prefix + path))
        found.append(ListedFolder(path, changed_ns, len(entries)))
        waiting += [path + b"/" + entry.name for entry in entries if entry.is_dir(follow_symlinks=False)]
    return found


def _has_all_entries(top: Path, listed: list[ListedFolder]) -> bool:
    """Return whether no listed directory has lost an entry."""
    try:
        changed = _find_changed(top, listed)
        return all(len(os.listdir(bytes(top) + b"/" + folder.path)) >= folder.entry_count for folder in changed)
    except (FileNotFoundError, NotADirectoryError):
        return False


def _find_changed(top: Path, listed: list[ListedFolder]) -> list[ListedFolder]:
    """Return the listed directories whose ctime has changed. Raises FileNotFoundError if one is gone."""
    base = os.open(top, os.O_RDONLY | os.O_DIRECTORY)
    try:
        return [folder for folder in listed if os.lstat(folder.path, dir_fd=base).st_ctime_ns != folder.changed_ns]
    finally:
        os.close(base)


def _read_inventory(entry: Path) -> list[ListedFolder] | None:
    with contextlib.suppress(FileNotFoundError, msgspec.DecodeError):
        return msgspec.msgpack.decode((entry / INVENTORY).read_bytes(), type=list[ListedFolder])
    return None


def _write_inventory(entry: Path, folders: list[ListedFolder]) -> None:
    """Replace the inventory atomically, because other processes may be reading or writing it."""
    written = entry / f"{INVENTORY}.{os.urandom(8).hex()}"
    written.write_bytes(msgspec.msgpack.encode(folders))
    written.replace(entry / INVENTORY)
