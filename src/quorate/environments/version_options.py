"""Defines and validates the options that determine the versions of a job's interpreter and packages."""

from __future__ import annotations

import os
import re
import subprocess
from collections.abc import Iterable
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import NamedTuple

from quorate.errors import Fix, InvalidField, MissingPackage, Options, UnreadableFile
from quorate.files.file_formatting import some
from quorate.files.user_notes import DateNote, VersionNote

GIT_S = 10  # the time limit for one git command
YEARS = (2000, 2999)  # the first and the last year that --as-of accepts
_CODE_FILES = tuple(f":(glob,icase)**/*.{suffix}" for suffix in ("py", "ipynb", "r", "rmd", "qmd"))
_MUCH_EARLIER = timedelta(days=180)  # another --as-of date is suggested only if it is earlier by more than this
_LONG_PAUSE = timedelta(days=365)  # a longer gap between commits may mark the end of the work
_COMMITS_MAX = 300
_WHOLE_HISTORY = 1_000_000  # a number of commits that is in effect no limit
_GIVE_DATE = "pass year, month and day: --as-of 2019-03-01"

NEAREST = Options(nearest_versions=True)
ACTIVATED = "activated"
"""The value of `--packages-from` that names the activated environment."""


class UnmetPin(MissingPackage):
    """A version that the project pins is unavailable. Callers must not fall back to another version or runtime."""


class Mismatch(VersionNote):
    """A difference from the user's own installation that stops a job, and is a note with `--nearest-versions`."""

    __slots__ = ("cause", "fix")
    cause: str
    fix: str

    def __new__(cls, cause: str, fix: str, public: str = "", details: tuple[str, ...] = ()) -> Mismatch:
        note = str.__new__(cls, f"{cause}; fix: {fix}")
        note.cause, note.fix, note.public, note.details = cause, fix, public or cause, details
        return note


def refuse_mismatches(notes: Iterable[str]) -> None:
    """Raise UnmetPin for the first `Mismatch` among the notes."""
    for note in notes:
        if isinstance(note, Mismatch):
            fix = Fix(f"{note.fix}; or accept the difference with ", NEAREST)
            raise UnmetPin(note.cause, field="dependencies", fix=fix)


class VersionOptions(NamedTuple):
    """The user's options for choosing versions.

    - `as_of` (`--as-of`, with a time zone): unpinned packages get the newest version of that time.
    - `nearest` (`--nearest-versions`): an unavailable pinned version is replaced by the nearest one that a job can run.
    - `packages_from` (`--packages-from`): the only environment file to read, instead of the project's own.
    - `python` (`--python-version`): a minor version of Python.
    - `packages` (`--package`): Python requirements in addition to the project's.
    - `for_service`: if `packages_from` names no Python, try files like .python-version, then Dockerfile or app.yaml.
    - `takes_environment` (`--packages-from activated`): copy the activated environment, and read no environment file.
    """

    as_of: datetime | None = None
    nearest: bool = False
    packages_from: Path | None = None
    python: str = ""
    packages: tuple[str, ...] = ()
    for_service: bool = False
    takes_environment: bool = False


def names_environment(packages_from: str | None) -> bool:
    """Return whether this value of `--packages-from` means the activated environment. A file of that name wins."""
    return packages_from == ACTIVATED and not os.path.isfile(ACTIVATED)


def version_options(as_of: str, nearest: bool, packages_from: Path | None, folder: Path) -> VersionOptions:
    """Parse and validate the options as typed. `folder` is the program's directory. Raises a UserError."""
    if packages_from is not None and not os.path.isfile(packages_from):
        fix = "pass a file such as requirements.txt or environment.yml"
        raise UnreadableFile(f"{packages_from} is not a file", field="packages-from", fix=fix)
    moment = _parse_as_of(as_of, folder) if as_of else None
    return VersionOptions(moment, nearest, packages_from and packages_from.absolute())


