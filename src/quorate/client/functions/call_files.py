"""Saves what the calls of a function have left in their directory, where the plain calls would have left it."""

from __future__ import annotations

import os
import sys
from collections import Counter
from collections.abc import Iterable, Mapping
from pathlib import Path

from quorate.client.records.run_record_check import RunRecord
from quorate.client.results.result_files import SavedFile, describe_folded, describe_unreplaced, save_files
from quorate.client.results.tree_entries import Deleted, Entry, Folder
from quorate.errors import InvalidField
from quorate.files.file_formatting import printable, some
from quorate.files.job_paths import name_of
from quorate.model.runs.segments import list_folders_above

_SAVE_APART = 'pass out="NEW_DIRECTORY"'


def save_call_files(
    name: str,
    made: Mapping[int, Mapping[str, Entry]],
    unsaved: list[tuple[list[int], RunRecord]],
    out: Path | None,
    *,
    is_local: bool,
) -> InvalidField | None:
    """Save the entries that the calls have `made`, and empty `unsaved`, which has the calls and the record of each job.

    If two calls wrote different content to one path, each call gets its own directory in `out`, as with `--array`.
    Return the error for files that did not get their names.
    """
    versions = Counter(path for path, _ in {file for files in made.values() for file in files.items()})
    contested = {path for path, count in versions.items() if count > 1} if unsaved else set()
    skipped = set() if out else set(contested)
    if contested or (out or Path()).resolve() != Path.cwd():  # a deleted input may have moved to a file elsewhere
        made = {place: _without_deleted(entries) for place, entries in made.items()}
    kept = dict.fromkeys(_list_emptied_together(made.values()), Folder())
    saved: list[SavedFile] = []
    while unsaved:
        places, record = unsaved[0]
        found = ((place, *entry) for place in places for entry in made.get(place, {}).items())
        entries = {f"{place}/{path}" if contested and out else path: entry for place, path, entry in found}
        if entries := {path: entry for path, entry in entries.items() if path not in skipped}:
            rules = record.choose_save_rules(is_local=is_local)
            tree = _without_filled_folders(kept | entries)
            saved += save_files(tree, out, record.right_to_replace, record.is_expected, rules=rules)
        saved += [SavedFile(lost, Path(lost), "lost") for lost in record.list_unaccepted_losses()]
        skipped.update(entries)
        del unsaved[0]
    if folded := describe_folded(saved):
        print(f"quorate: {folded}", file=sys.stderr)
    if contested and not out:
        message = printable(f"calls of {name} wrote different content to {some(sorted(map(name_of, contested)))}")
        fix = f"give each call its own file name or a temporary file, or {_SAVE_APART} for a directory for each call"
        return InvalidField(message, field="out", fix=fix)
    return describe_unreplaced(saved, _SAVE_APART)


def _without_deleted(entries: Mapping[str, Entry]) -> dict[str, Entry]:
    return {path: entry for path, entry in entries.items() if not isinstance(entry, Deleted)}


def _list_emptied_together(calls: Iterable[Mapping[str, Entry]]) -> list[str]:
    """Return the directories in which several calls have deleted files. Each call saw the files of the others there, so
    the directory must not go with its last file."""
    counts: Counter[str] = Counter()
    for entries in calls:
        deleted = (path for path, entry in entries.items() if isinstance(entry, Deleted))
        counts.update({folder for path in deleted for folder in list_folders_above(path)})
    return [folder for folder, count in counts.items() if count > 1 and os.path.isdir(folder)]


def _without_filled_folders(entries: Mapping[str, Entry]) -> dict[str, Entry]:
    """Omit each directory that one call has left empty, and in which another has made something."""
    filled = {folder for path in _without_deleted(entries) for folder in list_folders_above(path)}
    return {path: entry for path, entry in entries.items() if not (path in filled and isinstance(entry, Folder))}
