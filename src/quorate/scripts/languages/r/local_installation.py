"""Compares the R of a job with the one that the user would start."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
from collections.abc import Iterator

from quorate.scripts.user_locale import find_user_locale

_TIMEOUT_S = 5


def warn_of_other_r(version: str) -> list[str]:
    """Return a warning if the Rscript on PATH has another minor version than `version`, which nobody has pinned."""
    own = _read_own_version()
    if not own or own.split(".")[:2] == version.split(".")[:2]:
        return []
    fix = f"to keep yours, write r-base={own.rpartition('.')[0]} into environment.yml"
    return [f"your Rscript is {own}, but the job has R {version}, so results may differ; {fix}"]


def warn_of_own_settings() -> Iterator[str]:
    """Yield a warning for each setting that the user's R takes from outside the project."""
    for name in (".Rprofile", ".Renviron"):
        home_file = os.path.expanduser(f"~/{name}")
        # R reads only the file of the working folder if there is one.
        if os.path.isfile(home_file) and os.path.getsize(home_file) and not os.path.exists(name):
            yield f"the job does not read your ~/{name}; if the analysis depends on it, give the project a {name}"
    for category in ("LC_TIME", "LC_COLLATE"):
        locale = find_user_locale(category)
        if not re.match(r"(C|POSIX|en)(?![A-Za-z])", locale):
            yield f"the job's R names months and sorts text as in English, unlike your locale {locale[:40]}"
            break


def _read_own_version() -> str:
    if not (program := shutil.which("Rscript")):
        return ""
    try:  # with this option, Rscript starts neither R nor a profile
        done = subprocess.run([program, "--version"], stdin=subprocess.DEVNULL, capture_output=True, timeout=_TIMEOUT_S)
    except (OSError, subprocess.TimeoutExpired):
        return ""
    found = re.search(rb"version (\d+\.\d+\.\d+)", done.stdout + done.stderr)  # older ones write to stderr
    return found[1].decode() if found else ""
