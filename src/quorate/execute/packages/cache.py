"""A size-limited cache directory that several processes share.

An entry is a directory KIND-NAME. It is written as a draft, synced and renamed, so it is atomic even in a power cut.
Readers hold a shared flock(2) on the directory, and a process that creates or evicts it holds an exclusive one. The
kernel releases the locks of a killed process, so an unlocked draft is abandoned and can be deleted.

Machines that share the cache do not see each other's locks. Each has its own drafts, and the first rename wins.
"""

from __future__ import annotations

import asyncio
import contextlib
import ctypes
import errno
import os
import shutil
import sys
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Iterator
from pathlib import Path
from typing import TypeVar

import msgspec

from quorate.errors import DISK_FULL_CODES, DiskFull, InvalidField, WorldError
from quorate.execute.waiting import await_shielded
from quorate.files.shared_folders import is_of_other_machine, mark_of_machine
from quorate.model.units import MIB

if sys.platform != "win32":  # a client on Windows imports this module, but never runs a job
    import fcntl

LIMIT_VARIABLE = "QUORATE_WHEEL_CACHE_MIB"
LIMIT_MIB = 20_480
SPARE_BYTES = 256 * MIB
"""The disk space that must stay free, because the databases of nodes may be on the same disk."""
DISK_FIX = "free some disk space, or move QUORATE_RUNTIMES"
DRAFT, RECORD = ".draft", "record.json"
SEALED = "sealed-"
"""The prefix of an entry that has the plaintext of a job's image or wheels. `idle_entries.py` deletes it."""
POLL_S = 0.02

Made = TypeVar("Made")


class CacheRecord(msgspec.Struct, frozen=True):
    size_bytes: int = 0
    """The entry's size or, for a draft, the space that it has reserved."""
    needs: tuple[str, ...] = ()
    """The entries into which this entry has hard links. Evicting them first would free no space."""
    is_permanent: bool = False
    """Whether the entry is part of a runtime. If so, it is never evicted and does not count towards the limit."""


