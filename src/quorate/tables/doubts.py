"""The one error for everything about a table that only its user can decide."""

from __future__ import annotations

import shlex
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from quorate.errors import BadTable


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
    """A table can be read in several ways. `message` shows the row or sheet, and `choices` has the ways."""

    def __init__(self, message: str, *, field: str, choices: Sequence[Choice]) -> None:
        super().__init__(
            message, field=field, fix="pass " + ", or ".join(f"{one.spellings} to {one.meaning}" for one in choices)
        )
        self.choices = tuple(choices)