def last_commit_time(folder: Path) -> datetime | None:
    """Return the time of the last commit, or None if `folder` is in no git repository or git is not installed."""
    return next(iter(_list_commit_times(folder, 1, ())), None)


def _list_commit_times(folder: Path, count: int, patterns: tuple[str, ...]) -> list[datetime]:
    # Without these settings, the configuration of a stranger's repository could make git start a program,
    # to check a signature or to fetch a missing commit.
    command = (
        "git",
        "-c",
        "log.showSignature=false",
        "--no-pager",
        "log",
        f"-{count}",
        "--format=%cI",
        "--",
        *patterns,
    )
    variables = {**os.environ, "GIT_ALLOW_PROTOCOL": "", "GIT_NO_LAZY_FETCH": "1"}
    try:
        done = subprocess.run(
            command, cwd=folder, env=variables, stdin=subprocess.DEVNULL, capture_output=True, timeout=GIT_S
        )
        return [datetime.fromisoformat(line).astimezone(UTC) for line in done.stdout.decode().split()]
    except (OSError, ValueError, subprocess.TimeoutExpired):
        return []


def _find_end_of_work(folder: Path) -> datetime | None:
    """Return when the main work on the code ended, ignoring a few late commits that follow a long pause."""
    times = _list_commit_times(folder, _COMMITS_MAX, _CODE_FILES)
    late = times[: len(times) // 3]
    before_pauses = [earlier for later, earlier in zip(late, times[1:], strict=False) if later - earlier > _LONG_PAUSE]
    return min(before_pauses or times[:1], default=None)


def suggest_commit_date(packages: list[str], commit: datetime, folder: Path) -> DateNote:
    """Return the advice for unpinned `packages` whose versions were published after the project's last `commit`.

    Archivists and reviewers add commits years later, so the last change to the code in `folder` may be a better date.
    """
    message = f"the job uses versions of {some(packages, 3)} that are newer than the last commit ({commit.date()})"
    changed = _find_end_of_work(folder)
    if changed and commit - changed > _MUCH_EARLIER:
        return DateNote(f"{message}; for those with which the code was written, add --as-of {changed.date()}")
    return DateNote(f"{message}; for those of that day, add --as-of commit")


def suggest_earlier_date(as_of: datetime, folder: Path) -> str:
    """Return advice to try an earlier date, for a run that failed with the versions of `as_of`, or "".

    Authors install their packages when they begin, and seldom update them. Many commit only once the work is done.
    """
    times = _list_commit_times(folder, _WHOLE_HISTORY, _CODE_FILES)
    if not times:
        return ""
    moments = {"when half of the code was written": times[len(times) // 2]}
    moments |= {"when the work began": times[-1], "a year before the first commit": times[-1] - _LONG_PAUSE}
    for meaning, moment in moments.items():
        if as_of - moment > _MUCH_EARLIER and moment.year >= YEARS[0]:
            return f"if a package is too new for the code, try --as-of {moment.date()}, {meaning}"
    return ""


def _parse_as_of(text: str, folder: Path) -> datetime:
    """Parse the value of `--as-of`. A date means the end of that day in UTC, so it is the same on every machine."""
    if text == "commit":
        if moment := last_commit_time(folder):
            return moment
        raise InvalidField("git finds no commit for the program's directory", field="as-of", fix=_GIVE_DATE)
    try:
        moment = datetime.fromisoformat(text if re.search("[T ]", text) else f"{text}T23:59:59")
    except ValueError:
        raise InvalidField(f"{text[:40]!r} is not a date", field="as-of", fix=_GIVE_DATE) from None
    if not YEARS[0] <= moment.year <= YEARS[1]:
        limit = f"the years {YEARS[0]} to {YEARS[1]}"
        raise InvalidField(f"the date {text[:40]} is out of range", field="as-of", limit=limit, fix=_GIVE_DATE)
    return moment.astimezone(UTC) if moment.tzinfo else moment.replace(tzinfo=UTC)
