"""Reads the rows and blobs of a process of release 0.1.0, and changes none of its files."""

from __future__ import annotations

import contextlib
import errno
import shutil
import sqlite3
from collections.abc import Iterator
from pathlib import Path

import msgspec

from quorate.crypto.digests import blob_digest
from quorate.errors import MalformedBytes, WorldError

STORE = "store.db"


def damaged(what: object, why: object) -> WorldError:
    return WorldError(f"{what} of release 0.1.0 is damaged: {why}", field="store", fix="put it back from a copy")


@contextlib.contextmanager
def reading(path: Path) -> Iterator[None]:
    """Convert a decoding or database error in the block into a WorldError about the damaged file at `path`."""
    try:
        yield
    except MalformedBytes as error:
        raise damaged(path, error.message) from None
    except (sqlite3.DatabaseError, msgspec.MsgspecError) as error:
        if getattr(error, "sqlite_errorcode", 0) == sqlite3.SQLITE_FULL:
            raise OSError(errno.ENOSPC, "No space left on device") from None
        raise damaged(path, error) from None


def has_log(folder: Path) -> bool:
    """Return whether the store has a write-ahead log, in which a killed process leaves its newest rows."""
    return (folder / f"{STORE}-wal").exists()


def copy_store(folder: Path, target: Path) -> None:
    """Copy the store, and merge its write-ahead log into the copy, so that the original is not changed."""
    for name in (STORE, f"{STORE}-wal")[: 1 + has_log(folder)]:
        shutil.copy(folder / name, target / name)
    with reading(folder / STORE), contextlib.closing(sqlite3.connect(target / STORE)) as database:
        database.execute("PRAGMA journal_mode=DELETE")


class OldStore:
    """Read-only access to the database and the blobs of one old process. It ignores the write-ahead log."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        with reading(folder / STORE):
            uri = f"{(folder / STORE).absolute().as_uri()}?mode=ro&immutable=1"
            self.database = sqlite3.connect(uri, uri=True, check_same_thread=False)

    def close(self) -> None:
        self.database.close()

    def load(self, kind: str, key: bytes) -> bytes | None:
        row = self.database.execute("SELECT value FROM rows WHERE kind = ? AND key = ?", (kind, key)).fetchone()
        return row[0] if row else None

    def scan(self, kind: str) -> Iterator[tuple[bytes, bytes]]:
        return self.database.execute("SELECT key, value FROM rows WHERE kind = ? ORDER BY key", (kind,))

    def blob(self, digest: bytes) -> bytes | None:
        """Return the blob with this digest, or None if it is missing or damaged."""
        data = self.load("blob", digest)
        return data if data is not None and blob_digest(data) == digest else blob_file(self.folder, digest)


def blob_file(folder: Path, digest: bytes) -> bytes | None:
    path = folder / "blobs" / digest.hex()[:2] / digest.hex()[2:]
    data = path.read_bytes() if path.is_file() else b""
    return data if blob_digest(data) == digest else None