class FolderCache:
    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self._known: dict[tuple[str, int], CacheRecord] = {}

    def hold(self, name: str, held: contextlib.ExitStack) -> bool:
        """Return whether the entry exists. If so, protect it from eviction until `held` is closed."""
        lock = locked(self.folder / name, fcntl.LOCK_SH)
        if lock is None:
            return False
        held.callback(os.close, lock)
        os.utime(lock, ns=(0, time.time_ns()))  # the kernel's timestamps are too coarse for LRU ordering
        if name.startswith(SEALED):  # its idle time begins when the job ends
            held.callback(os.utime, lock)
        return True

    async def make(self, name: str, held: contextlib.ExitStack, fill: Callable[[Path], Awaitable[CacheRecord]]) -> None:
        """Hold the entry. If it is absent, one process calls `fill` on an empty directory while the others wait."""
        while not self.hold(name, held):
            async with self.draft(name) as draft:
                if not (self.folder / name).exists():
                    _write_record(draft, await fill(draft))
                    await in_thread(lambda: _sync(draft))
                    _rename_unless_taken(draft, self.folder / name)

    @contextlib.asynccontextmanager
    async def draft(self, name: str) -> AsyncIterator[Path]:
        """Yield an empty, exclusively locked directory. An OSError is converted to a WorldError."""
        path = self.folder / f"{name}{mark_of_machine(self.folder)}{DRAFT}"
        with self.translate_errors():
            lock = await self._create_draft(path)
            try:
                path.chmod(0o755)
                yield path
            finally:
                try:
                    if _is_at(lock, path):
                        await in_thread(lambda: _delete(path))
                finally:
                    os.close(lock)

    async def reserve(self, draft: Path, record: CacheRecord, what: str) -> None:
        """Evict the least recently used entries until the draft fits. Raises DiskFull."""
        _write_record(draft, record)  # written first, so that two processes never reserve the same space
        await in_thread(lambda: self._make_room(record, what))

    def discard(self, name: str) -> None:
        """Remove the entry from the cache. If it is in use, its files stay until space is next reserved."""
        with contextlib.suppress(FileNotFoundError):
            self.evict(name if name.endswith(DRAFT) else _set_aside(self.folder / name).name)

    def evict(self, name: str) -> bool:
        """Delete the entry and return True, or return False if it is in use."""
        if name.endswith(DRAFT) and is_of_other_machine(self.folder / name):
            return False
        lock = locked(self.folder / name, fcntl.LOCK_EX)
        if lock is None:
            return not (self.folder / name).exists()
        try:
            _delete(self.folder / name)
        finally:
            os.close(lock)
        return True

    def records(self, prefix: str = "") -> dict[str, CacheRecord]:
        """Return the records of the entries and drafts with this prefix, the least recently used first."""
        found = []
        for path in filter(Path.is_dir, self.folder.glob(f"{prefix}*" if prefix else "*[-.]*")):
            with contextlib.suppress(FileNotFoundError):
                found.append((path.stat().st_mtime_ns, path.name, _read_record(path)))
        return {name: record for _, name, record in sorted(found)}

    @contextlib.contextmanager
    def translate_errors(self) -> Iterator[None]:
        try:
            yield
        except OSError as error:
            message = f"{self.folder}: {error.strerror}"
            if error.errno in DISK_FULL_CODES:
                raise DiskFull(message, field="runtime", fix=DISK_FIX) from None
            fix = "make that directory writable for you, or set QUORATE_RUNTIMES to another one"
            raise WorldError(message, field="runtime", fix=fix) from None

    def create_folder(self) -> None:
        self.folder.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        self.folder.mkdir(exist_ok=True)
        self.folder.chmod(0o755)  # if Quorate runs as root, its jails run as another user

    async def _create_draft(self, path: Path) -> int:
        self.create_folder()
        while True:
            with contextlib.suppress(FileExistsError):
                path.mkdir()
            lock = locked(path, fcntl.LOCK_EX)
            if lock is None:
                await asyncio.sleep(POLL_S)
            elif os.listdir(lock):
                try:
                    _set_aside(path)
                finally:
                    os.close(lock)
            else:
                return lock

    def _scan_quickly(self) -> dict[str, CacheRecord]:
        """Return the records in any order, and remove abandoned drafts. One environment calls this hundreds of times,
        so the record of a finished entry, which never changes, is read only once."""
        earlier = self._known  # other threads may replace the attribute
        known, records = {}, {}
        for entry in list(os.scandir(self.folder)):
            key = (entry.name, entry.inode())
            if key in earlier:
                records[entry.name] = known[key] = earlier[key]
            elif entry.is_dir() and not entry.name.endswith(DRAFT):
                records[entry.name] = known[key] = _read_record(Path(entry.path))
            elif entry.is_dir() and not self.evict(entry.name):
                records[entry.name] = _read_record(Path(entry.path))
        self._known = known
        return records

    def _make_room(self, wanted: CacheRecord, what: str) -> None:
        if self._check_space(self._scan_quickly(), wanted, what) is None:
            return
        records = {name: one for name, one in self.records().items() if not (name.endswith(DRAFT) and self.evict(name))}
        if error := self._check_space(records, wanted, what, if_emptied=True):
            raise error
        while error := self._check_space(records, wanted, what):
            needed = {name for record in records.values() for name in record.needs}
            unneeded = (name for name, record in records.items() if not record.is_permanent and name not in needed)
            evicted = next(filter(self.evict, unneeded), None)
            if evicted is None:
                raise error
            del records[evicted]

    def _check_space(
        self, records: dict[str, CacheRecord], wanted: CacheRecord, what: str, if_emptied: bool = False
    ) -> DiskFull | None:
        """Return an error if space is short. `if_emptied` assumes an emptied cache, to test if eviction can help."""
        drafts = [record for name, record in records.items() if name.endswith(DRAFT)]
        used_bytes = counted_bytes(records.values())
        freed_bytes = used_bytes - counted_bytes(drafts) if if_emptied else 0
        needs = f"{what} needs {-(-wanted.size_bytes // MIB):,} MiB"
        if used_bytes - freed_bytes > limit_bytes():
            fix = f"use fewer packages, or have the operator increase {LIMIT_VARIABLE}"
            return DiskFull(f"{needs}, and the cache is full", limit=f"{limit_bytes() // MIB:,} MiB", fix=fix)
        free_bytes = shutil.disk_usage(self.folder).free
        if free_bytes + freed_bytes - sum(draft.size_bytes for draft in drafts) < SPARE_BYTES:
            limit = f"{SPARE_BYTES // MIB} MiB must stay free"
            return DiskFull(f"{needs}, and the disk has {free_bytes // MIB:,} MiB free", limit=limit, fix=DISK_FIX)
        return None


