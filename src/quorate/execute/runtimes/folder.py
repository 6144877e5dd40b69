"""Locates the directory that holds the installed runtimes and their packages."""

from __future__ import annotations

import os
from pathlib import Path

from quorate.files.tilde import expanded
from quorate.files.user_cache import cache_folder

VARIABLE = "QUORATE_RUNTIMES"
PACKAGES_NAME = "native"
"""The subdirectory that caches all downloaded packages. The native runtime also keeps its unpacked trees there."""


def find_runtimes_folder() -> Path:
    """Return the directory that QUORATE_RUNTIMES names, or else the one in the user's cache."""
    return Path(expanded(os.environ.get(VARIABLE) or cache_folder() / "runtimes")).absolute()
