"""Downloads a large file into a hidden partial file beside its destination, so that a later attempt can resume."""

from __future__ import annotations

import contextlib
import os
import stat
from collections.abc import Callable
from pathlib import Path

from quorate.client.results.large_files import FileContent, LargeContent, NodeSource
from quorate.errors import BadCommitment, InvalidField, WorldError
from quorate.files.operating_system import IS_WINDOWS, is_own, open_locked, rename_over
from quorate.model.runs.large_files import LargeFile


def locate_partial(file: LargeFile, place: Path) -> Path:
    return place.with_name(f".quorate-{file.sha256.hex()[:32]}.part")


def measure_partial(content: FileContent, place: Path) -> int:
    """Return how many bytes of `content` an earlier attempt has left on the disk."""
    if isinstance(content, LargeContent) and isinstance(content.source, NodeSource):
        with contextlib.suppress(OSError):
            return min(content.file.size_bytes, locate_partial(content.file, place).lstat().st_size)
    return 0


def download_file(source: NodeSource, file: LargeFile, place: Path, vacate: Callable[[], None]) -> None:
    """Download and verify a file, then call `vacate`, and rename the file to `place`."""
    partial = locate_partial(file, place)
    with os.fdopen(_open_partial(partial), "r+b") as target:
        _require_own_partial(target.fileno(), partial)
        try:
            source.resume_into(file, target)
            target.flush()
        except BaseException as error:
            # Keep the data of an interrupted download. Delete it if it is wrong or empty, or to free a full disk.
            if isinstance(error, BadCommitment | OSError) or not target.tell():
                partial.unlink()
            raise
        vacate()
        rename_over(partial, place)


def _open_partial(partial: Path) -> int:
    """Open the partial file, and lock it against other downloads."""
    try:
        return open_locked(partial, os.O_RDWR | os.O_CREAT)
    except BlockingIOError:
        raise WorldError(
            "another command is downloading this result", field="out", fix="wait until that command finishes"
        ) from None


def _require_own_partial(descriptor: int, partial: Path) -> None:
    """Refuse a partial file that has another owner or a second hard link."""
    status = os.fstat(descriptor)
    # The directory's owner is accepted too, because some file systems report one owner for all files.
    is_trusted = is_own(descriptor) or (not IS_WINDOWS and status.st_uid == partial.parent.stat().st_uid)
    if not (is_trusted and stat.S_ISREG(status.st_mode) and status.st_nlink == 1):
        raise InvalidField(
            f"{partial} is in the way, and is not a partial download of yours",
            field="out",
            fix="remove it, or choose another directory with --out",
        )
