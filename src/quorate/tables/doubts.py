"""The one error for everything about a table that only its user can decide."""

from __future__ import annotations

import shlex
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from quorate.errors import BadTable

QUESTION_LETTERS_MAX = 700
"""Ten lines of 80 letters, less what the command line and the callers add."""
FLAGS_LETTERS_MAX = 160


class Choice(NamedTuple):
    """One answer. `options` has keywords of `table` with their values, which replace those that were given."""

    options: Mapping[str, str]
    meaning: str
    """What the options do, as a phrase that can follow "to", such as `count every row`."""

    @property
    def flags(self) -> str:
        """The options as they are typed in a shell."""
        return " ".join(f"--{name.replace('_', '-')} {shlex.quote(value)}" for name, value in self.options.items())

    @property
    def spellings(self) -> str:
        """The options as keywords in Python, and in brackets as flags. The command line shows only the flags."""
        values = {name: int(value) if name == "header_row" else value for name, value in self.options.items()}
        keywords = ", ".join(f"{name}={value!r}" for name, value in values.items())
        return keywords.replace("  ", r" \x20") + f" ({self.flags})"  # an error's line has only single spaces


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
        offers = []
        for choice in choices:
            length = len(f", or {choice.flags} to {choice.meaning}")
            if length <= room and len(choice.flags) <= FLAGS_LETTERS_MAX:
                offers.append(f"{choice.spellings} to {choice.meaning}")
                room -= length
        self.fix = "pass " + ", or ".join(offers if len(offers) == len(choices) else [*offers, rest])
        if repair:
            self.fix = f"{repair}, or {self.fix}" if choices else repair


def _shorten(text: str, letters: int) -> str:
    """Cut out the middle of a text that a long name or cell has made longer than `letters`."""
    return text if len(text) <= letters else f"{text[: letters // 2 - 3]}...{text[-letters // 2 :]}"
