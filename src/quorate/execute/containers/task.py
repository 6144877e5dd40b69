"""A run of a container."""

from __future__ import annotations

from quorate.execute.engine import Task


class ContainerTask(Task, frozen=True, kw_only=True):
    """`module` is the saved image. The command is the name of the workspace, followed by `args`."""
