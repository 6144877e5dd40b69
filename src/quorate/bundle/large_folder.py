"""The directory beside a bundle that holds its large files, which are always read in blocks.

Each file is named after its digest, so a new bundle never overwrites a file that an earlier one lists. The directory is
also flat, as archives of research data require.
"""

from __future__ import annotations

import hashlib
import os
import re
import stat
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from quorate.bundle.format import InputFile, OutputFile
from quorate.errors import UnreadableFile
from quorate.files.file_formatting import printable
from quorate.files.zip_archives import BLOCK_BYTES

FOLDER_SUFFIX = ".large"
_NAME_CHARACTERS_MAX = 100


class StampedFile(NamedTuple):
    """A file on this machine, and the attributes by which a later change of it is detected."""

    place: Path
    size_bytes: int
    modified_ns: int
    changed_ns: int  # the inode's change time (ctime)
    inode: int

    def require_unchanged(self) -> None:
        """Raise UnreadableFile if the file has changed. A program can restore its mtime, but not its ctime."""
        if stamp_file(self.place) != self:
            message = printable(f"{self.place} changed while it was in use")
            raise UnreadableFile(message, field="file", fix="wait until nothing writes to it, then try again")

    def read_blocks(self) -> Iterator[bytes]:
        """Yield the content. Raises UnreadableFile, at the latest after the last block."""
        try:
            with self.place.open("rb", buffering=0) as file:
                left = self.size_bytes
                while left and (block := file.read(min(left, BLOCK_BYTES))):
                    left -= len(block)
                    yield block
        except OSError as error:
            raise _build_read_error(self.place, error.strerror) from None
        self.require_unchanged()

    def compute_sha256(self) -> str:
        digest = hashlib.sha256()
        for block in self.read_blocks():
            digest.update(block)
        return digest.hexdigest()

    def has_content_of(self, file: InputFile | OutputFile) -> bool:
        """Return whether this file has the size and the digest that the bundle lists for `file`."""
        return self.size_bytes == file.size_bytes and self.compute_sha256() == file.sha256


def stamp_file(place: Path) -> StampedFile:
    """Record the attributes of a regular file, following links. Raises UnreadableFile for anything else."""
    try:
        status = place.stat()
    except OSError as error:
        raise _build_read_error(place, error.strerror) from None
    if not stat.S_ISREG(status.st_mode):
        raise _build_read_error(place, "not an ordinary file")
    return StampedFile(
        place=place,
        size_bytes=status.st_size,
        modified_ns=status.st_mtime_ns,
        changed_ns=status.st_ctime_ns,
        inode=status.st_ino,
    )


def locate_large_folder(bundle: Path) -> Path:
    """Return the directory beside a bundle that holds its large files.

    It is `study.large` for `study.zip`, and for the directory `study` into which that was unpacked.
    """
    named = Path(os.path.abspath(bundle)) if bundle.name in ("", "..") else bundle
    stem = named.stem if named.suffix.lower() == ".zip" else named.name
    return named.parent / f"{stem}{FOLDER_SUFFIX}"


def name_large_file(file: InputFile | OutputFile) -> str:
    """Return the portable name under which a large file is stored beside a bundle. It begins with its digest."""
    name = re.sub(r"[^A-Za-z0-9._-]|\.$", "_", file.path.rpartition("/")[2])
    return f"{file.sha256[:16]}-{name[-_NAME_CHARACTERS_MAX:]}"


def _build_read_error(place: Path, why: str | None) -> UnreadableFile:
    return UnreadableFile(
        printable(f"cannot read {place}: {why}"), field="file", fix="put a readable copy of the file there"
    )
