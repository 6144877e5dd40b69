"""Expands `~` in a path that no shell has processed. The low-level `home/paths.py` needs it, so it imports only
`os`."""

from __future__ import annotations

import os


def expanded(path: str | os.PathLike[str]) -> str:
    """Expand `~`, unless the path exists as written: older releases took `~` literally, and keys may be there."""
    text = os.fspath(path)
    return os.path.expanduser(text) if text.startswith("~") and not os.path.lexists(text) else text