def limit_bytes() -> int:
    text = os.environ.get(LIMIT_VARIABLE) or str(LIMIT_MIB)
    if not text.isdecimal():
        raise InvalidField(
            f"{text!r} is not an integer, so it cannot be the size limit of the package cache",
            field=LIMIT_VARIABLE,
            fix=f"set it to a number of MiB, such as {LIMIT_MIB}",
        )
    return int(text) * MIB


def counted_bytes(records: Iterable[CacheRecord]) -> int:
    return sum(record.size_bytes for record in records if not record.is_permanent)


async def in_thread(work: Callable[[], Made]) -> Made:
    """Run `work` in a thread. Wait for it even if cancelled, so it cannot outlive the caller's directory lock."""
    done = asyncio.get_running_loop().run_in_executor(None, work)
    try:
        return await await_shielded(done)
    finally:
        while not done.done():
            with contextlib.suppress(asyncio.CancelledError):
                await asyncio.wait([done])


async def for_each(items: Iterable[Made], work: Callable[[Made], Awaitable[object]], at_once: int) -> None:
    """Run `work` on the items, `at_once` at a time. The first error cancels the rest and is raised unwrapped."""
    waiting = iter(items)

    async def worker() -> None:
        for item in waiting:
            await work(item)

    try:
        async with asyncio.TaskGroup() as group:
            for _ in range(at_once):
                group.create_task(worker())
    except ExceptionGroup as errors:
        raise errors.exceptions[0] from None


async def side_by_side(*stages: Callable[[], Awaitable[object]]) -> None:
    """Run the stages of a pipeline concurrently. The first error cancels the rest and is raised unwrapped."""
    await for_each(stages, lambda stage: stage(), len(stages))


def locked(path: Path, mode: int) -> int | None:
    """Lock the directory and return the descriptor, or None if the lock is taken or the directory is gone."""
    try:
        lock = os.open(path, os.O_RDONLY | os.O_DIRECTORY)
    except FileNotFoundError:
        return None
    with contextlib.suppress(BlockingIOError):
        fcntl.flock(lock, mode | fcntl.LOCK_NB)
        if _is_at(lock, path):  # the previous holder may have renamed the directory
            return lock
    os.close(lock)
    return None


def _is_at(lock: int, path: Path) -> bool:
    with contextlib.suppress(FileNotFoundError):
        return os.path.samestat(os.fstat(lock), path.stat())
    return False


def _rename_unless_taken(draft: Path, entry: Path) -> None:
    try:
        draft.rename(entry)
    except OSError as error:
        if error.errno not in (errno.ENOTEMPTY, errno.EEXIST):
            raise


def _set_aside(path: Path) -> Path:
    prefix = SEALED if path.name.startswith(SEALED) else ""  # a kill may interrupt the deletion
    return path.rename(path.with_name(f"{prefix}{os.urandom(8).hex()}{mark_of_machine(path.parent)}{DRAFT}"))


def _delete(path: Path) -> None:
    shutil.rmtree(path if path.name.endswith(DRAFT) else _set_aside(path), ignore_errors=True)


def _write_record(folder: Path, record: CacheRecord) -> None:
    (folder / RECORD).write_bytes(msgspec.json.encode(record))


def _read_record(folder: Path) -> CacheRecord:
    with contextlib.suppress(FileNotFoundError, msgspec.DecodeError):
        return msgspec.json.decode((folder / RECORD).read_bytes(), type=CacheRecord)
    return CacheRecord()


def _sync(folder: Path) -> None:
    """Flush a draft to disk. One syncfs(2), which only Linux has, is much faster than thousands of fsync calls.
    However, it also waits for all other drafts, so a draft without subdirectories uses fsync."""
    paths = list(folder.iterdir())
    if not any(path.is_dir() for path in paths):
        for path in (*paths, folder):
            descriptor = os.open(path, os.O_RDONLY)
            try:
                os.fsync(descriptor)
            finally:
                os.close(descriptor)
        return
    libc = ctypes.CDLL(None, use_errno=True)
    with (folder / RECORD).open() as file:
        if not hasattr(libc, "syncfs"):
            os.sync()
        elif libc.syncfs(file.fileno()):
            raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
