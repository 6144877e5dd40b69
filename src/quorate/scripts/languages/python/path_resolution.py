"""Resolves the file names that a script uses to paths in the job and on this machine."""

from __future__ import annotations

import os
import posixpath
import re
import stat
from collections.abc import Iterator, Sequence
from contextlib import suppress
from fnmatch import fnmatchcase
from itertools import islice
from pathlib import Path
from typing import NamedTuple

from quorate.files.job_paths import OUTSIDE, JobFolders
from quorate.scripts.excluded_files import Sieve
from quorate.scripts.languages.python.file_calls import ANY, SCRIPT_FOLDER, UP, WORKING_FOLDER, PathUse

GUESSED_ENTRIES_MAX = 3000
_OF_THE_MACHINE = r"/(dev|proc|sys|run)(/|$)|/\.docker"


class Target(NamedTuple):
    """The file or folder to which a name in a script resolves.

    `path` is in the job and `source` on this machine. Below them lies `pattern`, if the script lists files or computes
    their names. In the second case `is_guess` is set: the script may need only some of the matches.
    """

    path: str
    source: Path
    pattern: str = ""
    is_guess: bool = False
    is_vague: bool = False
    """Whether so little of the name is stated that its matches mean nothing."""

    @property
    def shown(self) -> str:
        return os.path.normpath(os.path.join(self.source, self.pattern))

    @property
    def is_outside(self) -> bool:
        return f"{self.path}/".startswith(OUTSIDE)


class Locator(NamedTuple):
    """Resolves a script's file names. Its folder is `inside` in the job, and `folder` on this machine."""

    inside: str
    folder: Path
    job: JobFolders

    def of(self, use: PathUse, base: str | None) -> Target | None:
        """Return the target of a use, or None if its name cannot be resolved to an ordinary path.

        `base` is the name of the folder that the script has changed to; None if that is unknown.
        """
        name = use.name
        is_guess = ANY in use.name + use.pattern
        if not name.startswith(("/", "~", SCRIPT_FOLDER, WORKING_FOLDER)) or name.startswith(WORKING_FOLDER):
            if base is None:
                return None
            name = posixpath.join(base, name.replace(WORKING_FOLDER, ".", 1)) if base else name
        if re.search(r"[\0\n]|://|.[\2\3]", name) or re.match(_OF_THE_MACHINE, name) or len(name) > 1024:
            return None
        names = name.split("/")
        stated = next((place for place, each in enumerate(names) if ANY in each), len(names))
        rest = [re.sub(r"([*?[])", r"[\1]", each) for each in names[stated:]]
        pattern = re.sub(f"{ANY}+", "*", "/".join(filter(None, (*rest, use.pattern if use.kind == "list" else ""))))
        is_bare = all(each in ("", ".", "..", "~", "tmp", UP, SCRIPT_FOLDER, WORKING_FOLDER) for each in names[:stated])
        path, source = self._ends("/".join(names[:stated]) or ("/" if name.startswith("/") else "."))
        return Target(path, source, pattern, is_guess, is_guess and is_bare and pattern.startswith("*"))

    def _ends(self, name: str) -> tuple[str, Path]:
        first, _, rest = name.partition("/")
        starts = {SCRIPT_FOLDER: (self.inside or ".", self.folder), WORKING_FOLDER: (".", Path())}
        path, folder = starts.get(first, (first or "/", Path(os.path.expanduser(first or "/"))))
        rest = rest.replace(UP, "..").lstrip("/")
        source = os.path.normpath(folder / rest)
        return self.job.path_of(posixpath.join(path, rest)), Path(
            os.path.relpath(source) if first in starts else source
        )


def base_after(use: PathUse, base: str | None) -> str | None:
    """Return the current folder of the script after this use."""
    if use.kind != "chdir":
        return base
    if base is None or ANY in use.name or not use.is_sure:
        return None
    is_whole = use.name.startswith(SCRIPT_FOLDER)
    return use.name if is_whole else posixpath.join(base, use.name.replace(WORKING_FOLDER, ".", 1))


def covers(place: Target, path: str) -> bool:
    """Return whether the path in the job is that place, lies in it, or may match its pattern."""
    if not place.pattern:
        return f"{path}/".startswith(f"{place.path}/")
    top = f"{place.path}/" if place.path else ""
    return path.startswith(top) and fnmatchcase(path.removeprefix(top), place.pattern.replace("**/", "*"))


def kind_of(source: Path) -> str:
    """Return "file" or "dir" for what is at this path, or "" for anything else."""
    with suppress(OSError, ValueError):
        mode = os.stat(source).st_mode
        return "file" if stat.S_ISREG(mode) else "dir" if stat.S_ISDIR(mode) else ""
    return ""


def matches(place: Target, *, sees_hidden: bool) -> Iterator[str]:
    """Yield the paths that match the target's pattern, relative to its folder.

    Wildcards enter no folder of tools or keys, and `**` follows no link. For a guess, very large folders are skipped.
    """
    return _below(place, "", [each for each in place.pattern.split("/") if each], sees_hidden)


def _below(place: Target, inner: str, steps: Sequence[str], sees_hidden: bool) -> Iterator[str]:
    if not steps:
        yield inner
        return
    step = steps[0]
    rest = steps[1:]
    if not re.search(r"[*?[]", step):
        if os.path.exists(place.source / inner / step):
            yield from _below(place, posixpath.join(inner, step), rest, sees_hidden)
        return
    if step == "**":
        yield from _below(place, inner, rest or ["*"], sees_hidden)
    for entry in _entries(place.source / inner, GUESSED_ENTRIES_MAX if place.is_guess else None):
        name = entry.name
        is_folder = entry.is_dir(follow_symlinks=step != "**")
        if (name[0] == "." and step[0] != "." and not sees_hidden) or not fnmatchcase(name, step):
            continue
        if is_folder and not Sieve().passes(Path(entry), place.source, is_folder=True):
            continue
        if is_folder or not (rest or step == "**"):
            yield from _below(place, posixpath.join(inner, name), steps if step == "**" else rest, sees_hidden)


def _entries(folder: Path, most: int | None) -> Iterator[os.DirEntry[str]]:
    with suppress(OSError, ValueError), os.scandir(folder) as entries:
        if most is None:
            yield from entries
        elif len(first := list(islice(entries, most + 1))) <= most:
            yield from first
