"""Describes the cluster to which one run submits its jobs."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path


@dataclass(frozen=True)
class Cluster:
    """`options` are the user's own for sbatch. All jobs have the `name`, and their files are in `spool`.

    With `needs_walls`, the code is a stranger's, and runs on no node that cannot confine it. `sandboxes` collects the
    back ends that the nodes have used.
    """

    options: tuple[str, ...]
    name: str
    spool: Path
    progress: Callable[[str, str], None]
    needs_walls: bool = False
    sandboxes: set[str] = field(default_factory=set)
