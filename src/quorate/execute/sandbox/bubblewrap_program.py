"""Chooses the bubblewrap program that builds the jails: the system's, or else a pinned build from conda-forge.

`install.py` puts the pinned (fixed by hash) build into the native runtime's directory.
"""

from __future__ import annotations

import hashlib
import os
import re
import shutil
import stat
import subprocess
from functools import cache
from pathlib import Path

from quorate.errors import UnsupportedMachine
from quorate.model.locks.environment_lock import CondaPackage

VERSION_MIN = (0, 8)
"""The first version with `--disable-userns`."""
VERSION_TIMEOUT_S = 30
PINNED_PACKAGES = (
    CondaPackage(
        subdir="linux-64",
        file_name="bubblewrap-0.11.1-h008f793_0.conda",
        sha256=bytes.fromhex("63cba44b69dc6c5685d393b9a9354c775519f9dc5cbf3429e1c5a31350479133"),
        size_bytes=51_188,
    ),
    CondaPackage(
        subdir="linux-64",
        file_name="libcap-2.77-hd0affe5_1.conda",
        sha256=bytes.fromhex("37c41b1024d0c75da76822e3c079aabaf121618a32fe05e53a897b35a88008fc"),
        size_bytes=124_432,
    ),
)
PINNED_ENTRY = "bubblewrap-" + hashlib.sha256(b"".join(package.sha256 for package in PINNED_PACKAGES)).hexdigest()[:32]
"""The name of the pinned build in the cache of the native runtime."""
PINNED_TREE = "usr"
PINNED_PROGRAM = f"{PINNED_ENTRY}/{PINNED_TREE}/bin/bwrap"


def find_bubblewrap(store: Path | None) -> str:
    """Return the path of the system's bubblewrap, or else of the pinned build. Raises UnsupportedMachine.

    `store` is the native runtime's directory, if the jail's mounts come from there. The pinned build's path is relative
    to it, because the process that starts the jail may run as another user, who reaches it only through its own mount.
    """
    problem = diagnose_system_bubblewrap()
    if not problem:
        return os.path.abspath(shutil.which("bwrap") or "bwrap")
    if store is None:
        raise UnsupportedMachine(
            problem, fix="install version 0.8 or newer without setuid, as with apt install bubblewrap"
        )
    if os.path.exists(store / PINNED_PROGRAM):
        return PINNED_PROGRAM
    raise UnsupportedMachine(problem, field="runtime", fix="quorate runtime add native, which downloads bubblewrap")


def diagnose_system_bubblewrap() -> str:
    """Return why the `bwrap` on the PATH cannot build the jails, or an empty string if it can."""
    program = shutil.which("bwrap")
    if program is None:
        return "bubblewrap is not installed"
    status = os.stat(program)
    if status.st_mode & stat.S_ISUID:
        return f"{program} is setuid, and such a bubblewrap cannot forbid user namespaces inside a jail"
    version = _read_version(program, status.st_ctime_ns)
    if version is not None and version < VERSION_MIN:  # an unknown version is left to the self-test
        return (
            f"{program} is bubblewrap {_format_version(version)}, but {_format_version(VERSION_MIN)} or newer is needed"
        )
    return ""


@cache
def _read_version(program: str, changed_ns: int) -> tuple[int, ...] | None:
    """Return the program's version, or None. `changed_ns` is part of the cache key, so that an upgrade is noticed."""
    try:
        completed = subprocess.run(
            [program, "--version"], stdin=subprocess.DEVNULL, capture_output=True, timeout=VERSION_TIMEOUT_S
        )
    except (OSError, subprocess.TimeoutExpired):
        return None
    match = re.match(rb"bubblewrap (\d+(?:\.\d+)+)", completed.stdout)
    return tuple(map(int, match[1].split(b"."))) if match else None


def _format_version(version: tuple[int, ...]) -> str:
    return ".".join(map(str, version))
