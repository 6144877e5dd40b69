"""Validates what analysts and checkers write about single outputs: descriptions, and reasons for refusals."""

from __future__ import annotations

import unicodedata
from collections.abc import Mapping, Sequence

from quorate.errors import InvalidField
from quorate.files.file_formatting import some
from quorate.products.requests.rules.documents import NOTE_CHARACTERS_MAX, OutputNote


def parse_notes(words: Sequence[str], asked: Sequence[str], field: str) -> dict[str, str]:
    """Return the texts by name from options of the form NAME=TEXT. Both parts may contain an equals sign."""
    texts: dict[str, str] = {}
    for word in words:
        name = max((name for name in asked if word.startswith(f"{name}=")), key=len, default="")
        if not name or name in texts:
            message = f"{word[:80]!r} names {'an output again' if name else 'no output that the request asks for'}"
            raise InvalidField(message, field=field, fix=f"write NAME=TEXT at most once for each of {some(asked, 20)}")
        texts[name] = word[len(name) + 1 :]
    return texts


def build_notes(texts: Mapping[str, str], asked: Sequence[str], field: str) -> tuple[OutputNote, ...]:
    """Return the notes to sign, in the order of `asked`. Raises InvalidField.

    Only names that the analyst has signed are accepted. Any other name may have been computed from the real data, and
    a note about the log would show that the run has failed.
    """
    if others := [name for name in texts if name not in asked]:
        message = f"the request does not ask for {some(others)}, so the analyst must not be told that name"
        raise InvalidField(message, field="file", fix=f"choose from {some(asked, 20)}")
    for name, text in texts.items():
        require_line(text, f"the text about {some([name])}", field)
    return tuple(OutputNote(name, texts[name]) for name in asked if name in texts)


def require_line(text: str, subject: str, field: str) -> None:
    """Raise InvalidField unless `text` is one line that is neither empty nor too long."""
    if odd := next((character for character in text if not character.isprintable()), ""):
        name = unicodedata.name(odd, f"U+{ord(odd):04X}")
        message = f"{subject} must be one line of plain text, but character {text.index(odd) + 1} is {name}"
        raise InvalidField(message, field=field, fix="remove that character, or replace it with an ordinary space")
    if not text.strip() or len(text) > NOTE_CHARACTERS_MAX:
        limit = f"1 to {NOTE_CHARACTERS_MAX:,} characters"
        raise InvalidField(f"{subject} must be one line of plain text", field=field, limit=limit, fix="reword it")
