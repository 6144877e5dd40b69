"""The file layout of the `blobs` directory. Only one thread may modify it.

ab/cdef...     a blob, under the first two hex characters of its digest
staging/       blobs being written; emptied when the directory is opened
partial/       unfinished downloads, named by their expected digest, and unfinished uploads, with random names
lock           held by the process that has the directory open
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple, TypeVar

from blake3 import blake3

from quorate.errors import WorldError
from quorate.files.operating_system import FILE_MODE, sync_folder
from quorate.files.private import (
    ProcessLock,
    create_private_file,
    make_private_folder,
    sync_descriptor,
    world_error,
    write_all,
)
from quorate.model.units import Digest

_APPEND = os.O_WRONLY | os.O_CREAT | os.O_CLOEXEC | os.O_NOFOLLOW
_HASH_BYTES = 1 << 20

T = TypeVar("T")


class Put(NamedTuple):
    digest: Digest
    data: bytes


class BlobFolder:
    """Blocking operations on blob files. Any thread may read, but only the writer thread may modify."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._staging = folder / "staging"
        self._partial = folder / "partial"
        try:
            for place in (folder, self._staging, self._partial):
                make_private_folder(place)
            self._lock = ProcessLock(folder / "lock")
            for leftover in self._staging.iterdir():
                leftover.unlink()
        except OSError as error:
            raise world_error(error, folder, "opening") from None

    def close(self) -> None:
        self._lock.release()

    def attempt(self, work: Callable[..., T], *given: Any) -> T | WorldError:
        """Return the result of `work`. An OSError is returned as a WorldError, so that the rest of a batch runs."""
        try:
            return work(*given)
        except OSError as error:
            return world_error(error, self._folder, "writing under")

    def path(self, digest: Digest) -> Path:
        name = digest.hex()
        return self._folder / name[:2] / name[2:]

    def digests(self) -> list[Digest]:
        paths = self._folder.glob(f"{'[0-9a-f]' * 2}/{'[0-9a-f]' * 62}")
        return [Digest(bytes.fromhex(path.parent.name + path.name)) for path in paths]

    def read(self, digest: Digest) -> bytes | None:
        try:
            with open(self.path(digest), "rb", opener=_open) as file:
                return file.read()
        except FileNotFoundError:
            return None
        except OSError as error:
            raise world_error(error, self.path(digest), "reading") from None

    def read_range(self, digest: Digest, offset: int, size: int) -> bytes | None:
        try:
            with open(self.path(digest), "rb", buffering=0, opener=_open) as file:
                return os.pread(file.fileno(), size, offset)
        except FileNotFoundError:
            return None
        except OSError as error:
            raise world_error(error, self.path(digest), "reading") from None

    def put(self, puts: Sequence[Put], pool: ThreadPoolExecutor) -> list[WorldError | None]:
        """Write and sync a batch of blobs. An existing blob is rewritten, because it may be corrupt or unsynced."""
        unique = list({put.digest: put for put in puts}.values())
        each = pool.map if len(unique) > 1 else map  # for a single file, another thread is not worth its cost
        errors = dict(
            zip((put.digest for put in unique), each(partial(self.attempt, self._stage), unique), strict=True)
        )
        for digest in [digest for digest, error in errors.items() if error is None]:
            errors[digest] = self.attempt(self._publish, digest)
        shards = list({self.path(digest).parent for digest, error in errors.items() if error is None})
        unsynced = dict(zip(shards, each(partial(self.attempt, sync_folder), shards), strict=True))
        return [errors[put.digest] or unsynced[self.path(put.digest).parent] for put in puts]

    def remove(self, digests: Sequence[Digest]) -> None:
        """Delete blobs and their downloads durably. If a crash brought a file back, nothing would delete it again."""
        changed = set[Path]()
        for path in (*map(self.path, digests), *(self._partial / digest.hex() for digest in digests)):
            with contextlib.suppress(FileNotFoundError):
                path.unlink()
                changed.add(path.parent)
        for folder in changed:
            sync_folder(folder)

    def remove_corrupt(self, digest: Digest) -> None:
        if not _matches(self.path(digest), digest):
            self.path(digest).unlink(missing_ok=True)

    def received(self, digest: Digest) -> int:
        try:
            return (self._partial / digest.hex()).stat().st_size
        except FileNotFoundError:
            return 0

    def append(self, digest: Digest, offset: int, data: bytes) -> int:
        here = self.received(digest)
        if offset != here:
            return here
        descriptor = os.open(self._partial / digest.hex(), _APPEND, FILE_MODE)
        try:
            os.lseek(descriptor, offset, os.SEEK_SET)
            write_all(descriptor, data)
        except OSError:
            os.ftruncate(descriptor, offset)  # remove a partial piece, or the download would seem longer than it is
            raise
        finally:
            os.close(descriptor)
        return offset + len(data)

    def finish(self, digest: Digest, name: Digest) -> bool:
        whole = self._partial / name.hex()
        if not _matches(whole, digest):
            whole.unlink(missing_ok=True)
            return False
        with open(whole, "rb+", opener=_open) as file:
            sync_descriptor(file.fileno())
        self._make_shard(digest)
        whole.rename(self.path(digest))
        sync_folder(self.path(digest).parent)
        return True

    def discard(self, digest: Digest) -> None:
        (self._partial / digest.hex()).unlink(missing_ok=True)

    def _stage(self, put: Put) -> None:
        staged = self._staging / put.digest.hex()
        descriptor = create_private_file(staged)
        try:
            write_all(descriptor, put.data)
            sync_descriptor(descriptor)
        except OSError:
            staged.unlink()
            raise
        finally:
            os.close(descriptor)

    def _publish(self, digest: Digest) -> None:
        staged = self._staging / digest.hex()
        try:
            self._make_shard(digest)
            staged.rename(self.path(digest))
        except OSError:
            staged.unlink(missing_ok=True)
            raise

    def _make_shard(self, digest: Digest) -> None:
        make_private_folder(self.path(digest).parent)


def _open(path: str, flags: int) -> int:
    return os.open(path, flags | os.O_NOFOLLOW | os.O_CLOEXEC)


def _matches(path: Path, digest: Digest) -> bool:
    hasher = blake3()
    try:
        with open(path, "rb", buffering=0, opener=_open) as file:
            while part := file.read(_HASH_BYTES):
                hasher.update(part)
    except FileNotFoundError:
        return False
    return bool(hasher.digest() == digest)
