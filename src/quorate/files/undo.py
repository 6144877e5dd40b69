"""Keeps the files that results have replaced or outdated, and puts them back.

They are in the user's cache, where no job, pattern or commit sees them. Each save is one *entry*, a directory named
TIME-SIZE-RANDOM with an index and the old files. The oldest entries go when a new one needs their room.
"""

from __future__ import annotations

import contextlib
import hashlib
import os
import secrets
import shutil
import time
from collections.abc import Collection, Mapping
from pathlib import Path
from typing import NamedTuple

import msgspec

from quorate.files.disk_names import list_numbered
from quorate.files.private import make_private_folder, world_error
from quorate.files.replacement import name_draft
from quorate.files.user_cache import cache_folder

BYTES_MAX = 2**30
ENTRIES_MAX = 1000
_INDEX = "index"
_OLD = "old"
_NEW = "new"


class _Index(msgspec.Struct):
    """The `directory` in which the command ran, the absolute path of each file that it replaced, and the SHA-256 of
    what it saved there. That is empty if it saved nothing."""

    directory: bytes
    places: list[bytes]
    results: list[bytes]


class Restored(NamedTuple):
    """A file that is back at its `place`. What was there instead is now at `displaced`, unless it had been deleted."""

    place: Path
    displaced: Path | None


def locate_undo_folder() -> Path:
    return cache_folder() / "undo"


def plan_backups(places: Mapping[Path, bytes], *, needed: Collection[Path]) -> dict[Path, Path]:
    """Start an entry for files that are about to be replaced, and return where `keep_file` must move each.

    `places` has the SHA-256 of each new content. A file that does not fit into the limit gets no backup, unless it is
    `needed`. Raises OSError.
    """
    kept: list[Path] = []
    size_bytes = 0
    for place in places:
        more_bytes = place.lstat().st_size
        if size_bytes + more_bytes <= BYTES_MAX or place in needed:
            kept.append(place)
            size_bytes += more_bytes
    if not kept:
        return {}
    _make_room(size_bytes)
    entry = locate_undo_folder() / f"{time.time_ns()}-{size_bytes}-{secrets.token_hex(4)}"
    make_private_folder(entry)
    index = _Index(os.getcwdb(), [os.fsencode(place.absolute()) for place in kept], [places[one] for one in kept])
    (entry / _INDEX).write_bytes(msgspec.msgpack.encode(index))
    return {place: entry / _OLD / str(number) / place.name for number, place in enumerate(kept)}


def keep_file(place: Path, backup: Path) -> None:
    """Move a file, or a link but never its target, to a path that may be on another disk. Raises OSError."""
    backup.parent.mkdir(parents=True, exist_ok=True)
    # A copy to another disk gets its name only when it is complete, or an undo could restore half of it.
    partial = backup.with_name(name_draft())
    try:
        shutil.move(place, partial)
    except OSError:
        if os.path.lexists(place):  # the copy is a fragment
            partial.unlink(missing_ok=True)
        raise
    os.replace(partial, backup)


def move_outdated(places: Collection[Path], top: Path) -> None:
    """Move results that cost nothing to make again from the directory `top` into a new entry. Raises WorldError."""
    try:
        backups = plan_backups(dict.fromkeys(places, b""), needed=places)
    except OSError as error:
        raise world_error(error, top, "writing") from None
    move_files(backups, top)


def move_files(targets: Mapping[Path, Path], top: Path) -> None:
    """Move files out of the directory `top`, and remove the subdirectories that become empty. Raises WorldError."""
    try:
        for place, target in targets.items():
            keep_file(place, target)
    except OSError as error:
        raise world_error(error, top, "writing") from None
    folders = {folder for place in targets for folder in place.parents if top in folder.parents}
    for folder in sorted(folders, reverse=True):
        with contextlib.suppress(OSError):  # it has other files
            folder.rmdir()


def restore_last_files() -> list[Restored]:
    """Put back the files of the last save in the current directory that is not undone yet. Raises OSError.

    Nothing is deleted, and a call that was interrupted can be repeated.
    """
    for entry in reversed(_list_entries()):
        index = _read_index(entry)
        if index and index.directory == os.getcwdb() and (restored := _restore_entry(entry, index)):
            return restored
    return []


def _restore_entry(entry: Path, index: _Index) -> list[Restored]:
    restored = []
    for number, place in enumerate(Path(os.fsdecode(name)) for name in index.places):
        old, new = (entry / version / str(number) / place.name for version in (_OLD, _NEW))
        if not os.path.lexists(old):
            continue
        if os.path.lexists(place) and hash_place(place) != index.results[number]:
            # The user has changed it, so it must not be deleted when its entry makes room.
            new = next(Path(name) for name in list_numbered(place.as_posix()) if not os.path.lexists(name))
            place.rename(new)
        elif os.path.lexists(place):
            keep_file(place, new)
        keep_file(old, place)
        restored.append(Restored(place, new if os.path.lexists(new) else None))
    return restored


def hash_place(place: Path) -> bytes | None:
    """Return the SHA-256 of a file, the `hash_link` of a link, or None for anything else. Raises OSError."""
    if place.is_symlink():
        return hash_link(os.readlink(place))
    if not place.is_file():
        return None
    with place.open("rb") as file:
        return hashlib.file_digest(file, "sha256").digest()


def hash_link(target: str) -> bytes:
    return b"link " + hashlib.sha256(os.fsencode(target)).digest()


def _list_entries() -> list[Path]:
    """Return the entries, the oldest first."""
    return sorted(locate_undo_folder().glob("[0-9]*-[0-9]*-*"))


def _read_index(entry: Path) -> _Index | None:
    with contextlib.suppress(FileNotFoundError, msgspec.DecodeError):  # its save was killed before it moved a file
        return msgspec.msgpack.decode((entry / _INDEX).read_bytes(), type=_Index)
    return None


def _make_room(size_bytes: int) -> None:
    for count, entry in enumerate(reversed(_list_entries()), 1):
        size_bytes += int(entry.name.split("-")[1])
        if size_bytes > BYTES_MAX or count >= ENTRIES_MAX:
            shutil.rmtree(entry, ignore_errors=True)
