"""The part of a program's source that is sent with a function. `source_excerpt` builds it."""

from __future__ import annotations

from typing import NamedTuple


class Setting(NamedTuple):
    """A line that configures a library. If it seeds the global `generator` of that package, the run shows whether that
    matters."""

    line: int
    generator: str = ""


class Excerpt(NamedTuple):
    """The source that defines a function, and the plain values that the function expects among its globals.

    `settings` lists the lines that configure a library, which are not sent. `objects` has the other globals with the
    caller's values, of which `imported` names those bound by an import, and `described` the instances that `text` does
    not create. `added` maps the id of each further function to its name.
    """

    text: str
    values: dict[str, object]
    settings: list[Setting]
    objects: dict[str, object]
    imported: list[str]
    described: list[str]
    added: dict[int, str]
