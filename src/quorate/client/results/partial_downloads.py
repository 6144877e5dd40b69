"""Downloads a large file of a result into a hidden file beside its place, from which a later attempt continues."""

from __future__ import annotations

import contextlib
import os
import stat
from pathlib import Path

from quorate.client.results.large_files import FileContent, LargeContent, NodeSource
from quorate.errors import BadCommitment, InvalidField, WorldError
from quorate.model.large_files import LargeFile


def locate_partial(file: LargeFile, place: Path) -> Path:
    return place.with_name(f".quorate-{file.sha256.hex()[:32]}.part")


def measure_partial(content: FileContent, place: Path) -> int:
    """Return how many bytes of `content` an earlier attempt has left on the disk."""
    if isinstance(content, LargeContent) and isinstance(content.source, NodeSource):
        with contextlib.suppress(OSError):
            return min(content.file.size_bytes, locate_partial(content.file, place).lstat().st_size)
    return 0


def download_file(source: NodeSource, file: LargeFile, place: Path, backup: Path | None) -> None:
    """Download a file, and rename it to `place` once it is whole and checked. An older file moves to `backup`."""
    partial = locate_partial(file, place)
    with os.fdopen(os.open(partial, os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW, 0o600), "r+b") as target:
        _claim(target.fileno(), partial)
        try:
            source.resume_into(file, target)
            target.flush()
        except BaseException as fault:
            # What an interruption leaves is kept. Wrong bytes are not, and a disk that is full gets its space back.
            if isinstance(fault, BadCommitment | OSError) or not target.tell():
                partial.unlink()
            raise
        if backup:
            os.rename(place, backup)
        os.replace(partial, place)


def _claim(descriptor: int, partial: Path) -> None:
    """Make sure that no other download writes to the file, and that no other user or name can reach it."""
    import fcntl  # not at the top: a client that gets no large files needs no lock, and its system may lack the module

    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        raise WorldError(
            "another command is downloading this result", field="out", fix="wait until that command finishes"
        ) from None
    facts = os.fstat(descriptor)
    # The folder's owner is accepted too, because some file systems report one owner for all files.
    is_own = facts.st_uid in (os.geteuid(), partial.parent.stat().st_uid)
    if not (is_own and stat.S_ISREG(facts.st_mode) and facts.st_nlink == 1):
        raise InvalidField(
            f"{partial} is in the way, and is not a partial download of yours",
            field="out",
            fix="remove it, or choose another directory with --out",
        )
