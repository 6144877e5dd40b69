"""Saves the files that the calls of a function have written, where the plain calls would have left them."""

from __future__ import annotations

import sys
from collections import Counter
from collections.abc import Mapping
from pathlib import Path

from quorate.client.records.run_record_check import RunRecord
from quorate.client.results.result_files import SavedFile, describe_folded, describe_unreplaced, save_files
from quorate.errors import InvalidField
from quorate.files.file_formatting import printable, some
from quorate.files.job_paths import name_of

_SAVE_APART = 'pass out="NEW_DIRECTORY"'


def save_call_files(
    name: str,
    made: Mapping[int, Mapping[str, bytes]],
    unsaved: list[tuple[list[int], RunRecord]],
    out: Path | None,
    *,
    is_local: bool,
) -> InvalidField | None:
    """Save the files that the calls have `made`, and empty `unsaved`, which has the calls and the record of each job.

    If two calls wrote different content to one path, each call gets its own directory in `out`, as with `--array`.
    Return the error for files that did not get their names.
    """
    versions = Counter(path for path, _ in {file for files in made.values() for file in files.items()})
    contested = {path for path, count in versions.items() if count > 1} if unsaved else set()
    skipped = set() if out else set(contested)
    saved: list[SavedFile] = []
    while unsaved:
        places, record = unsaved[0]
        found = ((place, *file) for place in places for file in made.get(place, {}).items())
        files = {f"{place}/{path}" if contested and out else path: content for place, path, content in found}
        if files := {path: content for path, content in files.items() if path not in skipped}:
            rules = record.choose_save_rules(is_local=is_local)
            saved += save_files(files, out, record.right_to_replace, record.is_expected, rules=rules)
        skipped.update(files)
        del unsaved[0]
    if folded := describe_folded(saved):
        print(f"quorate: {folded}", file=sys.stderr)
    if contested and not out:
        message = printable(f"calls of {name} wrote different content to {some(sorted(map(name_of, contested)))}")
        fix = f"give each call its own file name or a temporary file, or {_SAVE_APART} for a directory for each call"
        return InvalidField(message, field="out", fix=fix)
    return describe_unreplaced(saved, _SAVE_APART)
