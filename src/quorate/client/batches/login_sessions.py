"""Keeps a feeder alive after a logout on a machine with systemd.

A new POSIX session is not enough there. systemd ends the processes of a login session if `KillUserProcesses` is set,
and those of a desktop's terminal in any case. A scope of the user's own service manager outlives both, but that manager
itself ends with the user's last session, unless the user has enabled *lingering*.
"""

from __future__ import annotations

import os
import re
import subprocess
from collections.abc import Sequence
from pathlib import Path

UNIT_PREFIX = "quorate-batch-"
QUERY_S = 10
_OWN_UNIT = rf"/user@\d+\.service/(.*/)?({UNIT_PREFIX}[^/]*\.scope|[^/]*quorate[^/]*\.service)(/|$)"


def _read_cgroups(process: int) -> str:
    try:
        return Path(f"/proc/{process}/cgroup").read_text()
    except OSError:
        return ""


def _query(*command: str) -> str | None:
    """Return what the command prints, or None if it is missing or fails."""
    try:
        done = subprocess.run(
            command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=QUERY_S, check=True
        )
    except (OSError, subprocess.SubprocessError):
        return None
    return done.stdout.strip()


def _depends_on_login(cgroups: str) -> bool:
    """Return whether systemd may end a process in these control groups at a logout."""
    if re.search(r"/user@\d+\.service/", cgroups):
        return True
    if not re.search(r"/session-[^/]+\.scope$", cgroups, re.MULTILINE):
        return False
    return _kills_sessions()


def _kills_sessions() -> bool:
    """Return whether systemd ends this user's processes with their login session, by the rules of logind.conf."""
    shown = _query("loginctl", "show-session", "--all")  # without a session's name, these are the manager's settings
    settings = dict(line.partition("=")[::2] for line in (shown or "").splitlines())
    user = _query("id", "--user", "--name")
    if user in (settings.get("KillExcludeUsers") or "root").split():
        return False
    if only := settings.get("KillOnlyUsers"):
        return user in only.split()
    return settings.get("KillUserProcesses") != "no"


def move_out_of_login(command: Sequence[str], batch: str) -> list[str]:
    """Return a command that runs this one in a scope of its own, if it needs one and systemd provides it."""
    # Depending on its version, systemd-run replaces variables in the command.
    if any("$" in word for word in command) or not _depends_on_login(_read_cgroups(os.getpid())):
        return list(command)
    scope = ["systemd-run", "--user", "--scope", "--collect", "--quiet"]
    if _query(*scope, "true") is None:
        return list(command)
    return [*scope, f"--unit={UNIT_PREFIX}{batch}-{os.urandom(4).hex()}", *command]


def describe_logout(feeder: int, nodes: Sequence[int], batch: str) -> str:
    """Return what the user must know if a logout would end the process `feeder`, or one of their own `nodes`."""
    cgroups = {process: _read_cgroups(process) for process in (feeder, *nodes)}
    exposed = [process for process in cgroups if _depends_on_login(cgroups[process])]
    # Lingering keeps a unit of the user's manager, but not the scope of a login or of a terminal.
    in_login = [process for process in exposed if not re.search(_OWN_UNIT, cgroups[process], re.MULTILINE)]
    if feeder in in_login:
        return f"logging out pauses the batch until your next quorate status {batch}, because systemd-run --user fails"
    if in_login:
        return "logging out stops your node, and so pauses the batch; quorate node install lets systemd keep the node"
    if exposed and _query("loginctl", "show-user", str(os.getuid()), "--property=Linger", "--value") != "yes":
        return "logging out pauses the batch; to let it go on, type: loginctl enable-linger"
    return ""
