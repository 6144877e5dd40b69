"""The rule for `~` in a path that no shell has seen. `home/paths.py` needs it, so it imports only `os`."""

from __future__ import annotations

import os


def expanded(path: str | os.PathLike[str]) -> str:
    """`~` is the home folder, unless the path exists as written: releases took it as a name, and keys may lie there."""
    text = os.fspath(path)
    return os.path.expanduser(text) if text.startswith("~") and not os.path.lexists(text) else text
