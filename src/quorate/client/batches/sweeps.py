"""A *sweep* runs a program once for each seed of a range, or for each row of a table."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence

import msgspec

from quorate.model.runs.step_array import PLACEHOLDER

RUNS_MAX = 100_000
SEED_COLUMN = "seed"
_BRACES = re.compile(r"\{\{|\}\}|\{([^{}]*)\}")


class SweepRun(msgspec.Struct, frozen=True, array_like=True):
    """One seed or row. `folder` is the name of its directory in `elements/`, and `cells` has a value for each column.
    `files` are the relative paths of the files that only this run gets."""

    name: str
    folder: str
    cells: tuple[str, ...]
    files: tuple[str, ...] = ()


class Sweep(msgspec.Struct, frozen=True):
    """The runs of a sweep. A batch stores them, so the user may edit the table meanwhile. With `has_seeds`, the only
    column is the seed."""

    columns: tuple[str, ...]
    runs: list[SweepRun]
    has_seeds: bool = False

    def fill(self, words: Sequence[str], run: SweepRun) -> list[str]:
        """Return the arguments of the run."""
        if self.has_seeds:
            return [word.replace(PLACEHOLDER, run.cells[0]) for word in words]
        return fill_columns(words, dict(zip(self.columns, run.cells, strict=True)))

    @property
    def option(self) -> str:
        return "seeds" if self.has_seeds else "each-row"


def list_placeholders(words: Sequence[str]) -> list[str]:
    """Return the names of the columns that the words have in braces, each once and in their order."""
    names = (found[1] for word in words for found in _BRACES.finditer(word))
    return list(dict.fromkeys(name for name in names if name is not None))


def fill_columns(words: Sequence[str], cells: Mapping[str, str]) -> list[str]:
    """Replace each `{column}` with its cell, and each doubled brace with one. Braces in a cell stay as they are."""
    return [_BRACES.sub(lambda found: found[0][0] if found[1] is None else cells[found[1]], word) for word in words]
