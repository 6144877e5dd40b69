"""Describes the cluster to which one run submits its jobs."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path

from quorate.execute.engine import Execution
from quorate.execute.slurm.commands import Options


@dataclass(frozen=True)
class Cluster:
    """`options` are the user's own for sbatch. All jobs have the `name`, and their files are in `spool`.

    With `needs_walls`, the code is a stranger's, and runs on no node that cannot confine it. `sandboxes` collects the
    back ends that the nodes have used, and `processors` their results of `make_processor_task`.
    """

    options: Options
    name: str
    spool: Path
    progress: Callable[[str, str], None]
    needs_walls: bool = False
    sandboxes: set[str] = field(default_factory=set)
    processors: list[Execution] = field(default_factory=list)
