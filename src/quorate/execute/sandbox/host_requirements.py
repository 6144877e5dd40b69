"""Checks whether this machine can create a jail, as far as that is possible without running one."""

from __future__ import annotations

import os
import shlex
import shutil
import subprocess
import sys
from functools import cache
from pathlib import Path

from quorate.files.user_cache import forbids_execution

REQUIRED_PROGRAM = "bubblewrap"
"""The name of what the system must have to run containers, for text that users read."""
APPARMOR = "AppArmor refuses user namespaces to this Python; fix: add the profile that quorate doctor prints"
REFUSED = (
    "user namespaces are refused here, as in most containers; "
    "fix: run Quorate on the host, or start the container with the options in docs/guides/machines/hosting.md"
)
PROFILE = "/etc/apparmor.d/quorate"
SWITCHES = {"user.max_user_namespaces": 15_000, "kernel.unprivileged_userns_clone": 1}
"""Settings of the kernel that forbid user namespaces while they are 0, each with a value that allows them."""
TRIAL = ("unshare", "--map-root-user", "--pid", "--fork", "--mount-proc", "true")


def diagnose_jail_support(folder: Path, variable: str) -> str:
    """Return why no jail can run programs from `folder`, with the fix, or an empty string.

    `variable` is the environment variable that selects that directory.
    """
    existing = next(filter(os.path.exists, (folder, *folder.absolute().parents)))
    if forbids_execution(existing):
        return f"{existing} is mounted noexec; fix: mount it with exec, or choose another {variable}"
    return diagnose_user_namespaces()


@cache
def diagnose_user_namespaces(proc: Path = Path("/proc")) -> str:
    """Return why this process cannot create user namespaces, with the fix, or an empty string if it can."""
    for name, value in SWITCHES.items():
        if _read_setting(proc / "sys" / name.replace(".", "/")) == "0":
            return f"user namespaces are turned off; fix: sudo sysctl {name}={value}"
    is_restricted = _read_setting(proc / "sys/kernel/apparmor_restrict_unprivileged_userns") == "1"
    if is_restricted and _read_setting(proc / "self/attr/apparmor/current") == "unconfined":
        return APPARMOR
    if shutil.which(TRIAL[0]) and subprocess.run(TRIAL, capture_output=True, check=False).returncode:
        return REFUSED
    return ""


def list_apparmor_commands() -> list[str]:
    """Return the shell commands that allow this Python to create user namespaces on Ubuntu 24.04.

    A supervisor creates namespaces itself, so bubblewrap's profile is not enough.
    """
    profile = f'profile quorate "{os.path.realpath(sys.executable)}" flags=(unconfined) {{ userns, }}'
    return [
        f"printf '%s\\n' 'abi <abi/4.0>,' {shlex.quote(profile)} | sudo tee {PROFILE}",
        f"sudo apparmor_parser -r {PROFILE}",
    ]


def _read_setting(path: Path) -> str:
    """Return the text of a file under /proc, or an empty string if it cannot be read."""
    try:
        return path.read_text().strip()
    except OSError:
        return ""
