"""Turns the notes on packages whose versions differ from the project's into a part of a bundle's report."""

from __future__ import annotations

import os
import re
from collections.abc import Iterable

from quorate.bundle.format import DETAILS_MAX, REMARK_CHARACTERS_MAX, REMARKS_MAX, VersionChange
from quorate.files.file_formatting import printable
from quorate.files.user_notes import VersionNote


def list_version_changes(notes: Iterable[str]) -> tuple[VersionChange, ...]:
    """Return a publishable entry for each `VersionNote` among the notes."""
    return tuple(
        VersionChange(_make_public(note.public), tuple(map(_make_public, note.details[:DETAILS_MAX])))
        for note in notes
        if isinstance(note, VersionNote)
    )[:REMARKS_MAX]


def _make_public(text: str) -> str:
    """Remove URLs, which may contain a login or a token, and the directories of paths."""
    text = re.sub(r"\S*://\S*", "(an address)", text)
    for folder in (os.getcwd(), os.path.expanduser("~")):  # These paths may contain spaces.
        text = text.replace(folder, "/")
    return printable(re.sub(r"\S*[/\\]", "", text))[:REMARK_CHARACTERS_MAX]
