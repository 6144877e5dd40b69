"""Formats the lines that tell the user what was chosen from conda-forge."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path

from quorate.environments.conda.question import Answer
from quorate.environments.conda.requirement import Requirement
from quorate.environments.version_options import YEARS, last_commit_time, suggest_commit_date
from quorate.files.file_formatting import some
from quorate.files.user_notes import DateNote

_WELL_KNOWN = ("pandas", "numpy", "r-tidyverse", "r-dplyr", "r-data.table", "r-ggplot2")


def describe_interpreter(
    version: str, packages: Mapping[str, str], requirements: Sequence[Requirement], origin: str
) -> str:
    """Return a line such as "4.5.3 with dplyr 1.1.4 and 61 more, from renv.lock". `packages` maps names to versions."""
    named = [one for one in requirements if one.name in packages and (one.need != "optional" or one.if_missing)]
    if not named:
        return f"{version}, from {origin}"
    ranks = {name: rank for rank, name in enumerate(_WELL_KNOWN)}
    first = min(named, key=lambda one: ranks.get(one.name, len(ranks)))
    title = first.title.removeprefix("r-")
    shown = first.format_version(packages[first.name])
    more = f" and {len(packages) - 1} more" if len(packages) > 1 else ""
    return f"{version} with {title} {shown}{more}, from {origin}"


def format_day(time_s: int) -> str:
    return datetime.fromtimestamp(time_s, UTC).date().isoformat()


def suggest_date(answer: Answer, unpinned: Sequence[Requirement], folder: Path) -> str:
    """Return advice to use `--as-of` if one of the `unpinned` packages is newer than the project's last change."""
    if not unpinned:
        return ""
    commit = last_commit_time(folder)
    time_s = commit.timestamp() if commit else _find_last_change(folder)
    later = [one.title for one in unpinned if time_s and answer.released_s.get(one.name, 0) > time_s]
    if commit or not later:
        return suggest_commit_date(later, commit, folder) if commit and later else ""
    message = f"the job uses versions of {some(later, 3)} that are newer than the files of the code"
    return DateNote(f"{message}; for those of their last change, add --as-of {format_day(int(time_s))}")


def _find_last_change(folder: Path) -> float:
    """Return when the directory's R code was last modified, or 0. Archived projects keep file times, but no commits."""
    with suppress(OSError, ValueError):
        time_s = max(one.stat().st_mtime for one in folder.iterdir() if one.suffix.lower() in (".r", ".rmd", ".qmd"))
        return time_s if datetime.fromtimestamp(time_s, UTC).year >= YEARS[0] else 0
    return 0
