"""Puts the large files of a result into the caller's folder, inside the supervisor (docs/adr/0172-large-files.md)."""

from __future__ import annotations

import contextlib
import errno
import hashlib
import os
from pathlib import Path

from quorate.errors import WorldError
from quorate.model.codec import encode
from quorate.model.large_files import LARGE_RESULTS_FILE, LargeFile, LargeFiles
from quorate.model.units import MIB
from quorate.model.workspace import RunFile

PIECE_BYTES = MIB
NO_ROOM = (errno.ENOSPC, errno.EDQUOT, errno.EFBIG)


def store_large_files(work: Path, paths: list[str], result_folder: int) -> RunFile:
    """Store these regular files of `work`, and return their list. Raises a WorldError if the disk is full."""
    try:
        files = tuple(_copy_file(work, path, result_folder) for path in paths)
    except OSError as fault:
        if fault.errno not in NO_ROOM:
            raise
        raise disk_is_full() from None
    return RunFile(LARGE_RESULTS_FILE, encode(LargeFiles(files=files)))


def disk_is_full() -> WorldError:
    return WorldError("the disk has no room for the files of the run", fix="free some space and run the job again")


def _copy_file(work: Path, path: str, result_folder: int) -> LargeFile:
    _make_parents(path, result_folder)
    hashed, piece = hashlib.sha256(), memoryview(bytearray(PIECE_BYTES))
    with (
        open(os.open(work / path, os.O_RDONLY | os.O_NOFOLLOW), "rb", buffering=0) as source,
        open(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o644, dir_fd=result_folder), "wb") as target,
    ):
        while count := source.readinto(piece):
            hashed.update(piece[:count])
            target.write(piece[:count])
        return LargeFile(path, target.tell(), hashed.digest())


def _make_parents(path: str, result_folder: int) -> None:
    for parent in reversed(Path(path).parents[:-1]):
        with contextlib.suppress(FileExistsError):
            os.mkdir(parent, dir_fd=result_folder)
