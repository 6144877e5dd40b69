"""Writes the files of a result into a folder of the user.

Providers chose the paths, and the program may be a stranger's. So nothing is written through a link, and no file of the
user is replaced unless the caller allows it.
"""

from __future__ import annotations

import os
import tempfile
from collections.abc import Mapping
from itertools import count
from pathlib import Path
from typing import Literal, NamedTuple

from quorate.errors import DISK_FULL_CODES, DiskFull, InvalidField
from quorate.model.workspace import require_paths


class SavedFile(NamedTuple):
    """Where the result's file `path` lies now. `beside`: under another name, because another file has its own.
    `hidden`: nowhere, because one of its names begins with a dot."""

    path: str
    place: Path
    how: Literal["new", "same", "replaced", "beside", "hidden"]


def save_files(files: Mapping[str, bytes], out: Path | None = None) -> list[SavedFile]:
    """Writes the files, each completely or not at all, for the user's eyes only. In `out` they replace older files.
    Without it they go to the current folder, where nothing is replaced, and where hidden files are left out: shells
    and git would run them. Raises DiskFull or InvalidField."""
    require_paths(sorted(files), "result")
    try:
        saved = [_planned(path, files, out) for path in sorted(files)]
        for file in saved:
            if file.how != "hidden" and not _holds(file.place, files[file.path]):
                _write(file.place, files[file.path])
    except OSError as fault:
        what = f"{fault.filename or out or '.'}: {fault.strerror}"
        if fault.errno in DISK_FULL_CODES:
            raise DiskFull(what, field="out", fix="free some space, then: quorate result") from None
        raise _in_the_way(what) from None
    return saved


def _planned(path: str, files: Mapping[str, bytes], out: Path | None) -> SavedFile:
    root, inner = out or Path(), Path(path)
    place = root / inner
    if out is None and any(name.startswith(".") for name in inner.parts):
        return SavedFile(path, place, "hidden")
    for folder in (root / parent for parent in inner.parents[:-1]):
        if folder.is_symlink() or (folder.exists() and not folder.is_dir()):
            raise _in_the_way(f"{folder} is a link or a file, and the result needs a folder there")
    if not os.path.lexists(place):
        return SavedFile(path, place, "new")
    if _holds(place, files[path]):
        return SavedFile(path, place, "same")
    if out is not None and not place.is_dir():
        return SavedFile(path, place, "replaced")
    names = (inner.with_name(f"{inner.stem}.{number}{inner.suffix}") for number in count(1))
    places = (root / name for name in names if name.as_posix() not in files)
    free = next(other for other in places if not os.path.lexists(other) or _holds(other, files[path]))
    return SavedFile(path, free, "beside")


def _holds(place: Path, content: bytes) -> bool:
    return place.is_file() and place.stat().st_size == len(content) and place.read_bytes() == content


def _write(place: Path, content: bytes) -> None:
    place.parent.mkdir(parents=True, exist_ok=True)
    descriptor, temporary = tempfile.mkstemp(prefix=".quorate-", dir=place.parent)
    try:
        with os.fdopen(descriptor, "wb") as file:
            file.write(content)
        os.replace(temporary, place)
    except BaseException:
        os.unlink(temporary)
        raise


def _in_the_way(what: str) -> InvalidField:
    return InvalidField(what, field="out", fix="save the files elsewhere: quorate result --out FOLDER")
