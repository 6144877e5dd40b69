"""Where the project and its packages lie."""

from __future__ import annotations

PROJECT = "/app/"
PACKAGES = "/app/.packages/"


def is_own(path: str) -> bool:
    """Whether the file belongs to the project, and not to a library."""
    return path.startswith(PROJECT) and not path.startswith(PACKAGES)
