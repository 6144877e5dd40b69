"""Writes what a result has besides the content of its files, once those are saved. Functions raise OSError."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Mapping
from pathlib import Path

from quorate.client.results.tree_entries import Deleted, Entry, Folder, Link
from quorate.files.operating_system import is_link, rename_over
from quorate.files.replacement import name_draft
from quorate.files.undo import keep_file


def set_executable(place: Path, is_executable: bool) -> None:
    """Let those who may read a file also run it, or let nobody run it."""
    mode = place.lstat().st_mode & 0o777
    wanted = mode | (mode & 0o444) >> 2 if is_executable else mode & 0o666
    if not is_link(place) and bool(mode & 0o100) != is_executable:
        place.chmod(wanted)


def complete_tree(entries: Mapping[Path, Entry], backups: Mapping[Path, Path], root: Path, *, kept: set[Path]) -> None:
    """Delete inputs, and make directories and links. The links come last, so that nothing is written through one.

    A directory goes with its last file, unless it is `kept`.
    """
    deleted = [place for place, entry in entries.items() if isinstance(entry, Deleted)]
    for place in deleted:
        if place in backups:
            keep_file(place, backups[place])
        else:
            place.rmdir()
    for folder in sorted(_list_parents(deleted, root) - kept, reverse=True):
        with contextlib.suppress(OSError):  # it has other files
            folder.rmdir()
    for place, entry in entries.items():
        if isinstance(entry, Folder | Link):
            (place if isinstance(entry, Folder) else place.parent).mkdir(parents=True, exist_ok=True)
    for place, entry in entries.items():
        if isinstance(entry, Link):
            _write_link(place, entry.target, backups.get(place))


def _list_parents(places: list[Path], root: Path) -> set[Path]:
    """Return the directories between `root` and these places."""
    inner = (place.relative_to(root) for place in places)
    return {root / one for path in inner if ".." not in path.parts for one in path.parents[:-1]}


def _write_link(place: Path, target: str, backup: Path | None) -> None:
    draft = place.with_name(name_draft())
    os.symlink(target, draft, target_is_directory=(place.parent / target).is_dir())
    if backup:
        keep_file(place, backup)
    rename_over(draft, place)
