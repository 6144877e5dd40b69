"""The options with which `submit` starts a batch. They count only before the program's name."""

from dataclasses import dataclass
from pathlib import Path
from typing import Annotated

from cyclopts import Group, Parameter

BATCHES = Group("Batches", sort_key=1.6)
_SOURCES = ("--each", "--seeds", "--each-row")
BATCH_OPTIONS = {"submit": (*_SOURCES, "--out", "--force"), "quote": _SOURCES}
"""The options for batches that each command takes."""


@Parameter(name="*")
@dataclass(frozen=True, kw_only=True)
class RunSources:
    """The options that say what the runs of a batch are. A command has at most one of them."""

    each: Annotated[str | None, Parameter(group=BATCHES)] = None
    """A batch that runs the program once for each file that this quoted pattern matches, with the file for {} or as its
    last argument. A background process saves the results in elements/, also after you close the terminal. The same
    command later runs only what is missing. Put it before PROGRAM."""
    seeds: Annotated[str | None, Parameter(group=BATCHES)] = None
    """A batch with one run for each seed, such as 1-2000. The seed replaces {} in the arguments, is in
    SLURM_ARRAY_TASK_ID, and is a script's --seed. Put it before PROGRAM."""
    each_row: Annotated[str | None, Parameter(group=BATCHES)] = None
    """A batch with one run for each row of this table. A cell replaces {COLUMN} in the arguments, and {{ is a plain
    brace. Files that a row names are sent with its run. Put it before PROGRAM."""

    def list_given(self) -> dict[str, str]:
        """Return the values of those that were typed, by the name of the option."""
        values = {"each": self.each, "seeds": self.seeds, "each-row": self.each_row}
        return {name: value for name, value in values.items() if value is not None}


@Parameter(name="*")
@dataclass(frozen=True, kw_only=True)
class BatchOptions(RunSources):
    """The options that make `submit` start a batch."""

    out: Annotated[Path | None, Parameter(group=BATCHES)] = None
    """For a batch: create elements/ in this directory (default: the current one). Put it before PROGRAM."""
    force: Annotated[bool, Parameter(group=BATCHES)] = False
    """For a batch: also repeat the runs whose results are saved already. With --checkpoint-exit-code: discard the
    state, and begin again. Put it before PROGRAM."""
