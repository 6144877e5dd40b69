"""Describes the cluster to which one run submits its jobs."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path

from quorate.execute.engine import Execution
from quorate.execute.slurm.commands import Options


@dataclass(frozen=True)
class Cluster:
    """The Slurm settings of one run: the user's sbatch `options`, the `name` of all jobs, and their directory `spool`.

    With `needs_walls`, the code is untrusted, and a compute node that cannot isolate it refuses it. `sandboxes`
    collects the kinds of sandbox that the nodes used, and `processors` their checksums of processor-dependent
    instructions.
    """

    options: Options
    name: str
    spool: Path
    progress: Callable[[str, str], None]
    needs_walls: bool = False
    sandboxes: set[str] = field(default_factory=set)
    processors: list[Execution] = field(default_factory=list)
