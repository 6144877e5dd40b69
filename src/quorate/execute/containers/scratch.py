"""The folders in which a container can write. They lie in memory, and only the warden's namespace has them."""

from __future__ import annotations

import os
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

from quorate.execute.containers import namespaces
from quorate.model.units import KIB
from quorate.model.workspace import FILES_MAX, RunFile, files_bytes, path_fault

TOP = Path("/tmp")
ROOT, WORK, TEMPORARY, SHARED = FOLDERS = tuple(TOP / name for name in ("root", "work", "tmp", "shm"))
ENTRIES_MAX = 4 * FILES_MAX
ENTRY_BYTES = KIB
"""About what the kernel needs for an empty file."""


class FilesLeft(NamedTuple):
    """The new and changed files, and the number of entries that cannot come back."""

    files: tuple[RunFile, ...]
    left_out: int


def fill(files: Sequence[RunFile], size_bytes: int, date_ms: int) -> None:
    """Raises OSError with ENOSPC if the files do not fit."""
    namespaces.mount_memory(TOP, size_bytes, ENTRIES_MAX)
    for folder in FOLDERS:
        folder.mkdir()
    namespaces.mount_working_folder(ROOT)
    for file in files:
        path = WORK / file.path
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(file.content)
        path.chmod(0o755)  # a file travels without its mode, and may be a script
        os.utime(path, (date_ms // 1000, date_ms // 1000))


def used_bytes() -> int:
    found = os.statvfs(TOP)
    return (found.f_blocks - found.f_bfree) * found.f_frsize + (found.f_files - found.f_ffree) * ENTRY_BYTES


def collected(sent: Sequence[RunFile], room_bytes: int) -> FilesLeft | None:
    """None if the files are too many or too large. Call it when no process of the container is left to change them."""
    before = {file.path: file.content for file in sent}
    files, left_out = [], 0
    for path, entry in _entries(""):
        if path_fault(path) or not entry.is_file(follow_symlinks=False):
            left_out += 1
            continue
        if entry.stat(follow_symlinks=False).st_size > max(room_bytes, len(before.get(path, b""))):
            return None
        content = (WORK / path).read_bytes()
        if before.get(path) != content:
            files.append(RunFile(path, content))
            room_bytes -= files_bytes(files[-1:])
        if room_bytes < 0 or len(files) > FILES_MAX:
            return None
    return FilesLeft(tuple(sorted(files, key=lambda file: file.path)), left_out)


def _entries(prefix: str) -> Iterator[tuple[str, os.DirEntry[str]]]:
    for entry in list(os.scandir(WORK / prefix)):
        path = prefix + entry.name
        if entry.is_dir(follow_symlinks=False) and not path_fault(path):
            yield from _entries(path + "/")
        else:
            yield path, entry
