"""The options with which `submit` starts a batch. They count only before the program's name."""

from dataclasses import dataclass
from pathlib import Path
from typing import Annotated

from cyclopts import Group, Parameter

BATCHES = Group("Batches", sort_key=1.6)
BATCH_OPTIONS = {"submit": ("--each", "--out", "--force"), "quote": ("--each",)}
"""The options for batches that each command takes."""


@Parameter(name="*")
@dataclass(frozen=True, kw_only=True)
class BatchOptions:
    """The options that make `submit` start a batch."""

    each: Annotated[str | None, Parameter(group=BATCHES)] = None
    """Start a batch that runs the program once for each file that this quoted pattern matches, with the file for {} or
    as its last argument. A background process saves the results in elements/, also after you close the terminal. The
    same command later runs only what is missing. Put it before PROGRAM."""
    out: Annotated[Path | None, Parameter(group=BATCHES)] = None
    """With --each: create elements/ in this directory (default: the current one). Put it before PROGRAM."""
    force: Annotated[bool, Parameter(group=BATCHES)] = False
    """With --each: also run the files whose results are saved already. With --checkpoint-exit-code: discard the state,
    and begin again. Put it before PROGRAM."""
