"""Checks whether this machine can create a jail, as far as that is possible without running one."""

from __future__ import annotations

import contextlib
import ctypes
import errno
import os
import platform
import re
import shlex
import shutil
import subprocess
import sys
import tempfile
from functools import cache
from pathlib import Path

from quorate.errors import UnsupportedMachine
from quorate.files.user_cache import forbids_execution

REQUIRED_PROGRAM = "bubblewrap"
"""The program that a system needs to run containers, as named in messages for users."""
APPARMOR = UnsupportedMachine(
    "AppArmor refuses user namespaces to this Python", fix="add the profile that quorate doctor prints"
)
PROFILE = "/etc/apparmor.d/quorate"
SWITCHES = {"user.max_user_namespaces": 15_000, "kernel.unprivileged_userns_clone": 1}
"""The sysctl settings that forbid user namespaces when they are 0, each with a value that allows them."""
LEVEL_3 = ("avx", "avx2", "bmi1", "bmi2", "f16c", "fma", "abm", "movbe", "xsave", "aes", "pclmulqdq")
_MOUNT_FAILED = 32  # an exit code of mount(8)
_PTRACE_CONT = 7
# a command that tests for user namespaces
TRIAL = ("unshare", "--map-root-user", "--pid", "--fork", "--mount-proc", "true")


def diagnose_platform() -> str:
    """Return why native programs cannot run on this system and processor, or an empty string."""
    if sys.platform != "linux" or platform.machine() != "x86_64":
        return "the native runtime needs Linux on x86-64"
    flags = describe_processor("flags").split()
    return next((f"this processor lacks {flag}, of level x86-64-v3" for flag in LEVEL_3 if flag not in flags), "")


@cache
def describe_processor(name: str) -> str:
    """Return a field of /proc/cpuinfo, or an empty string."""
    found = re.search(rf"(?m)^{name}\s*: (.*)", _read_setting(Path("/proc/cpuinfo")))
    return found[1] if found else ""


def diagnose_jail_support(folder: Path, variable: str) -> UnsupportedMachine | None:
    """Return why no jail with namespaces can run programs from `folder`, or None."""
    return diagnose_folder(folder, variable) or diagnose_user_namespaces()


def diagnose_folder(folder: Path, variable: str) -> UnsupportedMachine | None:
    """Return why programs cannot run from `folder`, or None. The fix names `variable`, which selects the directory."""
    existing = _find_existing(folder)
    if forbids_execution(existing):
        return UnsupportedMachine(
            f"{existing} is mounted noexec", fix=f"mount it with exec, or choose another {variable}"
        )
    return None


def _find_existing(folder: Path) -> Path:
    return next(filter(os.path.exists, (folder, *folder.absolute().parents)))


@cache
def diagnose_overlay(folder: Path) -> str:
    """Return why a jail cannot mount an overlay on `folder`, or "". For example, Linux 4.18 allows only root to."""
    if not (shutil.which(TRIAL[0]) and shutil.which("mount")):
        return ""
    options = "lowerdir=a:b,xino=on,userxattr"
    command = (*TRIAL[:2], "--mount", "mount", "--no-mtab", "-t", "overlay", "-o", options, "overlay", "a")
    with contextlib.suppress(OSError), tempfile.TemporaryDirectory(prefix=".", dir=_find_existing(folder)) as top:
        for name in "ab":
            os.mkdir(f"{top}/{name}")
        if subprocess.run(command, cwd=top, capture_output=True, check=False).returncode == _MOUNT_FAILED:
            return "the kernel refuses the overlay of a jail"
    return ""


@cache
def can_trace() -> bool:
    """Return whether ptrace is allowed. The test call gives ESRCH if so, and EPERM under a seccomp filter."""
    libc = ctypes.CDLL(None, use_errno=True)
    libc.ptrace(_PTRACE_CONT, 0, 0, 0)
    scope = _read_setting(Path("/proc/sys/kernel/yama/ptrace_scope"))
    return ctypes.get_errno() == errno.ESRCH and scope not in ("2", "3")


@cache
def diagnose_user_namespaces(proc: Path = Path("/proc")) -> UnsupportedMachine | None:
    """Return why this process cannot create user namespaces, or None. The error is cached, so raise only a copy."""
    for name, value in SWITCHES.items():
        if _read_setting(proc / "sys" / name.replace(".", "/")) == "0":
            return UnsupportedMachine("user namespaces are turned off", fix=f"sudo sysctl {name}={value}")
    is_restricted = _read_setting(proc / "sys/kernel/apparmor_restrict_unprivileged_userns") == "1"
    if is_restricted and _read_setting(proc / "self/attr/apparmor/current") == "unconfined":
        return APPARMOR
    if shutil.which(TRIAL[0]) and subprocess.run(TRIAL, capture_output=True, check=False).returncode:
        fix = "run Quorate on the host, or start the container with the options in docs/guides/machines/hosting.md"
        return UnsupportedMachine("user namespaces are refused here, as in most containers", fix=fix)
    return None


def list_apparmor_commands() -> list[str]:
    """Return the shell commands that allow this Python to create user namespaces on Ubuntu 24.04. Quorate creates
    namespaces itself before it starts bubblewrap, so bubblewrap's profile is not enough."""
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
