"""The directory of the user's cache, and whether programs may run from a directory."""

from __future__ import annotations

import os
from pathlib import Path


def cache_folder() -> Path:
    """Where Quorate keeps what it has downloaded or compiled for this user."""
    return Path(os.environ.get("XDG_CACHE_HOME") or os.path.expanduser("~/.cache"), "quorate").absolute()


def forbids_execution(place: int | os.PathLike[str] | str) -> bool:
    """Whether this file or folder lies on a mount with `noexec`."""
    return bool(os.statvfs(place).f_flag & getattr(os, "ST_NOEXEC", 0))
