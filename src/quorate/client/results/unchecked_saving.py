"""Saves and describes the part of a result that `--vote-on` or a limit of time leaves unchecked."""

from __future__ import annotations

import os
import posixpath
from itertools import count
from pathlib import Path
from typing import Any, NamedTuple

from quorate.client.results.result_files import SavedFile, describe_folded
from quorate.client.results.unchecked import Unchecked, save_unchecked
from quorate.errors import QuorateError
from quorate.files.file_formatting import file_size, plural, printable, some

NAMES_MAX = 3


class SavedUnchecked(NamedTuple):
    """The unchecked part of a result, and where it is. `problem` is the reason why it could not be saved."""

    unchecked: Unchecked
    folder: Path
    saved: list[SavedFile]
    problem: str = ""

    def describe(self) -> str:
        """Return a phrase such as `the log and 1 other file are one provider's, and unchecked, in DIRECTORY/`."""
        unchecked = self.unchecked
        if unchecked.is_missing:
            return ""
        names = [name for name, data in (("the log", unchecked.log), ("the printed output", unchecked.output)) if data]
        others = len(unchecked.files) + len(unchecked.omitted)
        if others:
            names.append(plural(others, "unfinished file" if unchecked.is_unfinished else "other file"))
        if not names:
            return "one provider says that there was no other output" if unchecked.provider else ""
        subject = " and ".join(filter(None, (", ".join(names[:-1]), names[-1])))
        verb = "are" if len(names) > 1 or others > 1 else "is"
        state = "one provider's, and unchecked" if unchecked.provider else "what a vote would leave unchecked"
        is_saved = any(file.how != "withheld" for file in self.saved)
        return f"{subject} {verb} {state}" + (f", in {self.folder}/" if is_saved else "")

    def list_notes(self) -> list[str]:
        """Return a line for each reason why something is not in the directory."""
        notes = []
        if self.unchecked.is_missing:
            notes.append("no provider has delivered a readable copy of the unchecked log and other files")
        if large := [f"{path} ({file_size(size_bytes)})" for path, size_bytes in self.unchecked.omitted.items()]:
            when = "from a run that ends in time" if self.unchecked.is_unfinished else "if it is voted on"
            notes.append(f"not returned: {some(large, NAMES_MAX)}; a file of that size returns only {when}")
        if withheld := [file.path for file in self.saved if file.how == "withheld"]:
            names = some(withheld, NAMES_MAX)
            notes.append(f"left out {names}, which your tools might run (--out NEW_DIRECTORY saves all)")
        if folded := describe_folded(self.saved):
            notes.append(folded)
        if self.problem:
            notes.append(f"the unchecked files were not saved: {self.problem}")
        return notes

    def as_data(self) -> dict[str, Any]:
        unchecked = self.unchecked
        return {
            "provider": unchecked.provider or None,
            "directory": str(self.folder),
            "files": [{"place": str(file.place), "how": file.how} for file in self.saved],
            "omitted": [{"path": path, "bytes": size_bytes} for path, size_bytes in unchecked.omitted.items()],
            "missing": unchecked.is_missing,
            "error": self.problem or None,
        }


def keep_unchecked(unchecked: Unchecked, out: Path | None, prefix: str, job: str) -> SavedUnchecked:
    """Save the unchecked part in a directory of its own, which is in `out` or else in the current directory. Its path
    is `prefix`, `job-` and the start of the job's id. A local run has no `job`, and gets the first free number."""
    root = out or Path()
    numbered = (f"{prefix}here-{number}" for number in count(1))
    name = f"{prefix}job-{job[:8]}" if job else next(name for name in numbered if not os.path.lexists(root / name))
    if unchecked.is_unfinished and job:
        name = posixpath.join(posixpath.dirname(prefix), f"unfinished-{job[:8]}")
    folder = root / name
    try:
        return SavedUnchecked(unchecked, folder, save_unchecked(unchecked, out, f"{name}/"))
    except QuorateError as error:  # one provider must not be able to make a voted job fail
        return SavedUnchecked(unchecked, folder, [], printable(error.message))


def keep_timed_out(error: QuorateError, unchecked: Unchecked | None, out: Path | None, prefix: str, job: str) -> None:
    """Save what a job without a result has left, if anything, and add its place to the job's `error`."""
    if unchecked and (unchecked.output or unchecked.files or unchecked.omitted or unchecked.log):
        rest = keep_unchecked(unchecked, out, prefix, job)
        error.message = printable("; ".join((error.message, rest.describe(), *rest.list_notes())))
