"""Says where a recipe runs. A place may refuse a recipe, but it never changes what decides the results."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING, NamedTuple, TypeAlias

if TYPE_CHECKING:
    from quorate.execute.engine import Execution, Glimpse, Task
    from quorate.execute.slurm.cluster import Cluster

Watch: TypeAlias = Callable[["Glimpse"], Awaitable[None]]
"""Is told what a guest has written so far."""


class Place(NamedTuple):
    """By default, the sandboxes start on this machine. The host of `--on` is the place of the process that runs there.

    With a `cluster`, each native sandbox is a Slurm job. `workers` runs a task on a worker that has started already, or
    returns None.
    """

    cluster: Cluster | None = None
    workers: Callable[[Task, Watch], Awaitable[Execution | None]] | None = None


HERE = Place()
