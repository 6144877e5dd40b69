"""The shell script through which a job starts a step in a language that the starter does not know."""

from __future__ import annotations

import shlex

from quorate.model.workspace import RunFile

LAUNCHER_SUFFIX = ".launcher.sh"
"""The launcher of a script has the path of that script with this suffix."""


def write_launcher(command: str, script: str) -> RunFile:
    """Return the launcher that runs `script` with the `command` of its kind, and passes the step's arguments on."""
    return RunFile(script + LAUNCHER_SUFFIX, f'{command} {shlex.quote(script)} "$@"\n'.encode())
