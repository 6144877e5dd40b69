"""Grades how certain it is that a run reaches a statement, such as an import."""

from __future__ import annotations

from enum import IntEnum


class Reach(IntEnum):
    """How certain it is that a failing statement stops the run."""

    HARMLESS = 0
    """The script catches the error, or never reaches the statement."""
    PERHAPS = 1
    SURELY = 2
