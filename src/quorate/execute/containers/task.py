"""A run of a container."""

from __future__ import annotations

from quorate.execute.engine import Task

IN_WORKDIR = "workdir"
PINNED_PROCESSOR = "amd64"


class ContainerTask(Task, frozen=True, kw_only=True):
    """`module` is the saved image. The command is the name of the workspace, followed by `args`."""

    is_pinned: bool = False


def container_entry(processor: str, *, in_workdir: bool, pins: bytes = b"") -> str:
    """A provider offers each entry that it can run, so an older one gets no job that it would misunderstand. `pins` is
    their digest."""
    return " ".join(filter(None, (processor, IN_WORKDIR if in_workdir else "", pins.hex()[:16])))
