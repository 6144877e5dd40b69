"""The folder beside a bundle that holds its large files. They are always read in blocks.

A file is named after its digest. So a new bundle never overwrites a file that an earlier one lists, and the folder is
flat, as archives of research data require.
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
    changed_ns: int
    inode: int

    def require_unchanged(self) -> None:
        """Raises UnreadableFile. A program can restore the modification time, but not the time of the last change."""
        if stamp_file(self.place) != self:
            said = printable(f"{self.place} changed while it was in use")
            raise UnreadableFile(said, field="file", fix="wait until nothing writes to it, then try again")

    def read_blocks(self) -> Iterator[bytes]:
        """Yield the content. Raises UnreadableFile, at the latest after the last block."""
        try:
            with self.place.open("rb", buffering=0) as file:
                left = self.size_bytes
                while left and (block := file.read(min(left, BLOCK_BYTES))):
                    left -= len(block)
                    yield block
        except OSError as fault:
            raise _unreadable(self.place, fault.strerror) from None
        self.require_unchanged()

    def compute_sha256(self) -> str:
        digest = hashlib.sha256()
        for block in self.read_blocks():
            digest.update(block)
        return digest.hexdigest()

    def has_content_of(self, file: InputFile | OutputFile) -> bool:
        return self.size_bytes == file.size_bytes and self.compute_sha256() == file.sha256


def stamp_file(place: Path) -> StampedFile:
    """Raises UnreadableFile unless this is an ordinary file, or a link to one."""
    try:
        facts = place.stat()
    except OSError as fault:
        raise _unreadable(place, fault.strerror) from None
    if not stat.S_ISREG(facts.st_mode):
        raise _unreadable(place, "not an ordinary file")
    return StampedFile(place, facts.st_size, facts.st_mtime_ns, facts.st_ctime_ns, facts.st_ino)


def locate_large_folder(bundle: Path) -> Path:
    """Return `study.large` for `study.zip`, and for the folder `study` into which that was unpacked."""
    named = Path(os.path.abspath(bundle)) if bundle.name in ("", "..") else bundle
    stem = named.stem if named.suffix.lower() == ".zip" else named.name
    return named.parent / f"{stem}{FOLDER_SUFFIX}"


def name_large_file(file: InputFile | OutputFile) -> str:
    """Return the file's name in the folder. It keeps the suffix, and is valid on every system."""
    name = re.sub(r"[^A-Za-z0-9._-]|\.$", "_", file.path.rpartition("/")[2])
    return f"{file.sha256[:16]}-{name[-_NAME_CHARACTERS_MAX:]}"


def _unreadable(place: Path, why: str | None) -> UnreadableFile:
    return UnreadableFile(printable(f"{place}: {why}"), field="file", fix="put a readable copy of the file there")
