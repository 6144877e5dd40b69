"""How surely a run gets to a statement, such as an import."""

from __future__ import annotations

from enum import IntEnum


class Reach(IntEnum):
    """What a statement that cannot work means for a run."""

    HARMLESS = 0
    """The script catches the error, or never gets there."""
    PERHAPS = 1
    SURELY = 2
