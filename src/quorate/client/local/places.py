"""Defines where a recipe runs. A place may refuse a recipe, but never changes anything that affects the results."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING, NamedTuple, TypeAlias

if TYPE_CHECKING:
    from quorate.execute.engine import Execution, Glimpse, Task
    from quorate.execute.slurm.cluster import Cluster

Watch: TypeAlias = Callable[["Glimpse"], Awaitable[None]]
"""A callback that receives the output that a guest has written so far."""


class Place(NamedTuple):
    """Where sandboxes start, by default on this machine. With `--on`, the process on the remote host has its own.

    With a `cluster`, each native sandbox is a Slurm job. `workers` runs a task on a running worker, or returns None.
    """

    cluster: Cluster | None = None
    workers: Callable[[Task, Watch], Awaitable[Execution | None]] | None = None


HERE = Place()
