"""Locates the user's cache directory, and checks whether programs may run from a directory."""

from __future__ import annotations

import os
from pathlib import Path

from quorate.files.operating_system import IS_WINDOWS, locate_windows_folder


def cache_folder() -> Path:
    """Return the directory in which Quorate stores what it has downloaded or compiled for this user."""
    if IS_WINDOWS and not os.environ.get("XDG_CACHE_HOME"):
        return Path(locate_windows_folder("cache"))
    return Path(os.environ.get("XDG_CACHE_HOME") or os.path.expanduser("~/.cache"), "quorate").absolute()


def forbids_execution(place: int | os.PathLike[str] | str) -> bool:
    """Return whether this file or directory is on a `noexec` mount."""
    return bool(os.statvfs(place).f_flag & getattr(os, "ST_NOEXEC", 0))
