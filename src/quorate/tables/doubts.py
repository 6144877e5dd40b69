"""Defines `UnclearTable`, the error for every ambiguity in a table that the user must resolve."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from quorate.errors import BadTable, Fix, Options

QUESTION_LETTERS_MAX = 700
"""The length limit of the error: ten lines of 80 characters, minus the text that the CLI and the callers add."""
FLAGS_LETTERS_MAX = 160


class Choice(NamedTuple):
    """One way to resolve an ambiguity. `options` holds keyword arguments of `table`, which override the given ones."""

    options: Mapping[str, str]
    meaning: str
    """What the options do, as a phrase that can follow "to", such as `count every row`."""

    def as_options(self) -> Options:
        """Return the choice as `Options`, for the fix in an error message."""
        return Options(**{name: int(value) if name == "header_row" else value for name, value in self.options.items()})


class UnclearTable(BadTable):
    """Raised when a table can be read in several ways. `message` shows the row or sheet, and `choices` the ways.

    A choice that keeps all rows and values unchanged comes first. `fix` lists as many choices as fit on ten lines.
    `repair` explains how to correct the file if no option can read all of it; `choices` may then be empty.
    """

    def __init__(self, message: str, *, field: str, choices: Sequence[Choice], repair: str = "") -> None:
        super().__init__(_shorten(message, 300), field=_shorten(field, 160))
        self.choices = tuple(choices)
        rest = "--json to list all options (`choices` in Python)"
        room = QUESTION_LETTERS_MAX - len(self.message) - len(self.field) - len(rest) - len(repair)
        offers: list[Fix | str] = []
        for choice in choices:
            flags = choice.as_options().for_command_line()
            length = len(f", or {flags} to {choice.meaning}")
            if length <= room and len(flags) <= FLAGS_LETTERS_MAX:
                offers.append(Fix(choice.as_options(), f" to {choice.meaning}"))
                room -= length
        if len(offers) < len(choices):
            offers.append(rest)
        self.fix = Fix.join(", or ", (repair, Fix("pass ", Fix.join(", or ", offers)) if offers else ""))


def _shorten(text: str, letters: int) -> str:
    """Shorten the text to at most `letters` characters by replacing its middle with "..."."""
    return text if len(text) <= letters else f"{text[: letters // 2 - 3]}...{text[-letters // 2 :]}"
