"""The one error for everything about a table that only its user can decide."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from quorate.errors import BadTable, Fix, Options

QUESTION_LETTERS_MAX = 700
"""Ten lines of 80 letters, less what the command line and the callers add."""
FLAGS_LETTERS_MAX = 160


class Choice(NamedTuple):
    """One answer. `options` has keywords of `table` with their values, which replace those that were given."""

    options: Mapping[str, str]
    meaning: str
    """What the options do, as a phrase that can follow "to", such as `count every row`."""

    def as_options(self) -> Options:
        """Return the options for a fix."""
        return Options(**{name: int(value) if name == "header_row" else value for name, value in self.options.items()})


class UnclearTable(BadTable):
    """A table can be read in several ways. `message` shows the row or sheet, and `choices` has the ways.

    If a choice leaves all rows and values as they are, it comes first. `fix` names those that fit on ten lines.
    `repair` says how to correct the file where no option can read all of it. There may then be no choice.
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
    """Cut out the middle of a text that a long name or cell has made longer than `letters`."""
    return text if len(text) <= letters else f"{text[: letters // 2 - 3]}...{text[-letters // 2 :]}"
