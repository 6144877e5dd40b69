"""Records the programs that a native script wants, and that the job lacks. The client knows whether the user has
them."""

import os
import posix

from . import note

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

SHELL = "/bin/sh"
_FOR_THE_SCREEN = ("", "clear", "cls", "color", "pause", "title")
_PROBES = (
    "fc-list",
    "lscpu",
    "ldconfig",
    "gcc",
    "cc",
    "ld",
    "objdump",
    "uname",
    "file",
    "pgrep",
    "ip",
    "ifconfig",
    "sh",
)
"""Libraries ask these about the machine, and do without."""


def wanted(program: "Any", is_own: bool) -> None:
    name = os.fsdecode(program)
    if is_own or os.path.basename(name) not in _PROBES:
        places = [name] if "/" in name else [f"{folder}/{name}" for folder in os.get_exec_path()]
        if not any(posix.access(place, os.X_OK) for place in places):
            note("programs", name)


def started(program: "Any", arguments: "Any", is_own: bool) -> None:
    if is_own and program == SHELL:
        in_shell(arguments[-1])
    wanted(program, is_own)


def in_shell(command: "Any") -> None:
    """`os.system` would only return a number, which few scripts read."""
    name = os.fsdecode(command).strip().partition(" ")[0]
    if name not in _FOR_THE_SCREEN:
        note("programs", "sh")  # the script may catch the error
        raise OSError(f"a job has no shell to run {name}; fix: do it in Python, or use --container")
