"""The check that a machine can make a jail, as far as it shows without a run."""

from __future__ import annotations

import os
import shlex
import shutil
import subprocess
import sys
from functools import cache
from pathlib import Path

from quorate.execute.wasm.machine_code import forbids_execution

APPARMOR = "AppArmor refuses user namespaces to this Python; fix: add the profile that quorate doctor prints"
REFUSED = (
    "user namespaces are refused here, as in most containers; "
    "fix: run Quorate on the host, or start the container with the options in docs/guides/machines/hosting.md"
)
PROFILE = "/etc/apparmor.d/quorate"
SWITCHES = {"user.max_user_namespaces": 15_000, "kernel.unprivileged_userns_clone": 1}
"""Settings of the kernel that forbid user namespaces while they are 0, each with a value that allows them."""
TRIAL = ("unshare", "--map-root-user", "--pid", "--fork", "--mount-proc", "true")


def lack_of_jail(folder: Path, variable: str) -> str:
    """Why the kernel lets no jail run programs from `folder`, with the fix, or an empty text. `variable` chooses that
    folder."""
    existing = next(filter(os.path.exists, (folder, *folder.absolute().parents)))
    if forbids_execution(existing):
        return f"{existing} is mounted noexec; fix: mount it with exec, or choose another {variable}"
    return lack_of_namespaces()


@cache
def lack_of_namespaces(proc: Path = Path("/proc")) -> str:
    for name, value in SWITCHES.items():
        if _text(proc / "sys" / name.replace(".", "/")) == "0":
            return f"user namespaces are turned off; fix: sudo sysctl {name}={value}"
    is_restricted = _text(proc / "sys/kernel/apparmor_restrict_unprivileged_userns") == "1"
    if is_restricted and _text(proc / "self/attr/apparmor/current") == "unconfined":
        return APPARMOR
    if shutil.which(TRIAL[0]) and subprocess.run(TRIAL, capture_output=True, check=False).returncode:
        return REFUSED
    return ""


def apparmor_cure() -> list[str]:
    """Lines for a shell on Ubuntu 24.04. A supervisor makes namespaces itself, so bubblewrap's profile is not
    enough."""
    profile = f'profile quorate "{os.path.realpath(sys.executable)}" flags=(unconfined) {{ userns, }}'
    return [
        f"printf '%s\\n' 'abi <abi/4.0>,' {shlex.quote(profile)} | sudo tee {PROFILE}",
        f"sudo apparmor_parser -r {PROFILE}",
    ]


def _text(path: Path) -> str:
    try:
        return path.read_text().strip()
    except OSError:
        return ""
