"""Turns the task of a container into the command of its jail."""

from __future__ import annotations

import msgspec

from quorate.crypto.digests import digest
from quorate.execute.containers.task import IN_WORKDIR, ContainerTask
from quorate.execute.containers.tree import WORK
from quorate.execute.pins.pinning import pinned
from quorate.execute.sandbox.command import JailCommand


def container_command(task: ContainerTask, working_folder: str) -> JailCommand:
    command = JailCommand(
        argv=(task.workspace.name, *task.args),
        limits=task.limits,
        environment=task.workspace.environment,
        stdin=task.stdin,
        files=task.workspace.files,
        folder=f"/{WORK}",
        started_ms=task.started_ms,
        image=".",
        image_folder=working_folder if IN_WORKDIR in task.entry.split() else "",
    )
    if not task.is_pinned:
        return command
    given = msgspec.msgpack.encode((command.argv, command.environment, command.stdin, command.files))
    return pinned(command, digest("container random", task.digest, given))
