"""Builds launchers: shell scripts that run a command or a script for which the job's startup code has no support."""

from __future__ import annotations

import shlex

from quorate.files.operating_system import normal_path
from quorate.model.runs.workspace import RunFile

LAUNCHER_SUFFIX = ".launcher.sh"
"""The launcher of a script has the path of that script with this suffix."""
COMMAND_SUFFIX = ".command"
"""A step without a script is named after its program with this suffix, because the program may be a result."""
_START_COPY = """if [ -f {0} ] && [ ! -x {0} ]; then  # a large result of an earlier step is mounted read-only
    copy=$(mktemp) && install {0} "$copy" && exec -a {0} "$copy" "$@"
fi
"""


def write_launcher(command: str, script: str) -> RunFile:
    """Return the launcher that runs `script` with the `command` of its kind, and passes the step's arguments on."""
    return RunFile(script + LAUNCHER_SUFFIX, f'{command} {shlex.quote(script)} "$@"\n'.encode())


def write_command_launcher(program: str) -> RunFile:
    """Return the launcher that starts `program`, and passes the step's arguments on."""
    name = normal_path(program).replace("/", "-").lstrip(".-")
    text = _START_COPY if "/" in program else ""
    text += '{0} "$@"\n'
    return RunFile(name + COMMAND_SUFFIX + LAUNCHER_SUFFIX, text.format(shlex.quote(program)).encode())
