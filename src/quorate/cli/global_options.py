"""The options that every command has. They stand apart from those of a job, which need the model."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated

from cyclopts import Group, Parameter

from quorate.cli import render

EVERYWHERE = Group("Everywhere", sort_key=100)


@Parameter(name="*")
@dataclass(frozen=True, kw_only=True)
class OutputOptions:
    """The options that every command has."""

    json: Annotated[bool, Parameter(group=EVERYWHERE)] = False
    """Print one JSON document on standard output, also for errors."""

    def answer(self, data: object, *lines: str) -> int:
        """Prints the answer of a command that has succeeded, as JSON or for people. Returns the exit code."""
        if self.json:
            render.say_json(data)
        else:
            render.say("\n".join(lines))
        return 0


PLAIN = OutputOptions()
