"""Turns the task of a script into the command of its jail. Results depend on all of this, so a change after a release
needs the next `RECIPE` in root.py."""

from __future__ import annotations

import msgspec

from quorate.crypto.digests import digest
from quorate.execute.engine import Task
from quorate.execute.pins.pinning import pinned
from quorate.execute.sandbox.command import JailCommand, JailMount

PYTHON = "/usr/bin/python3"
FOLDER = "/.job"
DATA = "/dev/job/data"
"""Where the files of data sets are mounted. The working folder has links to them, because the starter moves it."""
LINKS = {"/bin": "usr/bin", "/lib": "usr/lib", "/lib64": "usr/lib64"}
ENVIRONMENT = ("HOME=/tmp", "LANG=C.UTF-8", "PATH=/usr/bin", "PYTHONDONTWRITEBYTECODE=1")
ACCOUNTS = {"/etc/passwd": b"job:x:1000:1000::/tmp:/bin/sh\n", "/etc/group": b"job:x:1000:\n"}


def script_command(task: Task, mounts: tuple[JailMount, ...]) -> JailCommand:
    """`mounts` bring interpreter, wheels and data sets."""
    workspace = task.workspace
    data = {f"{FOLDER}/{file.path}": f"{DATA}/{file.path}" for one in workspace.data for file in one.files}
    command = JailCommand(
        argv=(PYTHON, "--", workspace.name, *task.args),
        limits=task.limits,
        environment=ENVIRONMENT + workspace.environment,
        stdin=task.stdin,
        files=workspace.files,
        folder=FOLDER,
        started_ms=task.started_ms,
        mounts=mounts,
        links=LINKS | data,
        system_files=ACCOUNTS,
    )
    # The date is left out, so the same script with the same input draws the same numbers tomorrow.
    given = msgspec.msgpack.encode((command.argv, command.environment, command.stdin, command.files))
    return pinned(command, digest("native random", task.digest, given))
