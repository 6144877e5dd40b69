"""Stores a result's large files in the caller's directory. This runs in the jail's parent process
(docs/adr/jobs.md)."""

from __future__ import annotations

import contextlib
import errno
import hashlib
import os
from collections.abc import Mapping
from pathlib import Path

from quorate.errors import WorldError
from quorate.execute.sandbox import disk_tree, scratch
from quorate.model.runs.large_files import LARGE_RESULTS_FILE, LargeFile, LargeFiles
from quorate.model.runs.workspace import RunFile
from quorate.model.serialization.codec import encode
from quorate.model.units import MIB

PIECE_BYTES = MIB
FILE_MODE = 0o644
NO_ROOM = (errno.ENOSPC, errno.EDQUOT, errno.EFBIG)


class ReserveReached(Exception):
    """A copy would take space that must stay free on the disk."""


def store_large_files(sources: Mapping[str, Path], result_folder: int, reserve_bytes: int = 0) -> RunFile:
    """Move or copy a job's large output files into the result directory, and return a small file that lists them.

    `sources` maps each path in the result to the file with its content. `result_folder` is the directory's file
    descriptor. Raises WorldError if the disk is full, and ReserveReached if less than `reserve_bytes` would stay free.
    """
    try:
        files = tuple(_store_file(sources[path], path, result_folder, reserve_bytes) for path in sorted(sources))
    except OSError as error:
        if error.errno not in NO_ROOM:
            raise
        raise build_disk_full_error() from None
    return RunFile(LARGE_RESULTS_FILE, encode(LargeFiles(files=files)))


def build_disk_full_error(reserve_bytes: int = 0) -> WorldError:
    """Return the error for a full disk. `reserve_bytes` is the space that must stay free, if that is the cause."""
    reserve = f", because {reserve_bytes // MIB} MiB must stay free" if reserve_bytes else ""
    message = f"the disk has too little free space for the files of the run{reserve}"
    return WorldError(message, fix="free some space and run the job again")


def _store_file(source: Path, path: str, result_folder: int, reserve_bytes: int) -> LargeFile:
    """Store the file `source` at `path` in the result directory, by moving it if possible, and describe it."""
    for parent in reversed(Path(path).parents[:-1]):
        with contextlib.suppress(FileExistsError):
            os.mkdir(parent, dir_fd=result_folder)
    if scratch.is_on_disk() and source.is_relative_to(scratch.TREE) and source.lstat().st_nlink == 1:
        try:
            return _move_file(source, path, result_folder)
        except OSError as error:
            if error.errno != errno.EXDEV:  # the tracer's temporary directory may be on another disk
                raise
    return _copy_file(source, path, result_folder, reserve_bytes)


def _move_file(source: Path, path: str, result_folder: int) -> LargeFile:
    """Move a job's large output file `source` to `path` in the result directory, and return its size and digest.

    The jail's files (`scratch.TREE`) are stored inside that directory, but have their own mount unless the tracer runs
    the jail. A rename cannot cross mounts, so the source is reached through the mount of the result directory.
    """
    target = Path(f"/proc/self/fd/{result_folder}", path) if scratch.is_traced else scratch.RESULTS / path
    (source if scratch.is_traced else scratch.RESULTS / disk_tree.NAME / source.relative_to(scratch.TREE)).rename(
        target
    )
    with open(os.open(target, os.O_RDONLY | os.O_NOFOLLOW), "rb", buffering=0) as file:
        os.chmod(file.fileno(), FILE_MODE)
        os.utime(file.fileno())  # the determinism shim may have stored a time in the far future
        sha256 = hashlib.file_digest(file, "sha256").digest()
        return LargeFile(path, file.tell(), sha256)


def _copy_file(source: Path, path: str, result_folder: int, reserve_bytes: int) -> LargeFile:
    """Copy `source` to `path` in the result directory without following links, and return its size and digest."""
    digest = hashlib.sha256()
    buffer = memoryview(bytearray(PIECE_BYTES))
    with (
        open(os.open(source, os.O_RDONLY | os.O_NOFOLLOW), "rb", buffering=0) as file,
        open(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, FILE_MODE, dir_fd=result_folder), "wb") as target,
    ):
        size_bytes = os.fstat(file.fileno()).st_size
        while count := file.readinto(buffer):
            # The watch has ended by now, and it counted neither the holes of a file nor its further hard links.
            if reserve_bytes and not disk_tree.has_reserve(result_folder, reserve_bytes + size_bytes - target.tell()):
                raise ReserveReached
            digest.update(buffer[:count])
            target.write(buffer[:count])
        return LargeFile(path, target.tell(), digest.digest())
