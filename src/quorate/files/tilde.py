"""Expands `~` in a path that no shell has processed. It imports only `os`, as the low-level `home/paths.py` uses it."""

from __future__ import annotations

import os


def expanded(path: str | os.PathLike[str]) -> str:
    """Expand `~`, unless the path exists as written: older releases may have put keys in a directory named `~`."""
    text = os.fspath(path)
    return os.path.expanduser(text) if text.startswith("~") and not os.path.lexists(text) else text
