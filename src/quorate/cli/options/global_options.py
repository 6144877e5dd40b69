"""The options that every command has. They are separate from the job options, which import `quorate.model`."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Annotated

from cyclopts import Group, Parameter

from quorate.cli.terminal import render

EVERYWHERE = Group("Global options", sort_key=100)
HELP_ALL = "--help-all"


@Parameter(name="*")
@dataclass(frozen=True, kw_only=True)
class OutputOptions:
    json: Annotated[bool, Parameter(group=EVERYWHERE)] = False
    """Print one JSON document on standard output, even for errors."""

    def answer(self, data: object, *lines: str) -> int:
        """Print the result of a successful command, as JSON or as `lines`, and return the exit code 0."""
        if self.json:
            render.say_json(data)
        else:
            render.say("\n".join(lines))
        return 0

    def table(self, data: object, titles: Sequence[str], rows: Iterable[Sequence[object]], if_empty: str) -> int:
        """Print `data` as JSON, or else a table, or `if_empty` if there are no rows. Return the exit code 0."""
        if self.json or not (listed := list(rows)):
            return self.answer(data, if_empty)
        render.say_table(titles, listed)
        return 0


PLAIN = OutputOptions()
