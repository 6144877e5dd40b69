"""Asks git which files outside the current directory belong to the same project, such as `data/` beside `code/`."""

from __future__ import annotations

import os
import posixpath
from collections.abc import Collection
from pathlib import Path

from quorate.environments.projects.project import folders_above

GIT_S = 60  # the timeout of a git command


def git_variables() -> dict[str, str]:
    """Return the environment for running git in an untrusted repository. Callers must pass `-c core.fsmonitor=` too."""
    # Inside a git hook, GIT_* variables are set that would select another repository or index.
    variables = {name: value for name, value in os.environ.items() if name[:4] != "GIT_" or name[4:10] == "CONFIG"}
    # Without these settings, an untrusted repository could make git start a program to watch or fetch files.
    return variables | {"GIT_ALLOW_PROTOCOL": "", "GIT_NO_LAZY_FETCH": "1"}


def find_tracked(places: Collection[Path]) -> set[Path]:
    """Return the subset of `places`, which are real paths, that git tracks in the current directory's repository."""
    *_, top = folders_above(Path.cwd())
    tracked = list_tracked() if any(place.is_relative_to(top) for place in places) else set()
    return {place for place in places if place.as_posix() in tracked}


def find_untracked(places: Collection[Path]) -> set[Path]:
    """Return the subset of `places`, which are real paths, that lie in that repository but are not tracked."""
    *_, top = folders_above(Path.cwd())
    inside = [place for place in places if place.is_relative_to(top)]
    tracked = list_tracked() if inside else set()
    return {place for place in inside if tracked and place.as_posix() not in tracked}


def list_tracked() -> set[str]:
    """Return the absolute paths of the files that git tracks in the repository of the current directory.

    The set is empty if the repository contains the home directory, or tracks no file below the current directory.
    """
    here = Path.cwd()
    *_, top = folders_above(here)
    is_home = Path(os.path.realpath(os.path.expanduser("~"))).is_relative_to(top)
    if is_home or not os.path.lexists(top / ".git"):
        return set()
    listing = ask_git(top, "--work-tree=.", "ls-files", "-z")
    tracked = {posixpath.join(top.as_posix(), name) for name in listing.split("\0") if name}
    return tracked if any(path.startswith(f"{here.as_posix()}/") for path in tracked) else set()


def ask_git(folder: Path, *arguments: str) -> str:
    """Run git in a possibly untrusted repository, and return its output, or "" if it fails."""
    import subprocess  # imported lazily, because most scripts read no file outside the current directory

    command = ("git", "-c", "core.fsmonitor=", *arguments)
    try:
        done = subprocess.run(command, cwd=folder, env=git_variables(), capture_output=True, timeout=GIT_S, check=True)
    except (OSError, subprocess.SubprocessError):
        return ""
    return os.fsdecode(done.stdout)
